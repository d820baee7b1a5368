"""An instance that a Consul client has registered without a check leaves and returns with its host's agent."""

import json
import signal

import pytest

from agent_site import AgentSite, served
from cluster_failures import add_rule
from etcd_server import Etcd
from listing import listed
from waiting import stays, wait_until

pytestmark = [pytest.mark.extended, pytest.mark.seconds(150)]

OPEN = {"registry.insecure": "yes", "http.insecure": "yes"}


class ConsulSite(AgentSite):
    """Hosts 0 and 1 can be servers. The others have an instance of "shop", whose port is closed."""

    def start_server(self, make_server, number, **options):
        with self.network[number] as host:
            self.servers.append(make_server(registry=f"{host.address}:5380", dns=f"{host.address}:53",
                                            http=f"{host.address}:8500", options={**OPEN, **options}))

    def register(self, number, at=None, server=0):
        address = self.network[at].address if at else ""
        body = {"Name": "shop", "ID": f"shop-{at or number}", "Port": 81, "Address": address}
        self.network[number].run("curl", "-fsS", "--noproxy", "*", "-X", "PUT", "-d", json.dumps(body),
                                 f"{self.network[server].address}:8500/v1/agent/service/register")

    def add_agent(self, number, *more):
        """Returns when the servers have had time for the first heartbeat and probe."""
        address = self.network[number].address
        agent = self.agent(address, {"name": "web", "port": 80}, *more, servers=self.servers[-1:])
        wait_until(lambda: self.finding(number, "web") == "none")
        stays(lambda: self.finding(number, "web") == "none", 1)
        return agent

    def finding(self, number, service="shop"):
        with self.network[0]:
            rows = [row for row in listed(self.servers[0], service) if row["address"] == self.network[number].address]
        return rows[0].get("finding", "none") if rows else None

    def serves(self, *numbers):
        with self.network[0]:
            return all(served(s, "shop") == [self.network[n].address for n in numbers] for s in self.servers)


@pytest.fixture
def site(start_agent, tmp_path, start_network):
    with ConsulSite(start_network(5), start_agent, tmp_path) as site:
        for number in 2, 3, 4:
            site.listen(site.network[number].address, 80)
        yield site


def test_it_stays_out_until_its_host_returns(site, server):
    site.start_server(server, 0, **{"store.type": "sqlite", "store.path": "{directory}/store.db"})
    site.register(2)
    site.register(2, at=3)
    agent = site.add_agent(2)
    site.network.cut(2)
    wait_until(lambda: site.serves(3))
    site.network.plug(2)
    wait_until(lambda: site.serves(2, 3))

    stays(lambda: site.serves(2, 3), 1)
    site.network.cut(2)
    agent.kill()
    wait_until(lambda: site.serves(3))
    wait_until(lambda: site.finding(2) == "gone" or not site.serves(3), deadline=60)
    with site.network[0]:
        site.servers[0].call("DEREGISTER", "web", listed(site.servers[0], "web")[0]["id"])
        site.servers[0].restart()
    stays(lambda: site.serves(3), 1)
    site.network.plug(2)
    site.agent(site.network[2].address)  # It has nothing to register this time.
    wait_until(lambda: site.serves(2, 3))


def test_a_ttl_check_that_has_not_expired_is_no_sign_of_life(site, server):
    site.start_server(server, 0)
    for number in 2, 3:
        site.register(number)
    site.add_agent(2, {"name": "job", "id": "job", "port": 80, "check": {"ttl": "300s", "status": "passing"}})
    site.network.cut(2)
    wait_until(lambda: site.serves(3))
    wait_until(lambda: site.finding(2, "web") == "no_reply")
    stays(lambda: site.serves(3), 2)
    site.network.plug(2)
    wait_until(lambda: site.serves(2, 3))


def test_it_leaves_if_its_host_has_died_while_the_server_was_down(site, server):
    site.start_server(server, 0, **{"store.type": "sqlite", "store.path": "{directory}/store.db"})
    for number in 2, 3:
        site.register(number)
    agent = site.add_agent(2)
    site.servers[0].stop()
    site.network.cut(2)
    agent.kill()
    with site.network[0]:
        site.servers[0].start()
    wait_until(lambda: site.serves(3), deadline=60)
    site.network.plug(2)
    site.register(2)
    wait_until(lambda: site.serves(2, 3))
    stays(lambda: site.serves(2, 3), 5)


def test_it_stays_if_only_the_agent_ends(site, server):
    """Host 1 has no agent, and a firewall hides host 4 from the server's probes."""
    site.start_server(server, 0)
    add_rule(site.network[0], f"ip daddr {site.network[4].address} tcp dport 80 drop")
    for number in 1, 2, 3, 4:
        site.register(number)
    stopped, restarted, crashed = (site.add_agent(number) for number in (2, 3, 4))
    site.network.cut(1)
    stopped.stop(signal.SIGINT)
    restarted.stop()
    crashed.kill()
    wait_until(lambda: site.finding(4, "web") == "no_reply", deadline=60)
    stays(lambda: site.serves(1, 2, 3, 4), 1)
    site.add_agent(3)
    assert site.serves(1, 2, 3, 4) and site.finding(2, "web") is None


def test_all_nodes_of_a_cluster_follow_the_host(site, server):
    """The agent uses the node that does not own the instance."""
    etcd = site.enter_context(Etcd(hosts=[site.network[0]]))
    for number in 0, 1:
        site.start_server(server, number, **{"store.type": "etcd", "etcd.endpoints": etcd.endpoints,
                                             "etcd.node": f"node{number}"})
    for number in 2, 3:
        site.register(number)
    for comes_back in lambda: site.add_agent(2), lambda: site.register(2, server=1):
        agent = site.add_agent(2)
        site.network.cut(2)
        agent.kill()
        wait_until(lambda: site.finding(2) == "no_reply" and site.serves(3), deadline=60)
        site.network.plug(2)
        returned = comes_back()
        wait_until(lambda: site.serves(2, 3))
        if returned is not None:
            returned.stop()
