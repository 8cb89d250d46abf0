"""A TCP relay that stalls a connection at a given row, so that every server fails at the same point of a tool's work."""

import socket
import threading
from contextlib import suppress


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Trap:
    """Holds back the marker and all that follows it on that connection, until release() is called."""

    def __init__(self, marker):
        self.marker = marker.encode()
        self.reached = threading.Event()
        self.released = threading.Event()
        self.lose = False

    def release(self, lose=False):
        """With "lose", the connection ends without the data, as if its server had died before transferring it."""
        self.lose = lose
        self.released.set()


class Relay:
    def __init__(self, server_port):
        self.server_port = server_port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.trap = None
        in_background(self._accept)

    def stall_at(self, marker):
        self.trap = Trap(marker)
        return self.trap

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                in_background(self._serve, self.listener.accept()[0])

    def _serve(self, client):
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            in_background(self._copy, client, server)
            self._copy(server, client)

    def _copy(self, sender, receiver):
        tail = b""
        with suppress(OSError):
            receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := sender.recv(65536):
                trap, seen = self.trap, tail + data
                # The marker may be split over two reads.
                if trap and (start := seen.find(trap.marker, max(0, len(tail) - len(trap.marker) + 1))) >= 0:
                    self.trap = None
                    cut = max(0, start - len(tail))
                    receiver.sendall(data[:cut])
                    data = data[cut:]
                    trap.reached.set()
                    trap.released.wait()
                    if trap.lose:
                        break
                receiver.sendall(data)
                tail = seen[-64:]
        for end in sender, receiver:
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
