"""A fake upstream name server on loopback. The test defines its responses and can inspect the queries it received."""

import contextlib
import socket
import struct
import threading

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

ADDRESS = "203.0.113.7"
ONCE = {"forward.tries": 1, "forward.timeout": "20s"}  # Disables retries, for tests that count upstream queries.


def found(query, address=ADDRESS, ttl=300):
    """Builds the default response, which resolves any name to `address`."""
    answer = dns.message.make_response(query, recursion_available=True)
    answer.answer.append(dns.rrset.from_text(query.question[0].name, ttl, "IN", "A", address))
    return answer


def failed(rcode):
    """Returns a query handler that responds with `rcode`, for example "SERVFAIL"."""
    def answer(query):
        response = dns.message.make_response(query, recursion_available=True)
        response.set_rcode(dns.rcode.from_text(rcode))
        return response
    return answer


def drop(_query):
    return None


class Upstream:
    """A context manager that serves UDP and TCP at `address` ("127.0.0.1:PORT").

    `handler` is called with each query, a dns.message.Message with an added `transport` attribute. It returns a
    response, raw bytes, a list of these, or None. `queries` records (query, "udp" or "tcp", source port).
    UDP responses are held back for `delay_s`, without delaying later queries."""

    def __init__(self, handler=found, host="127.0.0.1", port=0):
        self.handler = handler
        self.queries = []
        self.delay_s = 0
        self._listen(host, port)
        self.address = f"{host}:{self.udp.getsockname()[1]}"
        self.is_closed = False
        self.threads = [threading.Thread(target=run) for run in (self._serve_udp, self._serve_tcp)]

    def _listen(self, host, port):
        """Binds TCP and UDP to the same port. Retries if the ephemeral TCP port is already in use for UDP."""
        while True:
            self.tcp = socket.create_server((host, port))
            self.udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self.udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
            try:
                self.udp.bind(self.tcp.getsockname())
                return
            except OSError:
                self.udp.close()
                self.tcp.close()
                if port != 0:
                    raise

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """Stops the server and closes its sockets. Idempotent."""
        if self.is_closed:
            return
        self.is_closed = True
        for s, kind in ((self.udp, socket.SOCK_DGRAM), (self.tcp, socket.SOCK_STREAM)):
            with socket.socket(socket.AF_INET, kind) as wake:
                wake.connect(s.getsockname())
                if kind == socket.SOCK_DGRAM:
                    wake.send(b"")
        for thread in self.threads:
            thread.join()
        self.udp.close()
        self.tcp.close()

    def names(self):
        return [query.question[0].name.to_text() for query, _, _ in self.queries]

    def _answers(self, packet, transport, port):
        query = dns.message.from_wire(packet)
        query.transport = transport
        self.queries.append((query, transport, port))
        answers = self.handler(query)
        answers = answers if isinstance(answers, list) else [answers]
        return [a if isinstance(a, bytes) else a.to_wire(max_size=65535) for a in answers if a is not None]

    def _serve_udp(self):
        while True:
            packet, peer = self.udp.recvfrom(65535)
            if self.is_closed:
                return
            for answer in self._answers(packet, "udp", peer[1]):
                if self.delay_s:
                    threading.Timer(self.delay_s, self._send_late, (answer, peer)).start()
                else:
                    self.udp.sendto(answer, peer)

    def _send_late(self, answer, peer):
        with contextlib.suppress(OSError):  # The server may have been closed meanwhile.
            self.udp.sendto(answer, peer)

    def _serve_tcp(self):
        while True:
            connection, peer = self.tcp.accept()
            if self.is_closed:
                connection.close()
                return
            with connection:
                connection.settimeout(5)
                head = connection.recv(2, socket.MSG_WAITALL)
                if len(head) == 2:
                    packet = connection.recv(struct.unpack("!H", head)[0], socket.MSG_WAITALL)
                    for answer in self._answers(packet, "tcp", peer[1]):
                        connection.sendall(struct.pack("!H", len(answer)) + answer)
