"""A TCP relay that can fall silent without closing its connections, as a paused node does."""

import contextlib
import select
import socket
import threading


class Relay:
    """Forwards `endpoint` to a node on loopback."""

    def __init__(self, target: str) -> None:
        self._target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._peers: dict[socket.socket, socket.socket] = {}
        self._silent = threading.Event()
        self._thread = threading.Thread(target=self._forward, daemon=True)
        self.endpoint = f"https://127.0.0.1:{self._listener.getsockname()[1]}"

    def start(self) -> None:
        """Until this call, connections get no response."""
        self._thread.start()

    def connections(self) -> int:
        """The number of clients' connections that are open."""
        return len(self._peers) // 2

    def silence(self) -> None:
        """Disconnects from the node, so that it sends no more messages, but tells the clients nothing."""
        self._silent.set()
        if self._thread.is_alive():
            self._thread.join()
        for end in self._peers:
            with contextlib.suppress(OSError):
                if end.getpeername() == self._target:
                    end.close()

    def close(self) -> None:
        self.silence()
        for end in (self._listener, *self._peers):
            end.close()

    def _forward(self) -> None:
        while not self._silent.is_set():
            for end in select.select([self._listener, *self._peers], [], [], 0.05)[0]:
                if end is self._listener:
                    client, node = end.accept()[0], socket.create_connection(self._target)
                    self._peers |= {client: node, node: client}
                elif end in self._peers:
                    self._copy(end, self._peers[end])

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            if data := source.recv(65_536):
                sink.sendall(data)
                return
        for end in (source, sink):
            del self._peers[end]
            end.close()
