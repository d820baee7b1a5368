"""nginx, gRPC servers and an HTTP client for the hosts of a Lan."""

import contextlib
import socket

from waiting import TIMEOUT_S

NGINX = """daemon off;
user root;
pid /run/nginx.pid;
events { worker_connections 1000; }
http {
    access_log off;
    client_body_temp_path /run;
    proxy_temp_path /run;
    fastcgi_temp_path /run;
    uwsgi_temp_path /run;
    scgi_temp_path /run;
    %s
}
"""
# Each address has its own server, because a gRPC handler cannot see the local address of its connection.
GRPC_SERVERS = """import sys, grpc, concurrent.futures
pool, servers = concurrent.futures.ThreadPoolExecutor(1), []
for address in sys.argv[1:]:
    handler = grpc.unary_unary_rpc_method_handler(lambda *_, reply=address.encode(): reply)
    servers.append(grpc.server(pool, [grpc.method_handlers_generic_handler("test", {"Address": handler})],
                               options=[("grpc.max_connection_age_ms", 3000)]))
    servers[-1].add_insecure_port(address + ":50051")
    servers[-1].start()
print(flush=True)
servers[0].wait_for_termination()
"""


def start_nginx(host, text):
    host.start("nginx", "-e", "stderr", "-c", host.write("nginx.conf", "master_process off;" + NGINX % text))


def get(lan, port=8080, path="/", address="127.0.0.1"):
    """Returns the response body, or None if the request fails."""
    with lan.client, contextlib.suppress(ConnectionError), socket.create_connection((address, port), TIMEOUT_S) as s:
        s.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        head, _, body = s.makefile("rb").read().decode().partition("\r\n\r\n")
        return body if " 200 " in head else None
