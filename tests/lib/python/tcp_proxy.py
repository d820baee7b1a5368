"""A TCP proxy that can refuse its clients or slow them down, and counts their traffic."""

import socket
import threading
import time


class TcpProxy:
    def __init__(self, server, host="127.0.0.1"):
        """`server` is a pair of address and port."""
        self.server, self.sockets = server, []
        self.is_blocked = False
        self.bytes_per_s = None  # Limits what each client sends.
        self.delay_s = 0  # Delays the first data from the server on each connection.
        self.slow_request = None  # If set, the delay applies to each request with this text instead.
        self.last_reply = b""  # The latest data from the server.
        self.reply_limit = None  # Ends each connection after about this many bytes from the server.
        self.n_connections = self.n_requests = self.n_reply_bytes = 0  # Pipelined requests count as one.
        self.held = None  # After hold(): what the clients have sent, by connection to the server.
        self.lock = threading.Lock()
        self.listener = socket.create_server((host, 0))
        self.address = "%s:%d" % self.listener.getsockname()
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.close()
        self.block()

    def cut(self):
        """Drops the current connections."""
        with self.lock:
            for s in self.sockets:
                try:
                    s.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass
                s.close()
            self.sockets.clear()

    def block(self):
        """Drops the current connections, and all new ones until unblock()."""
        self.is_blocked = True
        self.cut()

    def unblock(self):
        self.is_blocked = False

    def hold(self):
        """Keeps what the clients send from now on, and their connections to the server, but accepts no new ones."""
        self.is_blocked = True
        self.held = {}

    def deliver_until(self, text):
        """Delivers the data that was held on the connection that has carried `text`, up to the chunk with it."""
        sink, chunks = next((sink, chunks) for sink, chunks in list(self.held.items()) if text in b"".join(chunks))
        last = next(n for n in range(len(chunks)) if text in b"".join(chunks[:n + 1]))
        sink.sendall(b"".join(chunks[:last + 1]))

    def _accept(self):
        while True:
            try:
                client = self.listener.accept()[0]
            except OSError:
                return
            with self.lock:
                self._connect(client)

    def _connect(self, client):
        if self.is_blocked:
            client.close()
            return
        try:
            server = socket.create_connection(self.server)
        except OSError:
            client.close()
            return
        self.n_connections += 1
        self.sockets += [client, server]
        threading.Thread(target=self._copy, args=(client, server, True), daemon=True).start()
        threading.Thread(target=self._copy, args=(server, client, False), daemon=True).start()

    def _copy(self, source, sink, is_from_client):
        n_bytes = 0
        try:
            if not is_from_client and self.slow_request is None:
                time.sleep(self.delay_s)
            while data := source.recv(4096):
                if is_from_client and self.slow_request is not None and self.slow_request in data:
                    time.sleep(self.delay_s)
                if is_from_client and self.bytes_per_s is not None:
                    time.sleep(len(data) / self.bytes_per_s)
                if is_from_client:
                    self.n_requests += 1
                else:
                    self.last_reply = data
                    self.n_reply_bytes += len(data)
                    n_bytes += len(data)
                    if self.reply_limit is not None and n_bytes > self.reply_limit:
                        break
                if is_from_client and self.held is not None:
                    self.held.setdefault(sink, []).append(data)
                    continue
                sink.sendall(data)
            if self.held is None:
                sink.shutdown(socket.SHUT_WR)
        except OSError:
            pass
