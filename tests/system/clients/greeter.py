"""A backend that replies with its own address over HTTP, SSH (banner only), PostgreSQL and gRPC, on the standard ports.

    python3 greeter.py ADDRESS      prints "ready" once it is listening

The HTTP body is also a Prometheus metric. After SIGTERM the backend keeps listening and replies "ended". This exposes
late clients, which would silently try another backend if the connection were refused."""

import asyncio
import contextlib
import signal
import struct
import sys
from concurrent import futures

GRPC_PORT, GRPC_METHOD = 50051, "/greeter/Who"


class Greeter:
    def __init__(self, address):
        self.address = address.encode()
        self.status = b"answered"

    async def http(self, reader, writer):
        is_last = False
        while not is_last:
            is_last = b"connection: close" in (await reader.readuntil(b"\r\n\r\n")).lower()
            body = b'%s{by="%s"} 1\n' % (self.status, self.address)
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n%s\r\n%s" %
                         (len(body), b"Connection: close\r\n" if is_last else b"", body))

    async def ssh(self, _reader, writer):
        writer.write(b"SSH-2.0-%s\r\n" % self.address)

    async def postgres(self, reader, writer):
        """Accepts any login and answers each query with one row."""
        def message(kind, body):
            return kind + struct.pack("!I", len(body) + 4) + body

        await reader.read(4096)
        ready = message(b"Z", b"I")
        writer.write(message(b"R", struct.pack("!I", 0)) + ready)
        row = (message(b"T", struct.pack("!H4sIHIhih", 1, b"who", 0, 0, 25, -1, -1, 0)) +
               message(b"D", struct.pack("!HI", 1, len(self.address)) + self.address) + message(b"C", b"SELECT 1\0")
               + ready)
        while (await reader.read(4096))[:1] == b"Q":
            writer.write(row)

    def start_grpc(self):
        """Limits the connection age, because gRPC clients resolve a name again only when they reconnect."""
        import grpc
        server = grpc.server(futures.ThreadPoolExecutor(1), options=[("grpc.max_connection_age_ms", 500)])
        _, service, method = GRPC_METHOD.split("/")
        handler = grpc.unary_unary_rpc_method_handler(lambda _request, _context: b"%s %s" % (self.status, self.address))
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, {method: handler}),))
        host = self.address.decode()
        server.add_insecure_port(f"[{host}]:{GRPC_PORT}" if ":" in host else f"{host}:{GRPC_PORT}")
        server.start()
        return server

    def end(self):
        self.status = b"ended"

    async def run(self):
        def closing(serve):
            async def handler(reader, writer):
                with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError), contextlib.closing(writer):
                    await serve(reader, writer)
            return handler

        for port, serve in ((80, self.http), (22, self.ssh), (5432, self.postgres)):
            await asyncio.start_server(closing(serve), self.address.decode(), port, backlog=1024)
        with contextlib.suppress(ImportError):  # without grpc, its client tests are skipped too
            self.grpc = self.start_grpc()  # the server stops if it is garbage collected
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self.end)
        print("ready", flush=True)
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(Greeter(sys.argv[1]).run())
