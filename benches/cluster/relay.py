"""Forwards TCP connections on loopback, and delays their bytes in both directions.

Usage: relay.py SECONDS FROM_PORT:TO_PORT...
"""

import asyncio
import selectors
import sys
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from pathlib import Path

from servers import HOST, Quorate, Server, free_port


def start_relay(server: Server, round_trip_ms: float, routes: Iterable[tuple[int, int]]) -> None:
    """Runs this script as one of the processes of `server`."""
    server.start(sys.executable, __file__, round_trip_ms / 2000, *(f"{outer}:{inner}" for outer, inner in routes), log="relay.log")


class Relayed(Quorate):
    """Three nodes that reach each other through a relay. Clients reach them directly."""

    def __init__(self, stack: ExitStack, binaries: Path, round_trip_ms: float, settings: str) -> None:
        self.round_trip_ms, self.inner_ports = round_trip_ms, [free_port() for _ in range(3)]
        super().__init__(stack, "Quorate", binaries, len(self.inner_ports), settings)
        self.wait_until("the health", self.is_healthy, every=0.5)

    def start_node(self, node: int, *flags: str) -> None:
        if not self.processes:
            start_relay(self, self.round_trip_ms, zip(self.node_ports, self.inner_ports))
        super().start_node(node, f"--listen={HOST}:{self.inner_ports[node]}", *flags)


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    later = asyncio.get_running_loop().call_later
    with suppress(OSError):
        while (chunk := await source.read(1 << 18)) and not sink.is_closing():
            later(delay, sink.write, chunk)
            await sink.drain()
    later(2 * delay, sink.close)


async def forward(from_port: int, to_port: int, delay: float) -> None:
    async def connect(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        try:
            far_source, far_sink = await asyncio.open_connection(HOST, to_port)
        except OSError:
            return sink.close()
        await asyncio.gather(copy(source, far_sink, delay), copy(far_source, sink, delay))

    await (await asyncio.start_server(connect, HOST, from_port)).serve_forever()


async def main() -> None:
    routes = (route.split(":") for route in sys.argv[2:])
    await asyncio.gather(*(forward(int(from_port), int(to_port), float(sys.argv[1])) for from_port, to_port in routes))


if __name__ == "__main__":
    # The default selector rounds each wait up to a millisecond.
    with suppress(KeyboardInterrupt):
        asyncio.SelectorEventLoop(selectors.SelectSelector()).run_until_complete(main())
