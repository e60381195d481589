"""Regions with long links between them: a network namespace for each, and a process that delays their IP packets.

TCP is the kernel's own, and netem is not needed. The namespaces have no names, so they end with their processes.
Region R has the addresses 127.28.R.0/24.
"""

import ctypes
import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x1, 0x1000
# The third byte of an IPv4 packet's destination address.
REGION_OFFSET = 18
LIBC = ctypes.CDLL(None, use_errno=True)


def check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "can't change the network namespace, which needs root")


def current_namespace() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


@contextmanager
def entered(namespace: int | None) -> Iterator[None]:
    """Moves this thread into a namespace, or into a new one. The sockets and processes that it creates stay there."""
    before = current_namespace()
    check(LIBC.unshare(CLONE_NEWNET) if namespace is None else LIBC.setns(namespace, CLONE_NEWNET))
    try:
        yield
    finally:
        check(LIBC.setns(before, CLONE_NEWNET))
        os.close(before)


def create_region(region: int) -> tuple[int, int]:
    """Returns a new namespace, and the device that gets its packets for other regions."""
    with entered(None):
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
        script = f"""
            echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
            ip link set lo up
            ip addr del 127.0.0.1/8 dev lo
            ip addr add 127.28.{region}.1/24 dev lo scope global
            ip link set far up txqueuelen 20000
            ip route add 127.28.0.0/16 dev far src 127.28.{region}.1
        """
        subprocess.run(["sh", "-ec", script], check=True)
        return current_namespace(), device


class Network:
    """Regions with the same round trip, in seconds, between any two."""

    def __init__(self, regions: int, round_trip: float) -> None:
        created = [create_region(region) for region in range(regions)]
        self.namespaces = [namespace for namespace, _ in created]
        self.devices = [device for _, device in created]
        command = [sys.executable, __file__, str(round_trip / 2), *map(str, self.devices)]
        self.relay = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, pass_fds=self.devices)

    def ask(self, command: bytes) -> int:
        assert self.relay.stdin and self.relay.stdout
        self.relay.stdin.write(command)
        return int(self.relay.stdout.readline())

    def cut(self) -> None:
        """Drops all packets between regions from now on."""
        self.ask(b"cut")

    def heal(self) -> None:
        self.ask(b"heal")

    def bytes(self) -> int:
        """The bytes of all packets that have crossed in any direction, headers included."""
        return self.ask(b"bytes")

    def transfer_seconds(self, size: int) -> float:
        """How long a new TCP connection takes to carry so many bytes, which the kernel's buffers limit."""
        with entered(self.namespaces[1]), socket.create_server(("127.28.1.1", 0)) as listener, entered(self.namespaces[0]):
            with socket.create_connection(listener.getsockname()) as sender, listener.accept()[0] as receiver:
                began = time.monotonic()
                threading.Thread(target=sender.sendall, args=[bytes(size)]).start()
                receiver.recv(size, socket.MSG_WAITALL)
                return time.monotonic() - began

    def close(self) -> None:
        self.relay.communicate()
        for descriptor in self.namespaces + self.devices:
            os.close(descriptor)


def relay(delay: float, devices: list[int]) -> None:
    """Passes packets on after `delay`, and answers commands, until standard input ends."""
    queue: deque[tuple[float, bytes]] = deque()
    is_cut, crossed = False, 0
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        for ready in select.select([0, *devices], [], [], wait)[0]:
            if ready == 0:
                if not (command := os.read(0, 16)):
                    return
                is_cut = {b"cut": True, b"heal": False}.get(command, is_cut)
                print(crossed, flush=True)
                continue
            with suppress(BlockingIOError):
                while packet := os.read(ready, 2048):
                    if not is_cut and packet[0] >> 4 == 4 and packet[REGION_OFFSET] < len(devices):
                        queue.append((time.monotonic() + delay, packet))
                        crossed += len(packet)
        while queue and queue[0][0] <= time.monotonic():
            _, packet = queue.popleft()
            os.write(devices[packet[REGION_OFFSET]], packet)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        relay(float(sys.argv[1]), [int(device) for device in sys.argv[2:]])
