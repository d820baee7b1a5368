"""Creates and tries stored tokens, as an operator does."""

import hashlib
import itertools
import json
from concurrent.futures import ThreadPoolExecutor

from access_fixture import private_file
from http_client import http_request
from resp_client import Error, RespClient
from waiting import wait_until


def as_root(s, *args, **kw):
    """Runs `rollcall token` on the Unix socket, without a credential."""
    return s.cli("-s", f"unix:{s.unix_path}", "token", *args, **kw)


class Admin:
    """Creates the first token of a server, unless it is given the secret of one."""

    def __init__(self, s, directory, secret=None):
        self.secret = secret or as_root(s, "create", "boss", "admin", "--yes").stdout.strip()
        self.path = private_file(directory / "boss.token", self.secret)

    def cli(self, s, *args, **kw):
        return s.cli("--token-file", self.path, *args, **kw)

    def create(self, s, name, *rights):
        return self.cli(s, "token", "create", name, *rights).stdout.strip()

    def assert_no_grant_is_lost(self, servers):
        """Grants eight rights at once, through all the servers."""
        rights = [f"write=s{n}" for n in range(8)]
        self.create(servers[0], "shared", "read=web")
        wait_until(lambda: all("shared" in self.rights(s) for s in servers))
        with ThreadPoolExecutor(len(rights)) as pool:
            grants = [pool.submit(self.cli, s, "token", "grant", "shared", right)
                      for s, right in zip(itertools.cycle(servers), rights)]
        for grant in grants:
            grant.result()
        for s in servers:
            wait_until(lambda: sorted(self.rights(s)["shared"].split()) == ["read=web", *rights])

    def rights(self, s):
        """Returns the rights of each stored token by its name, or None for a revoked one."""
        tokens = json.loads(self.cli(s, "token", "list", "--json").stdout)
        return {t["name"]: None if t["revoked"] else t["rights"] for t in tokens if t["source"] == "store"}


def digest(secret):
    return hashlib.sha256(secret.encode()).hexdigest()


def login(s, secret):
    c = RespClient(s.unix_path)
    assert c.call("AUTH", secret) == "OK"
    return c


def is_valid(s, secret):
    with RespClient(s.unix_path) as c:
        return not isinstance(c.call("AUTH", secret), Error)


def is_closed(s):
    """Whether both interfaces refuse a client without a token, even root."""
    with RespClient(s.unix_path) as c:
        reply = c.line("LIST")
    return isinstance(reply, Error) and reply.startswith("NOAUTH") and http_request(s, "GET", "/v1/services")[0] == 403
