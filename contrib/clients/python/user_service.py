#!/usr/bin/python3
"""An instance of user_service that registers itself. Usage: user_service.py PORT"""

import signal
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
from google.protobuf.wrappers_pb2 import StringValue

import rollcall

SERVING = b"\x08\x01"  # The encoded response of grpc.health.v1, whose Python package Debian lacks.


def main(port: int) -> None:
    def get_name(user_id: StringValue, _context: object) -> StringValue:
        return StringValue(value=f"user {user_id.value} from {socket.gethostname()}:{port}")

    users = {"GetName": grpc.unary_unary_rpc_method_handler(get_name, StringValue.FromString,
                                                            StringValue.SerializeToString)}
    health = {"Check": grpc.unary_unary_rpc_method_handler(lambda _request, _context: SERVING)}
    # By default, a second instance would share the port, and with it the registration.
    server = grpc.server(ThreadPoolExecutor(), options=[("grpc.so_reuseport", 0)], handlers=[
        grpc.method_handlers_generic_handler("example.UserService", users),
        grpc.method_handlers_generic_handler("grpc.health.v1.Health", health)])
    port = server.add_insecure_port(f"[::]:{port}")
    server.start()

    stop = threading.Event()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: stop.set())
    rollcall.keep_registered("user_service", port, stop)
    server.stop(grace=10).wait()


if __name__ == "__main__":
    main(int(sys.argv[1]))
