"""Seeded changes of a catalog whose few hosts, names and IDs collide in every way."""

import json

from http_client import http_request

TOKENS = """root   root-12345678  admin
all    all-12345678   write=*
web    web-12345678   read=* write=web
db     db-123456789   write=db
reader reader-123456  read=*
cache  cache-1234567  read=cache
"""
SECRETS = [line.split()[1] for line in TOKENS.splitlines()]
ROOT, ALL, WEB, DB, READER, _ = SECRETS
WRITERS = {"web": [ROOT, ALL, WEB], "db": [ROOT, ALL, DB], "cache": [ALL]}
ADDRESSES = ["10.77.0.1", "10.77.0.2", "10.77.0.3", "fd00::4"]
NAMES = ["app1", "App1", "app2"]


def change(rng):
    """Returns the token, the calling host, and a path with a body or else a command of the protocol."""
    service = rng.choice(list(WRITERS))
    host, name, service_id = rng.choice(ADDRESSES), rng.choice(NAMES), rng.choice([service, "one", "two"])
    address, port = rng.choice([host, host, *ADDRESSES]), rng.choice([80, 81])
    check = {"TTL": "1h", "Status": rng.choice(["passing", "passing", "warning", "critical"])}
    definition = {"ID": service_id, "Address": address, "Port": port, "Tags": rng.sample("abc", 1)}
    native = ["REGISTER", service, address, port, "ID", f"n{rng.randrange(3)}", "TTL", 3600]
    claim = ["HOST_NAME", name.lower(), "HOST_ADDRESS", host]
    request = rng.choice([
        *[("agent/service/register", {"Name": service, **definition, "Check": check})] * 4,
        (f"agent/service/deregister/{service_id}", None),
        (f"agent/check/{rng.choice(['pass', 'warn', 'fail'])}/service:{service_id}?note=n{port}", None),
        (f"agent/service/maintenance/{service_id}?enable={rng.choice(['true', 'false'])}", None),
        *[("catalog/register", {"Node": rng.choice([name, host]), "Address": host, "NodeMeta": {"rack": str(port)},
                                "Service": {"Service": service, **definition}})] * 2,
        ("catalog/deregister", {"Node": rng.choice([name, host]), "ServiceID": rng.choice([service_id, None])}),
        (f"hosts/{host}?drain={rng.choice(['yes', 'no', 'no'])}", None),
        native, native + claim, native + claim + ["HOLDER", name.lower()],
        ["DEREGISTER", service, native[5]], ["DEREGISTER", service, native[5]], ["DRAIN", service, native[5]],
    ])
    return rng.choice(WRITERS[service]), rng.choice([host] * 9 + [None]), request


def apply(s, token, host, request):
    """Returns whether the server has accepted the change."""
    if isinstance(request, tuple):
        path, body = request
        return http_request(s, "PUT", f"/v1/{path}", body and json.dumps(body), token,
                            host and {"X-Forwarded-For": host})[0] == 200
    with s.redis(password=token) as client:
        pipeline = client.pipeline(transaction=False)
        return not isinstance(pipeline.execute_command(*request).execute(raise_on_error=False)[0], Exception)
