"""Follows docs/operations.md under steady curl traffic: a canary release, then the restart of a host."""

import contextlib
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import hosts
from cli_process import CliProcess
from waiting import wait_until

STABLE, CANARY = f"{hosts.NETWORK}10", f"{hosts.NETWORK}11"
BACKEND = r"""
import socket, sys
listener = socket.create_server((sys.argv[1], 80))
while True:
    with listener.accept()[0] as c:
        if c.recv(4096):
            c.sendall(f"HTTP/1.0 200 OK\r\n\r\n{sys.argv[1]}\n".encode())
"""
# --resolve removes the name from curl's cache, so that each request of a process makes a lookup.
REQUEST = ["-sS", "--noproxy", "*", "--resolve", "-web.service.local:80", "http://web.service.local/"]
BATCH = 25


@pytest.mark.extended
def test_canary_and_host_restart(server, lone_host):
    responses, stopping = [], threading.Event()

    def send_traffic():
        while not stopping.wait(0.1):
            responses.extend(lone_host.output("curl", *[*REQUEST, "--next"] * (BATCH - 1), *REQUEST).splitlines())

    def canary_requests(n):
        first = len(responses) + BATCH
        wait_until(lambda: len(responses) >= first + n or traffic.done())
        return responses[first:first + n].count(CANARY)

    def start(name, address):
        unit = stack.enter_context(CliProcess(s, "run", "--service", "web", "--id", name, "--tag", name,
                                              "--address", address, "--port", 80, "--drain-wait", 0, "--",
                                              sys.executable, "-c", BACKEND, address))
        unit.wait_error("registered web")
        return unit

    with contextlib.ExitStack() as stack:
        s = server(dns="127.0.0.1:53", options={"dns.ttl": "1s"})
        start("stable", STABLE)
        traffic = stack.enter_context(ThreadPoolExecutor()).submit(send_traffic)
        try:
            s.cli("set", "web", "--tag", "canary", "--share", "10%")
            canary = start("canary", CANARY)
            assert 17 <= canary_requests(200) <= 23
            s.cli("set", "web", "--tag", "canary", "--share", "50%")
            assert 45 <= canary_requests(100) <= 55
            s.cli("set", "web", "--tag", "canary", "--share", "100%")
            assert canary_requests(50) == 50

            s.cli("drain", "--host", CANARY, "--wait")
            drained = len(responses) + BATCH
            canary.terminate()
            assert s.call("HOST", CANARY) == []
            start("canary", CANARY)
            assert canary_requests(50) == 0 and CANARY not in responses[drained:]
            s.cli("drain", "--host", CANARY, "--off")
            s.cli("set", "web", "--tag", "canary", "--share", "50%")
            assert 45 <= canary_requests(100) <= 55
        finally:
            stopping.set()
            traffic.result()
    assert set(responses) == {STABLE, CANARY}
