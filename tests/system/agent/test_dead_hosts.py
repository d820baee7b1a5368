"""A dead host leaves DNS long before its client counts as silent, and nothing else does. The benchmark `failover` has
the exact times, and tests/sim/test_names.c the rules."""

import contextlib
import re
import signal
import time

import pytest

from agent_site import AgentSite, served
from certificates import write_secret
from cluster_failures import add_rule
from etcd_server import Etcd
from listing import listed, pairs
from resp_client import RespClient
from waiting import stays, wait_until

PORT = 7400
STALL_S = 4
BACKLOG_S = 1.3


class MultiServerSite(AgentSite):
    """Hosts 0 to 2 can be servers, and all hosts can have an instance of the service "web"."""

    def __init__(self, network, make_server, start_agent, directory):
        super().__init__(network, start_agent, directory)
        self.make_server, self.addresses = make_server, []

    def start_node(self, number, **options):
        with self.network[number] as host:
            self.servers.append(self.make_server(registry=f"{host.address}:{PORT}", dns=f"{host.address}:53",
                                                 options={"registry.insecure": "yes", **options}))

    def start_cluster(self):
        self.etcd = self.enter_context(Etcd(hosts=[self.network[5]]))
        for number in range(3):
            self.start_node(number, **{"store.type": "etcd", "etcd.endpoints": self.etcd.endpoints,
                                       "etcd.node": f"node{number}"})

    def add(self, number, client, nodes, **keys):
        """Starts a backend and its client, which is "agent", "run" or "keep". Returns the client. `keys` go into the
        agent's service file."""
        address = self.network[number].address
        self.listen(address, 80)
        self.addresses.append(address)
        if client == "agent":
            service = {"name": "web", "port": 80, "check": "tcp://", **keys}
            return self.agent(address, service, servers=nodes, options=("--address", address))
        if client == "run":
            return self.client(address, "run", "--service", "web", "--address", address, "--port", 80,
                               "--", "sleep", 100, servers=nodes)
        return self.keep(address, "web", address, 80, servers=nodes)

    def serves(self, *missing, nodes=None):
        wanted = sorted(set(self.addresses) - {self.network[number].address for number in missing})
        with self.network[5]:
            return all(served(node, "web") == wanted for node in nodes or self.servers)

    def settle(self):
        """Also leaves time for the first heartbeats and probes."""
        wait_until(self.serves)
        stays(self.serves, 1)

    def cause_backlog(self, numbers):
        """At each of these nodes, a returning lease client waits for etcd."""
        with self.network[5], contextlib.ExitStack() as stack:
            clients = [stack.enter_context(RespClient((self.network[number].address, PORT))) for number in numbers]
            requests = [("REGISTER", "other", "10.0.0.1", 0, "ID", number, "HOLDER", "h") for number in numbers]
            for client, request in zip(clients, requests):
                client.call(*request)
            self.etcd.members[0].pause()
            for client, request in zip(clients, requests):
                client.send(*request, "WEIGHT", 2)
            time.sleep(BACKLOG_S)
            self.etcd.members[0].resume()
            for client in clients:
                client.read()

    def is_overloaded(self, node):
        with self.network[5]:
            return pairs(node.call("HELLO"))["overloaded"]

    def findings(self, node):
        with self.network[5]:
            return {i["address"]: i["finding"] for i in listed(node, "web") if "finding" in i}

    def expect_suspicion(self, number, nodes=None):
        nodes = nodes or self.servers
        wait_until(lambda: self.serves(number, nodes=nodes))
        assert all(self.findings(node) == {self.network[number].address: "suspected"} for node in nodes)


@pytest.fixture
def site(server, start_agent, tmp_path, start_network):
    with MultiServerSite(start_network(6), server, start_agent, tmp_path) as site:
        yield site


