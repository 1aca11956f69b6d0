"""What answers scrapes in place of pods. A pod has the same last two bytes in each of its addresses, which are of 127.0.0.0/8."""

import multiprocessing
import select
import socket
import time
from contextlib import suppress

from api import free_port

ANSWER = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: 4\r\n\r\nm 1\n"
TURNS_MAX = 4


def address(turn, number):
    return f"127.{turn}.{number // 250}.{number % 250 + 1}"


def place(of):
    return int.from_bytes(socket.inet_aton(of)[1:], "big")


class Pods:
    def __init__(self):
        self.port = free_port()
        self.first_scrapes = multiprocessing.RawArray("d", TURNS_MAX << 16)
        listener = socket.socket()
        # Any address, but only those of loopback.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        listener.bind(("", self.port))
        listener.listen(4096)
        # A process, so that answers do not wait for the threads that change pods.
        multiprocessing.get_context("fork").Process(target=self.serve, args=(listener,), daemon=True).start()

    def serve(self, listener):
        poll, connections, of_pod = select.epoll(), {}, {}
        poll.register(listener, select.EPOLLIN)

        def close(connection):
            connections.pop(connection.fileno(), None)
            connection.close()

        while True:
            ready = [descriptor for descriptor, _ in poll.poll()]
            for connection, at in [connections[descriptor] for descriptor in ready if descriptor in connections]:
                with suppress(OSError):
                    if connection.recv(4096):
                        self.first_scrapes[at] = self.first_scrapes[at] or time.monotonic()
                        connection.send(ANSWER)
                        continue
                close(connection)
            if listener.fileno() in ready:
                connection = listener.accept()[0]
                at = place(connection.getsockname()[0])
                # That to its last address ends.
                if old := of_pod.get(at & 0xFFFF):
                    close(old)
                of_pod[at & 0xFFFF], connections[connection.fileno()] = connection, (connection, at)
                poll.register(connection, select.EPOLLIN)

    def first_scrape(self, of):
        return self.first_scrapes[place(of)]

    def wait_scraped(self, addresses, seconds=300):
        until = time.monotonic() + seconds
        while missing := sum(not self.first_scrape(one) for one in addresses):
            if time.monotonic() > until:
                raise SystemExit(f"{missing} pods are not scraped")
            time.sleep(1)

    def forget(self):
        self.first_scrapes[:] = [0] * len(self.first_scrapes)
