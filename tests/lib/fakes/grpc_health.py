"""A gRPC health server (python3-grpcio). The messages are simple enough to encode without generated code."""

from concurrent import futures

import grpc

from ports import free_port

SERVING, NOT_SERVING = 1, 2


class HealthTarget:
    """`services` maps names to statuses; "" is the whole server. `has_health=False` omits the health service."""

    def __init__(self, services=None, certificate=None, has_health=True, port=None):
        self.peers = set()  # the client end of each connection that made a call
        self.services = services or {"": SERVING}
        self.server = grpc.server(futures.ThreadPoolExecutor(2))
        handler = grpc.unary_unary_rpc_method_handler(self._check)
        name = "grpc.health.v1.Health" if has_health else "other.Service"
        self.server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(name, {"Check": handler}),))
        address = f"127.0.0.1:{port or free_port()}"
        if certificate:
            cert, key = (open(path, "rb").read() for path in certificate)
            self.port = self.server.add_secure_port(address, grpc.ssl_server_credentials([(key, cert)]))
        else:
            self.port = self.server.add_insecure_port(address)

    def _check(self, request, context):
        self.peers.add(context.peer())
        name = request[2:].decode() if request else ""  # field 1, its length, the name
        if name not in self.services:
            context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
        return bytes([0x08, self.services[name]])

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop(None).wait()
