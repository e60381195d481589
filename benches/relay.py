"""Forwards TCP connections on loopback, and delays their bytes in both directions.

Usage: relay.py SECONDS FROM_PORT:TO_PORT...
"""

import asyncio
import selectors
import sys
from contextlib import suppress

from servers import HOST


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
