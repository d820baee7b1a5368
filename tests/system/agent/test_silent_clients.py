"""A working instance stays in DNS while its client cannot reach the server. The drill covers the default timing."""

import json
import re
import signal
import socket

import pytest

import hosts
from agent_site import AgentSite, listener, port_of, put, served, wait_states
from certificates import Authority, reload, write_secret
from cli_process import CliProcess
from cluster_failures import add_rule
from listing import listed, pairs
from ports import free_port
from waiting import stays, wait_until

pytestmark = pytest.mark.costly

LEASE_S = 10  # As with the default of 30 s, the clients renew every 2.5 s and are silent after 6 s.
PORT = 7400
SERVER, A, B, C = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3, 4))


class TlsSite(AgentSite):
    """A server with TLS and tokens, and three application hosts. The test runs on the server's host."""

    def __init__(self, network, make_server, start_agent, directory):
        super().__init__(network, start_agent, directory)
        self.ca = Authority(directory, "ca")
        pem, key = self.issue_certificate(days=365)
        self.tokens = write_secret(directory / "tokens", "admin admin-token-123 admin\napp app-token-123 write=*\n")
        self.client_options = ["--tls-ca", self.ca.pem, "--token-file", write_secret(directory / "t", "app-token-123")]
        self.server = make_server(registry=f"{SERVER}:{PORT}", options={
            "store.type": "sqlite", "registry.lease_default": f"{LEASE_S}s", "access.tokens": self.tokens,
            "registry.tls_cert": pem, "registry.tls_key": key})
        self.servers = [self.server]

    def issue_certificate(self, days):
        return self.ca.issue(self.directory / "server", f"IP:{SERVER}", days)

    def call(self, *words):
        return self.server.redis_unix(password="admin-token-123").execute_command(*words)

    def cli(self, *words):
        token = write_secret(self.directory / "admin", "admin-token-123")
        return self.server.cli("-s", self.server.unix_path, "--token-file", token, *words).stdout

    def block(self, *addresses):
        """Returns the function that ends the fault."""
        return add_rule(self.hosts[SERVER], f"ip saddr {{ {', '.join(addresses)} }} tcp dport {PORT} drop", "input")

    def serves(self, **wanted):
        return all(served(self.server, service) == addresses for service, addresses in wanted.items())

    def resolves(self, name):
        return sorted(self.server.query_records(self.server.name(name), "A"))

    def alerts(self):
        """Returns the active alerts that are not about instances, by their subjects."""
        latest = {event["id"]: event for event in map(pairs, self.call("EVENTS"))}
        return {subject: event for subject, event in latest.items() if event["event"] == "degraded"}


@pytest.fixture
def site(server, start_agent, tmp_path, start_network):
    with TlsSite(start_network(4), server, start_agent, tmp_path) as site:
        yield site


@pytest.mark.extended
def test_a_blocked_port_removes_no_working_instance(site):
    backends = {address: site.listen(address, 80) for address in (A, B, C)}
    site.agent(A, {"name": "web", "port": 80, "checks": ["tcp://", "tcp:// tag=primary"]})
    site.agent(B, {"name": "web", "port": 80}, {"name": "stats", "port": "8125/udp"})
    site.keep(C, "web", C, 80, "--check", "tcp://")
    site.keep(C, "portless", C, 0)
    site.keep(C, "stats", C, "8125/udp")
    site.listen(C, 81)  # On port 80, it would claim the address of the silent instance of web.
    site.keep(C, "chosen", C, 81, "--ttl", f"{LEASE_S}s")

    def is_all_served():
        return site.serves(web=[A, B, C], portless=[C], stats=[B, C]) and site.resolves("primary.web") == [A]

    wait_until(lambda: is_all_served() and site.serves(chosen=[C]))
    unblock = site.block(A, B, C)
    stays(lambda: site.serves(portless=[C]) and site.resolves("primary.web") == [A] and site.resolves("web"),
          LEASE_S + 2)
    wait_until(lambda: site.serves(chosen=[]) and is_all_served())  # Clients fall silent up to 2.5 s apart.
    wait_until(lambda: site.alerts().keys() == {"registration", f"host {A}", f"host {B}", f"host {C}"})
    assert " of 3 hosts" in site.alerts()["registration"]["reason"]  # The alert may begin with the second.
    assert "blocked registration port" in site.alerts()["registration"]["reason"]
    assert "3 silent" in site.cli("ls")
    for command in "ls", "explain":
        assert "the server hears no client at all, but its port is open" in site.cli(command, "web")
    assert re.search(r"passing +agent:\S+ .*\(at least \d+s old\)", site.cli("ls", "web"))
    assert "critical, served as last resort" in site.cli("ls", "portless")
    assert re.search(r"cannot probe it; .* not been heard for at least \d+s", site.cli("explain", "portless"))

    site.server.restart()
    stays(is_all_served, LEASE_S + 2)
    backends[B].close()
    wait_until(lambda: B not in site.resolves("web"))
    site.listen(B, 80)
    wait_until(is_all_served, what="a backend that restarts comes back")

    unblock()
    wait_until(lambda: is_all_served() and not site.alerts() and "silent" not in site.cli("ls", "web"))


