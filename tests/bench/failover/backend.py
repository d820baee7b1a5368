"""A backend that replies with its own address over HTTP, HTTPS, PostgreSQL and gRPC, and passes every type of check.

    python3 backend.py ADDRESS CERTIFICATE KEY HTTP_PORT      prints "ready" once it is listening

One process serves all ports, so that a signal affects all clients and checks at the same moment."""

import asyncio
import contextlib
import os
import signal
import ssl
import sys
from concurrent import futures

import grpc

sys.path.append(os.path.join(os.path.dirname(os.path.realpath(__file__)), "../../system/clients"))
from greeter import GRPC_PORT, Greeter  # noqa: E402

GRACE_S = 1  # for gRPC calls that are in flight at a planned stop
SERVING = b"\x08\x01"  # grpc.health.v1.HealthCheckResponse


def start_grpc(address):
    server = grpc.server(futures.ThreadPoolExecutor(1))
    for service, method, reply in (("greeter", "Who", address.encode()), ("grpc.health.v1.Health", "Check", SERVING)):
        handler = grpc.unary_unary_rpc_method_handler(lambda _request, _context, reply=reply: reply)
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, {method: handler})])
    server.add_insecure_port(f"{address}:{GRPC_PORT}")
    server.start()
    return server


async def listen(serve, address, port, tls=None):
    async def handle(reader, writer):
        with contextlib.suppress(asyncio.IncompleteReadError, OSError), contextlib.closing(writer):
            await serve(reader, writer)

    await asyncio.start_server(handle, address, port, ssl=tls, backlog=1024)


async def main(address, certificate, key, http_port):
    greeter = Greeter(address)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    await listen(greeter.http, address, int(http_port))
    await listen(greeter.http, address, 443, tls)
    await listen(greeter.postgres, address, 5432)
    await listen(greeter.http, address, 8080)  # for the service without a check
    server = start_grpc(address)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, server.stop, GRACE_S)
    print("ready", flush=True)
    await asyncio.to_thread(server.wait_for_termination)
    os._exit(0)  # Closing the event loop would print warnings about connections that are just being accepted.


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
