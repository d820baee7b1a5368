"""Blocking queries that stay open while a test changes the catalog."""

import http.client
import json

from http_client import http_request
from waiting import TIMEOUT_S


def read(s, path, token=None, host=None):
    """Returns the index, or 0 if there is none, and the parsed body."""
    status, headers, text = http_request(s, "GET", f"/v1/{path}", None, token, host and {"X-Forwarded-For": host})
    assert status == 200, (path, text)
    return int(headers.get("x-consul-index", 0)), json.loads(text)


class Watch:
    """Reads a path, and sends the blocking query for its next change."""

    def __init__(self, s, path, token=None, index=None):
        self.path, self.token = path, token
        self.index, self.before = read(s, path, token)
        self.index = index or self.index
        self.connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
        self.connection.request("GET", f"/v1/{path}{'&' if '?' in path else '?'}index={self.index}",
                                headers={"X-Consul-Token": token} if token else {})

    def result(self):
        try:
            response = self.connection.getresponse()
            assert response.status == 200 and int(response.headers["X-Consul-Index"]) > self.index
            return json.load(response)
        finally:
            self.connection.close()