def test_only_the_token_with_many_clients_is_told_to_slow_down(server, tmp_path):
    tokens = write_secret(tmp_path / "tokens", "many many-secret-123 write=*\nfew few-secret-1234 write=*\n")
    s = server(options={"access.tokens": tokens})

    def next_heartbeats_ms(secret, n_clients):
        pipeline = s.redis_unix(password=secret).pipeline(transaction=False)
        for n in range(n_clients):
            pipeline.execute_command("REGISTER", secret, "127.0.0.1", 9, "ID", n, "RENEW_TIMEOUT", 10, "HOLDER", n)
        pipeline.execute()
        for n in range(n_clients):
            pipeline.execute_command("HEARTBEAT", n)
        return pipeline.execute()

    many, few = next_heartbeats_ms("many-secret-123", 1000), next_heartbeats_ms("few-secret-1234", 1)
    assert many[0] < 1000 and 1500 < many[-1] < 2500 and few[0] < 1000


@pytest.mark.extended
def test_a_dead_host_is_suspected_and_a_stalled_process_is_not(site):
    site.start_node(0, **{"health.flap_changes": 1})
    node, = site.servers
    clients = [site.add(number, client, [node]) for number, client in enumerate(("agent", "run", "keep"), 1)]
    site.settle()
    for client in clients:
        client.signal(signal.SIGSTOP)
    stays(site.serves, STALL_S)
    for client in clients:
        client.signal(signal.SIGCONT)
    stays(site.serves, 1)
    for number in 1, 2, 3:
        site.network.cut(number)
        site.expect_suspicion(number)
        site.network.plug(number)
        site.settle()
    with site.network[5]:
        assert {pairs(event)["event"] for event in node.call("EVENTS")} <= {"registered", "passing", "service_up"}
    assert "its host has just stopped answering" in node.log()


@pytest.mark.extended
def test_a_longer_renew_timeout_keeps_a_paused_host(site):
    site.start_node(0)
    site.add(1, "agent", site.servers, renew_timeout=20)
    for number in 2, 3, 4:
        site.add(number, "agent", site.servers)
    site.settle()
    site.network.cut(1)
    site.network.cut(2)
    site.expect_suspicion(2)
    stays(lambda: site.serves(2), STALL_S)


@pytest.mark.extended
def test_an_agent_waits_for_overloaded_servers_but_not_for_a_dead_host(site):
    site.start_cluster()
    agent = site.add(3, "agent", site.servers)
    site.settle()
    number = [site.network[n].address for n in range(3)].index(re.search(r"connected server=(\S+)", agent.log())[1])
    chosen = site.servers[number]
    site.cause_backlog([number, (number + 1) % 3])
    stays(lambda: not site.is_overloaded(chosen), 1)  # The third node could take its clients.
    site.cause_backlog([0, 1, 2])
    wait_until(lambda: site.is_overloaded(chosen))
    stays(site.serves, 2.5)  # The next heartbeat tells the agent.
    chosen.signal(signal.SIGSTOP)
    stays(lambda: "server_failed" not in agent.log(), 3)  # Its kernel has acknowledged the request.
    site.network.cut(number)
    agent.wait_log("request timed out")  # That is ETIMEDOUT: the kernel gave up before the agent would have.
    chosen.signal(signal.SIGCONT)


@pytest.mark.extended
def test_a_cluster_needs_two_witnesses_and_notices_the_host_of_a_server(site):
    site.start_cluster()
    first, second, third = site.servers
    site.add(0, "agent", site.servers)
    site.add(3, "agent", [second])
    site.add(4, "agent", [third])
    site.settle()

    end_fault = add_rule(site.network[1], f"ip daddr {site.network[3].address} drop")
    stays(site.serves, STALL_S)
    end_fault()

    site.network.cut(4)
    site.expect_suspicion(4)
    site.network.plug(4)
    site.settle()

    first.signal(signal.SIGSTOP)
    stays(lambda: site.serves(nodes=[second, third]), STALL_S)
    first.signal(signal.SIGCONT)
    site.settle()

    site.network.cut(0)
    site.expect_suspicion(0, [second, third])
    stays(lambda: site.serves(0, nodes=[second, third]), 12)  # Another node adopts the instance meanwhile.


@pytest.mark.extended
def test_a_rack_dies_with_the_server_that_its_agents_use(site):
    site.start_cluster()
    first, *others = site.servers
    for number in 3, 4:
        site.add(number, "agent", [first])
    site.add(1, "agent", others)
    site.settle()
    site.network.cut(0)
    site.network.cut(3)
    site.expect_suspicion(3, others)
    stays(lambda: site.serves(3, nodes=others), 7)  # Host 4 has lost only its server.