@pytest.mark.extended
def test_the_udp_instance_of_a_dead_host_leaves_before_its_lease_ends(site):
    for address in A, B:
        site.keep(address, "stats", address, "8125/udp", "--renew-timeout", 3)
    wait_until(lambda: site.serves(stats=[A, B]))
    add_rule(site.hosts[SERVER], f"ip saddr {B} drop", "input")
    wait_until(lambda: site.serves(stats=[A]))
    assert site.resolves("peers.stats") == [A, B]


@pytest.mark.extended
def test_a_host_that_alone_is_cut_off_keeps_its_member_and_its_udp_service_until_it_dies(site):
    def names():
        return site.resolves("m1.db") + site.resolves("stats")

    for address in A, B:
        site.listen(address, 80)
    site.agent(A, {"name": "db", "id": "m1", "port": 80}, {"name": "stats", "port": "8125/udp"})
    site.agent(B, {"name": "db", "id": "m2", "port": 80})
    wait_until(lambda: names() == [A, A] and site.serves(db=[A, B]))
    site.block(A)
    stays(lambda: names() == [A, A], LEASE_S + 4)
    assert site.serves(db=[B])
    add_rule(site.hosts[SERVER], f"ip saddr {A} drop", "input")
    wait_until(lambda: names() == [])


@pytest.mark.extended
def test_a_firewall_that_rejects_everything_removes_no_working_instance(site):
    for address in A, B:
        site.listen(address, 80)
        site.agent(address, {"name": "web", "port": 80, "check": "tcp://"})
    wait_until(lambda: site.serves(web=[A, B]))
    for address in A, B:
        add_rule(site.hosts[address], f"ip saddr {SERVER} meta l4proto tcp reject", "input")
    stays(lambda: site.resolves("web"), LEASE_S + 2)
    stays(lambda: site.serves(web=[A, B]), 4)


@pytest.mark.extended
def test_an_expired_certificate_removes_no_working_instance(site):
    for address in A, B:
        site.listen(address, 80)
        site.agent(address, {"name": "web", "port": 80, "check": "tcp://"})
    wait_until(lambda: site.serves(web=[A, B]))
    site.issue_certificate(days=0)
    site.server.restart()
    stays(lambda: site.serves(web=[A, B]), LEASE_S + 2)
    assert "an expired certificate" in wait_until(lambda: site.alerts().get("registration"))["reason"]


@pytest.mark.extended
def test_one_silent_host_keeps_only_what_is_needed(site):
    """The server must not take its own port for that of the host's loopback."""
    own = site.listen(SERVER, 81)
    for address, port in (A, 80), (A, 82), (B, 80):
        site.listen(address, port)
    agent = site.agent(A, {"name": "web", "port": 80}, {"name": "sole", "port": 80}, {"name": "reused", "port": 82},
                       {"name": "local", "address": "127.0.0.1", "port": 81})
    site.agent(B, {"name": "web", "port": 80})
    wait_until(lambda: site.serves(web=[A, B], sole=[A], reused=[A], local=["127.0.0.1"]))
    agent.kill()
    wait_until(lambda: site.serves(web=[B], local=[]))
    stays(lambda: site.serves(sole=[A], reused=[A]), 2)
    assert site.alerts().keys() == {f"host {A}"}
    assert "only its port can speak for it" in site.cli("explain", "sole")
    assert "until its lease expires" in site.cli("explain", "sole")
    own.setblocking(False)
    pytest.raises(BlockingIOError, own.accept)

    site.call("REGISTER", "other", A, 80)  # The request does not come from that address, so it proves nothing.
    with site.hosts[A]:
        site.server.cli(*site.client_options, "register", "other", A, 82)
    wait_until(lambda: site.serves(reused=[]))
    stays(lambda: site.serves(sole=[A]), 2)
    write_secret(site.tokens, "admin admin-token-123 admin\n")
    reload(site.server)
    wait_until(lambda: site.serves(sole=[]), what="the lease of a revoked token expires")


