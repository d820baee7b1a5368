"""Requests to the HTTP API of a Server."""

import http.client
import json
import re

from waiting import TIMEOUT_S

TOKENS = """# name     token         rights
operators  operator-1234  write=*
ci         deploy-12345   read=* write=web,api-*
"""


def http_request(s, method, target, body=None, token=None, headers=None):
    """Sends one request and returns (status, headers, text)."""
    connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
    connection.request(method, target, body, {**(headers or {}), **({"X-Consul-Token": token} if token else {})},
                       encode_chunked="Transfer-Encoding" in (headers or {}))
    reply = connection.getresponse()
    text = reply.read().decode()
    connection.close()
    return reply.status, {k.lower(): v for k, v in reply.getheaders()}, text


def register(s, name, token=None, **more):
    return http_request(s, "PUT", "/v1/agent/service/register",
                        json.dumps({"Name": name, "Address": "10.0.0.1", "Port": 80, **more}), token)[0]


def count(s, name):
    return s.redis().info("http")[name]


def metrics(s):
    """Fetches /metrics, validates every line, and returns {'name{labels}': value}."""
    status, headers, text = http_request(s, "GET", "/metrics")
    assert (status, headers["content-type"]) == (200, "text/plain; version=0.0.4; charset=utf-8")
    found, typed = {}, set()
    for line in text.splitlines():
        comment = re.fullmatch(r"# (HELP|TYPE) (\w+) (.+)", line)
        if comment:
            typed.add((comment[1], comment[2]))
            continue
        sample = re.fullmatch(r'(\w+)(\{\w+="[^"]*"(?:,\w+="[^"]*")*\})? (\d+(?:\.\d+)?)', line)
        assert sample, line
        name = re.sub("_(bucket|sum|count)$", "", sample[1])
        assert {("HELP", name), ("TYPE", name)} <= typed, line
        found[sample[1] + (sample[2] or "")] = float(sample[3])
    return found
