"""An upstream of our own: a name server on loopback that answers as the test says, and remembers what it was asked."""

import socket
import struct
import threading

import dns.flags
import dns.message
import dns.rcode
import dns.rrset

ADDRESS = "203.0.113.7"
ONCE = {"forward.tries": 1, "forward.timeout": "20s"}  # for who counts questions: a busy upstream is not asked again


def found(query, address=ADDRESS, ttl=300):
    """The usual answer: every name has this address."""
    answer = dns.message.make_response(query, recursion_available=True)
    answer.answer.append(dns.rrset.from_text(query.question[0].name, ttl, "IN", "A", address))
    return answer


def failed(rcode):
    """A behaviour that answers with this rcode, "SERVFAIL"."""
    def answer(query):
        response = dns.message.make_response(query, recursion_available=True)
        response.set_rcode(dns.rcode.from_text(rcode))
        return response
    return answer


def silent(_query):
    return None


class Upstream:
    """`behave` gets each query, a dns.message.Message that also has its `transport`, and returns an answer, bytes to
    send as they are, a list of them, or None. A context manager; `address` is "127.0.0.1:PORT", `queries` what came:
    (query, "udp" or "tcp", port)."""

    def __init__(self, behave=found, host="127.0.0.1", port=0):
        self.behave = behave
        self.queries = []
        self._listen(host, port)
        self.address = f"{host}:{self.udp.getsockname()[1]}"
        self.is_closed = False
        self.threads = [threading.Thread(target=run) for run in (self._serve_udp, self._serve_tcp)]

    def _listen(self, host, port):
        """One port for both; what the kernel gives for one may be taken for the other."""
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
        """From now on nobody listens here. Repeating it is harmless."""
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
        answers = self.behave(query)
        answers = answers if isinstance(answers, list) else [answers]
        return [a if isinstance(a, bytes) else a.to_wire(max_size=65535) for a in answers if a is not None]

    def _serve_udp(self):
        while True:
            packet, peer = self.udp.recvfrom(65535)
            if self.is_closed:
                return
            for answer in self._answers(packet, "udp", peer[1]):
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