@pytest.mark.extended
def test_a_dead_host_has_one_alert_that_outlasts_its_leases(site):
    def alerts(*pattern):
        rows = json.loads(site.cli("alerts", "--json", *pattern))
        return sorted(row.get("service") or row["id"] for row in rows if row["gone"])

    web, db = {"name": "web", "port": 80}, {"name": "db", "port": 81}
    agents = [site.agent(address, web, db) for address in (A, B, C)]
    wait_until(lambda: site.serves(web=[A, B, C], db=[A, B, C]))
    for agent in agents[:2]:
        agent.kill()
    wait_until(lambda: alerts() == [f"host {A}", f"host {B}"])
    assert alerts("web") == ["web", "web"]
    site.server.restart()
    stays(lambda: alerts() == [f"host {A}", f"host {B}"], 7)  # The server verifies saved alerts meanwhile.
    site.cli("alerts", "dismiss", "*", A)
    wait_until(lambda: alerts() == [f"host {B}"])
    site.agent(B, web)
    wait_until(lambda: alerts() == ["db"], what="what has not returned with its host gets an alert")


@pytest.mark.extended
def test_the_alert_names_a_host_that_also_has_other_clients_even_after_a_restart(site):
    def reasons():
        return [row["reason"] for row in json.loads(site.cli("alerts", "--json"))
                if row["id"] == f"host {A}" and row["gone"]]

    site.keep(A, "other", A, 81, "--renew-timeout", 3)
    site.keep(A, "named", A, 82, "--host-name", "app1", "--host-address", A)
    wait_until(lambda: site.serves(other=[A], named=[A]))
    site.block(A)
    assert wait_until(reasons)[0].endswith("on app1")
    site.server.restart()
    stays(lambda: reasons()[0].endswith("on app1"), 7)


@pytest.mark.extended
def test_a_member_under_run_keeps_its_name_while_it_is_cut_off_and_listens(site):
    backend = site.listen(A, 80)
    site.listen(B, 80)
    site.keep(B, "db", B, 80)
    site.client(A, "run", "--service", "db", "--port", 80, "--address", A, "--id", "m1", "--", "sleep", 600)
    wait_until(lambda: site.serves(db=[A, B]))
    site.block(A)
    stays(lambda: site.resolves("m1.db") == [A], LEASE_S + 4)
    assert site.serves(db=[B])
    backend.close()
    wait_until(lambda: not site.resolves("m1.db"))


def test_a_dead_agent_raises_an_alert_beside_a_live_client(server, start_agent, tmp_path):
    s = server(options={"registry.lease_default": "4s"})
    with listener() as sock, CliProcess(s, "register", "--keep", "live", "127.0.0.2", 80) as client:
        put(tmp_path / "services.d", "web.json", {"name": "web", "address": "127.0.0.1", "port": port_of(sock)})
        agent = start_agent(s)
        wait_states(s, "web", "passing")
        client.wait_line("registered")
        agent.kill()
        wait_until(lambda: "host localhost" in s.cli("alerts").stdout)


def test_an_operators_drain_outlasts_the_lease(server, start_agent, tmp_path):
    s = server(registry=f"127.0.0.1:{free_port()}", options={"registry.lease_default": "2s", "store.type": "sqlite"})
    put(tmp_path / "services.d", "web.json", {"name": "web", "address": "127.0.0.2"})
    agent = start_agent(s)
    [web] = wait_states(s, "web", "passing")
    s.cli("drain", "web", web["id"])
    agent.kill()
    wait_until(lambda: listed(s, "web")[0]["remaining_ms"] == 0)
    stays(lambda: listed(s, "web") and not s.call("EVENTS", "web"), 1, "it stays registered, and raises no alert")
    s.restart()
    agent.start()
    agent.wait_log("event=connected", 2)
    wait_states(s, "web", "draining")
    agent.stop(signal.SIGINT)
    agent.start()
    wait_states(s, "web", "passing")


def test_a_silent_instance_survives_its_owner(cluster, start_agent, tmp_path):
    c = cluster(nodes=2, options={"registry.lease_default": "4s"})

    def is_served():
        return c[1].query_records(c[1].name("primary", "db"), "A") == ["127.0.0.2"]

    with socket.create_server(("127.0.0.2", 0)) as backend, listener() as role:
        checks = [f"tcp://127.0.0.1:{port_of(role)}", f"tcp://127.0.0.1:{port_of(role)} tag=primary"]
        put(tmp_path / "services.d", "db.json",
            {"name": "db", "address": "127.0.0.2", "port": port_of(backend), "checks": checks})
        agent = start_agent(c.nodes)
        wait_until(is_served)
        agent.signal(signal.SIGSTOP)
        c[0].wait_log("event=client_silent")
        c[0].kill()
        stays(is_served, 15)
        agent.signal(signal.SIGCONT)
        wait_until(lambda: not is_served() or not listed(c[1], "db")[0]["silent"])
        assert is_served()
