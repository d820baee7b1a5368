"""A tag that the agent's check grants follows a switchover, even if the old holder's host is cut off or frozen."""

import signal
import socket
import struct

import pytest

from agent_site import listener, port_of, put
from listing import listed
from ports import free_port
from waiting import stays, wait_until

PORT = 5432


def put_database(directory, address, port=PORT):
    """Defines an instance that is the primary while something listens on its host's `port`."""
    check = {"tcp": f"127.0.0.1:{port}", "tag": "primary", "interval": "200ms"}
    put(directory, "db.json", {"name": "db", "address": address, "port": PORT, "check": check})
    return directory


def primaries(s):
    return sorted(s.query_records(s.name("primary", "db"), "A"))


def test_a_host_that_reconnects_does_not_repeat_an_old_report(start_network, server, start_agent, tmp_path):
    network = start_network(3)
    s = server(registry=f"{network[0].address}:5380", options={"registry.insecure": "yes"})
    with network[1]:
        role = socket.create_server(("127.0.0.1", PORT))
        agent = start_agent(s, "--services", put_database(tmp_path / "db", network[1].address))
    wait_until(lambda: primaries(s), what="the instance is the primary")
    network.part(0, 1)
    agent.wait_log("event=server_failed")
    role.close()
    agent.wait_log("status=critical")
    network.join(0, 1)
    wait_until(lambda: not primaries(s), what="the demotion arrives")
    [before] = listed(s, "db")
    wait_until(lambda: "FIN-WAIT-1" not in network[1].run("ss", "-tan"), what="nothing is left to retransmit")
    assert listed(s, "db")[0]["revision"] == before["revision"]


def test_a_stalled_server_drops_a_report_that_its_client_has_given_up(server):
    s = server()
    s.call("REGISTER", "db", "127.0.0.2", PORT, "ID", "a", "CHECK", "ttl 1h")
    with socket.create_connection((s.registry_host, s.registry_port)) as client:
        client.sendall(b"PING\r\n")
        assert client.recv(16) == b"+PONG\r\n"
        s.signal(signal.SIGSTOP)
        client.sendall(b"REPORT db a PASSING\r\n")
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    s.signal(signal.SIGCONT)
    stays(lambda: listed(s, "db")[0]["state"] == "starting", 0.3)


@pytest.mark.parametrize("is_cluster", [False, True])
def test_a_silent_holder_loses_its_tag_to_a_new_one(server, cluster, start_agent, tmp_path, is_cluster):
    """The holder that keeps reporting keeps the tag. In the cluster, the new holder has another owner."""
    old, new = cluster(nodes=2).nodes if is_cluster else 2 * [server()]

    def start(s, address, port):
        return start_agent(s, "--address", address, "--services", put_database(tmp_path / address, address, port))

    with listener() as role:
        start(old, "127.0.0.3", port_of(role))
        wait_until(lambda: primaries(new))
        frozen = start(old, "127.0.0.2", port_of(role))
        promotion_port = free_port()
        start(new, "127.0.0.4", promotion_port).wait_log("event=registered")
        wait_until(lambda: primaries(new) == ["127.0.0.2", "127.0.0.3"])
        frozen.signal(signal.SIGSTOP)
        with listener(promotion_port):
            wait_until(lambda: "127.0.0.4" in primaries(new), what="the promotion")
            wait_until(lambda: "127.0.0.2" not in primaries(new), what="the frozen host leaves")
            assert [i["state"] for i in listed(new, "db")] == 3 * ["passing"]  # No renewal is overdue yet.
            stays(lambda: primaries(new) == ["127.0.0.3", "127.0.0.4"], 0.5)
            frozen.signal(signal.SIGCONT)
            wait_until(lambda: "127.0.0.2" in primaries(new), what="the next report counts")
