"""More registrations arrive at once than etcd can commit. A proxy makes etcd slow, so the test needs little CPU."""

import itertools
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
