"""Redis clients for tls.sh that stay idle, or that log in with a wrong secret again and again.

Prints `connected` when all are; at SIGTERM, the replies a second since then.
"""

import argparse
import selectors
import signal
import socket
import ssl
import time

WRONG_LOGIN = b"AUTH bench wrong\r\n"


def connect(port: int, context: ssl.SSLContext | None) -> socket.socket:
    """A connection that the server has answered once."""
    client = socket.create_connection(("127.0.0.1", port))
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if context:
        client = context.wrap_socket(client, server_hostname="localhost")
    client.sendall(b"PING\r\n")
    client.recv(1024)
    return client


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mode", choices=["idle", "guessing"])
    parser.add_argument("clients", type=int)
    parser.add_argument("port", type=int)
    parser.add_argument("--ca", help="use TLS")
    args = parser.parse_args()
    context = ssl.create_default_context(cafile=args.ca) if args.ca else None
    selector = selectors.DefaultSelector()
    clients = [connect(args.port, context) for _ in range(args.clients)]
    for client in clients if args.mode == "guessing" else []:
        selector.register(client, selectors.EVENT_READ, client)
        client.sendall(WRONG_LOGIN)
        # Spread over the second for which each answer waits.
        time.sleep(1 / args.clients)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print("connected", flush=True)
    began, replies = time.monotonic(), 0
    try:
        while True:
            for key, _ in selector.select():
                replies += key.data.recv(1024).startswith(b"-WRONGPASS")
                key.data.sendall(WRONG_LOGIN)
    except KeyboardInterrupt:
        print(round(replies / (time.monotonic() - began)))


if __name__ == "__main__":
    main()
