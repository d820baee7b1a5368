"""More registrations arrive at once than etcd can commit. A proxy makes etcd slow, so the test needs little CPU."""

import itertools
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from resp_client import Error, RespClient
from tcp_proxy import TcpProxy
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)

CONNECTIONS, PIPELINE = 5, 1000
BYTES_PER_S = 100000  # About 400 registrations.


def burst(node, service):
    """Pipelines registrations on several connections. Returns the reply for each ID."""
    ids = [[f"i{k}-{n}" for n in range(PIPELINE)] for k in range(CONNECTIONS)]
    with ExitStack() as stack:
        clients = [stack.enter_context(RespClient(("127.0.0.1", node.registry_port))) for _ in ids]
        for client, own in zip(clients, ids):
            client.send_raw("".join(f"REGISTER {service} 10.0.0.1 80 ID {i} TTL 0\r\n" for i in own).encode())
        return {i: client.read() for client, own in zip(clients, ids) for i in own}


def test_excess_registrations_are_refused_and_the_rest_acknowledged(cluster):
    c = cluster(nodes=0)
    host, port = c.etcd.endpoints.split(":")
    services = (f"web{n}" for n in itertools.count())
    with TcpProxy((host, int(port))) as proxy:
        node = c.add("n", options={"etcd.endpoints": proxy.address})
        proxy.bytes_per_s = BYTES_PER_S

        def is_handled_without_timeouts():
            """A stall of the machine can still cause timeouts, so the burst is repeated then."""
            service = next(services)
            replies = burst(node, service)
            acknowledged = {i for i, reply in replies.items() if not isinstance(reply, Error)}
            refused = {i for i, reply in replies.items() if "etcd cannot keep up" in str(reply)}
            written = {key.split("/")[-1] for key in c.etcd.keys(f"/rollcall/instances/{service}/")}
            assert acknowledged <= written and not refused & written
            return acknowledged and refused and len(acknowledged) + len(refused) == len(replies)

        wait_until(is_handled_without_timeouts, what="a burst without timeouts")
        assert node.call("INFO", "cluster")["cluster_writes_refused"] > 0
        proxy.bytes_per_s = None
        node.stop()


def test_commands_repeat_refused_writes(cluster, server, tmp_path):
    """A node without etcd refuses like an overloaded one, but regardless of the machine's speed."""
    source = server()
    for n in range(300):  # Two batches.
        source.call("REGISTER", "saved", "10.0.0.1", 80, "ID", f"i{n}", "TTL", 0)
    source.call("DRAIN", "saved", "i0")
    source.call("OVERRIDE", "saved", "i1", "WEIGHT", 7)
    source.cli("backup", tmp_path / "backup.json")
    services = [{"name": "imported", "id": f"i{n}", "address": "10.0.0.2", "port": 80} for n in range(300)]
    (tmp_path / "services.json").write_text(json.dumps({"services": services}))
    commands = [("restore", tmp_path / "backup.json"), ("import", "--ttl=0", tmp_path / "services.json"),
                ("register", "single", "10.0.0.3", 80, "--ttl=0")]

    c = cluster(nodes=0)
    host, port = c.etcd.endpoints.split(":")
    with TcpProxy((host, int(port))) as etcd, ExitStack() as stack, ThreadPoolExecutor() as pool:
        node = c.add("n", options={"etcd.endpoints": etcd.address, "etcd.max_staleness": "1s"})
        etcd.block()
        wait_until(lambda: "lost contact" in node.cli("drain", "none", "x", check=False).stderr)
        proxies = [stack.enter_context(TcpProxy(("127.0.0.1", node.registry_port))) for _ in commands]
        runs = [pool.submit(node.cli, "-s", proxy.address, *words) for proxy, words in zip(proxies, commands)]
        wait_until(lambda: all(b"-UNAVAILABLE" in proxy.last_reply for proxy in proxies))
        etcd.unblock()
        assert [run.result().stderr for run in runs] == ["", "", ""]
        assert [len(node.call("LIST", name)) for name in ("saved", "imported", "single")] == [300, 300, 1]
        assert node.query_records(node.name("i1", "saved"), "SRV")[0].split()[1] == "7"
        assert "draining" in node.cli("ls", "saved").stdout
        node.stop()
