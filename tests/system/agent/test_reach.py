"""A name leads only to programs that accept connections at the address that DNS gives."""

import re
import select
import signal
import socket
import sys

import pytest

from agent_site import AgentSite, put, served, wait_served
from etcd_server import Etcd
from http_client import http_request
from listing import alerts, listed, pairs
from tools import Tool
from waiting import lasts, sometimes, stays, wait_until

PORT = 6379
JUDGED_S = 2.5  # Outlasts a probe and the server's SYN.
LOCALHOST = f"tcp://localhost:{PORT}"
ON_LOOPBACK = f"a program listens only on 127.0.0.1:{PORT}"
TO_8080 = f"tcp dport {PORT} redirect to 8080"

pytestmark = pytest.mark.extended


class Site(AgentSite):
    """The server is on host 0, and the service is `db`."""

    def start(self, make_server, is_single=False, **options):
        address = "127.0.0.1" if is_single else self.network[0].address
        self.files = self.directory / "own"
        self.files.mkdir(mode=0o755, exist_ok=True)
        self.state = self.directory / "state"
        self.state.mkdir(exist_ok=True)
        if not is_single:
            options["registry.insecure"] = "yes"
        self.servers = [make_server(dev=False, config="", registry=f"{address}:5380", dns=f"{address}:53",
                                    options={"registry.services_dir": self.files, "server.state_dir": self.state,
                                             **options})]
        return self.servers[0]

    def daemon(self, number, address="", port=PORT, kind=socket.SOCK_STREAM):
        with self.network[number]:
            sock = self.enter_context(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((address, port))
        if kind == socket.SOCK_STREAM:
            sock.listen(4096)
        return sock

    def define(self, number, **more):
        """Defines an instance in the server's own file on host 0, and elsewhere in that of an agent."""
        definition = {"name": "db", "port": PORT, **more}
        if number == 0:
            return put(self.files, "db.json", definition)
        return self.agent(self.network[number].address, definition)

    def add_working(self, number):
        self.daemon(number)
        self.define(number)
        wait_until(lambda: self.network[number].address in served(self.servers[0], "db"))

    def firewall(self, number, hook, rule):
        kind = "nat hook prerouting priority -100" if hook == "prerouting" else "filter hook input priority 0"
        with self.network[number]:
            Tool("nft").accepts(f'table ip t {{ chain {hook} {{ type {kind}; iifname "eth0" {rule}; }}; }}')

    def instance(self, number):
        found = [i for i in listed(self.servers[0], "db") if i["address"] == self.network[number].address]
        return found[0] if found else {}

    def wait_finding(self, number, finding):
        wait_until(lambda: self.instance(number).get("finding") == finding, what=f"host {number} is {finding}")

    def wait_witness(self, number, witness):
        wait_until(lambda: witness in [pairs(c).get("witness") for c in self.instance(number).get("checks", [])])

    def serves(self, *numbers):
        return served(self.servers[0], "db") == sorted(self.network[n].address for n in numbers)

    def assert_explained(self, reason):
        def is_explained():
            return all(reason in s.cli(*words, check=False).stdout for s in self.servers
                       for words in (("ls", "db"), ("explain", "db"), ("--timeout", "500ms", "doctor")))
        sometimes(is_explained)


@pytest.fixture
def site(start_network, server, start_agent, tmp_path):
    network = start_network(4)
    network[0].run("ip", "route", "add", "default", "via", network[3].address)
    with Site(network, start_agent, tmp_path) as site:
        yield site


def script(status):
    return {"args": ["sh", "-c", f"exit {status}"], "interval": "1s"}


# ── ports that refuse ──

@pytest.mark.parametrize("client", ["file", "agent", "keep"])
def test_a_daemon_on_loopback_is_left_out_until_it_listens_on_its_address(site, server, client):
    s = site.start(server)
    site.add_working(2)
    number = 1 if client == "agent" else 0
    loopback = site.daemon(number, "127.0.0.1")
    if client == "keep":
        site.keep(site.network[0].address, "db", PORT, "--check", LOCALHOST)
    else:
        site.define(number, check=LOCALHOST)
    site.wait_finding(number, "closed")
    assert site.serves(2) and site.instance(number)["state"] == "critical"
    site.assert_explained(f"{ON_LOOPBACK}, not on {site.network[number].address}:{PORT}")
    assert "critical" not in alerts(s, "db"), "a program has a minute to start"

    loopback.close()
    site.daemon(number)
    wait_until(lambda: site.serves(number, 2))
    wait_until(lambda: len(site.instance(number)["checks"]) == 1, what="only its own check remains")


@pytest.mark.parametrize("is_hidden", [False, True])
def test_a_check_of_the_served_address_gets_the_reason_too(site, server, is_hidden):
    site.start(server)
    if is_hidden:
        site.firewall(1, "input", f"tcp dport {PORT} drop")
    site.daemon(1, "127.0.0.1")
    site.define(1, check="tcp://")
    site.wait_witness(1, "unreached" if is_hidden else "refused")
    site.assert_explained(ON_LOOPBACK)
    assert site.serves()
    site.daemon(1, site.network[1].address)
    wait_until(lambda: site.serves(1) and len(site.instance(1)["checks"]) == 1)


def test_run_says_where_its_program_listens(site, server):
    site.start(server)
    site.daemon(1, "127.0.0.1")
    run = site.client(site.network[1].address, "run", "--service", "db", "--port", PORT, "--", "sleep", 60)
    run.wait_error(ON_LOOPBACK)
    assert site.serves()


@pytest.mark.parametrize("number", [0, 1])
def test_a_daemon_that_has_not_started_is_served_only_while_nothing_else_is(site, server, number):
    site.start(server)
    site.define(number)
    site.wait_finding(number, "closed")
    assert site.serves(number)
    site.add_working(2)
    assert site.serves(2)
    site.assert_explained("no program has listened")

    sock = site.daemon(number)
    wait_until(lambda: site.serves(number, 2))
    assert select.select([sock], [], [], 0)[0] == [], "a connection would start a socket-activated daemon"


def test_closed_instances_are_not_served_however_many_they_are(site, server):
    site.start(server)
    site.add_working(3)
    for number in 0, 1, 2:
        site.define(number)
        site.wait_finding(number, "closed")
    assert site.serves(3)


@pytest.mark.parametrize("address", ["", "127.0.0.1"])
def test_a_dead_daemon_is_left_out_although_its_script_only_warns(site, server, address):
    site.start(server)
    site.add_working(2)
    sock = site.daemon(1, address)
    site.define(1, check=script(1))
    wait_until(lambda: site.instance(1).get("state") == ("critical" if address else "warning"))
    sock.close()
    site.wait_finding(1, "closed")
    stays(lambda: site.serves(2), JUDGED_S)
    site.daemon(1)
    wait_until(lambda: site.serves(1, 2))


@pytest.mark.parametrize("number", [0, 1])
def test_a_closed_instance_stays_out_across_a_restart_of_the_server(site, server, number):
    s = site.start(server, **{"store.type": "sqlite"})
    site.add_working(2)
    site.daemon(number, "127.0.0.1")
    site.define(number, check=LOCALHOST)
    site.wait_finding(number, "closed")
    s.restart()
    stays(lambda: site.serves(2), JUDGED_S)
    site.daemon(number, site.network[number].address)
    wait_until(lambda: site.serves(number, 2))


def test_a_port_that_a_firewall_hides_is_served_with_the_reason(site, server):
    site.start(server)
    site.add_working(2)
    site.firewall(1, "input", f"tcp dport {PORT} drop")
    site.daemon(1, "127.0.0.1")
    site.define(1, check=LOCALHOST)
    site.wait_finding(1, "unverified")
    assert site.serves(1, 2)
    site.assert_explained(ON_LOOPBACK)


def test_the_servers_own_loopback_does_not_speak_for_another_host(site, server):
    site.start(server)
    site.daemon(0)
    site.define(1, address="127.0.0.1")
    wait_until(lambda: [i.get("finding") for i in listed(site.servers[0], "db")] in (["unverified"], ["closed"]))


def test_the_server_sends_one_syn_every_7_s(site, server):
    def n_syns():
        with site.network[1]:
            return int(re.search(r"packets (\d+)", Tool("nft").accepts("list", "ruleset"))[1])

    def next_syn_is_single():
        before = n_syns()
        wait_until(lambda: n_syns() > before)
        return lasts(lambda: n_syns() == before + 1, 5)

    site.start(server)
    site.firewall(1, "input", f"tcp dport {PORT} tcp flags syn counter")
    site.define(1, renew_timeout=0)  # No SYNs look for a dead host.
    wait_until(n_syns)
    sometimes(next_syn_is_single)


def test_in_a_cluster(site, server):
    etcd = site.enter_context(Etcd(hosts=[site.network[0]]))
    for number in 0, 3:
        with site.network[number] as host:
            site.servers.append(server(registry=f"{host.address}:5380", dns=f"{host.address}:53", options={
                "registry.insecure": "yes", "store.type": "etcd", "etcd.endpoints": etcd.endpoints,
                "etcd.node": f"node{number}"}))
    site.add_working(2)
    site.daemon(1, "127.0.0.1")
    site.define(1, check=LOCALHOST)
    site.wait_finding(1, "closed")
    for node in site.servers:
        wait_served(node, "db", site.network[2].address)
    site.assert_explained(ON_LOOPBACK)
    site.daemon(1, site.network[1].address)
    for node in site.servers:
        wait_served(node, "db", site.network[1].address, site.network[2].address)


# ── set-ups that only look closed ──

@pytest.mark.parametrize("check", [None, "tcp://localhost:8080"])
def test_a_redirect_on_an_application_host_is_served(site, server, check):
    site.start(server)
    site.add_working(2)
    site.firewall(1, "prerouting", TO_8080)
    site.daemon(1, port=8080)
    site.define(1, **({"check": check} if check else {}))
    wait_until(lambda: site.serves(1, 2))
    stays(lambda: site.serves(1, 2), JUDGED_S)
    assert site.instance(1)["state"] == "passing" and "finding" not in site.instance(1)


def test_a_redirect_without_a_check_leaves_when_its_target_dies(site, server):
    site.start(server)
    site.add_working(2)
    site.firewall(1, "prerouting", TO_8080)
    with site.daemon(1, port=8080):
        site.define(1)
        site.wait_witness(1, "accepted")
    wait_until(lambda: site.serves(2))


def test_a_redirect_may_replace_a_listener_beside_a_check(site, server):
    site.start(server)
    site.add_working(2)
    site.daemon(1, port=8080)
    with site.daemon(1):
        site.define(1, check="tcp://localhost:8080")
        wait_until(lambda: site.serves(1, 2))
        site.firewall(1, "prerouting", TO_8080)
    site.wait_witness(1, "accepted")
    assert site.serves(1, 2)


def test_dnat_to_loopback_on_an_application_host_is_served(site, server):
    site.start(server)
    site.add_working(2)
    site.network[1].sysctl("net.ipv4.conf.eth0.route_localnet=1")
    site.firewall(1, "prerouting", f"tcp dport {PORT} dnat to 127.0.0.1")
    site.daemon(1, "127.0.0.1")
    site.define(1, check=LOCALHOST)
    site.wait_witness(1, "accepted")
    wait_until(lambda: site.serves(1, 2))


@pytest.mark.parametrize("more", [{"check": "tcp://localhost:8080"}, {"meta": {"rollcall-port-check": "no"}}])
def test_a_redirect_on_the_servers_host_needs_a_check_or_the_option(site, server, more):
    site.start(server)
    site.add_working(2)
    site.firewall(0, "prerouting", TO_8080)
    site.daemon(0, port=8080)
    site.define(0, **more)
    wait_until(lambda: site.serves(0, 2))
    stays(lambda: site.serves(0, 2), JUDGED_S)


@pytest.mark.ipv6
def test_other_listeners_are_served_beside_a_check(site, server):
    s = site.start(server)
    host = site.network[1]
    host.run("ip", "address", "add", "fd00::2/64", "dev", "eth0", "nodad")
    sockets = {"one": site.daemon(1, host.address, 1), "v6": site.daemon(1, "fd00::2", 2),
               "udp": site.daemon(1, "", 3, socket.SOCK_DGRAM)}
    definitions = [{"name": "one", "port": 1}, {"name": "v6", "port": 2, "address": "fd00::2"},
                   {"name": "udp", "port": 3}, {"name": "idle-udp", "port": "4/udp"},
                   {"name": "floating", "port": 1, "address": "10.77.0.99"}]
    site.agent(host.address, *({**d, "check": script(0)} for d in definitions))

    def all_pass():
        """The port check tells the server that the undeclared UDP port needs no SYNs."""
        return all([(i["state"], len(i["checks"])) for i in listed(s, d["name"])]
                   == [("passing", 2 if d["name"] == "udp" else 1)] for d in definitions)

    wait_until(all_pass)
    stays(all_pass, JUDGED_S)
    assert select.select(list(sockets.values()), [], [], 0)[0] == []


def test_the_port_check_does_not_rename_consuls_check(site, server):
    s = site.start(server, **{"http.listen": "127.0.0.1:0"})
    site.daemon(0, "127.0.0.1")
    site.define(0, id="db1", check={"ttl": "1h"})
    site.wait_witness(0, "refused")
    assert http_request(s, "PUT", "/v1/agent/check/pass/service:db1")[0] == 200
    wait_until(lambda: [pairs(c)["status"] for c in listed(s, "db")[0]["checks"]] == ["passing", "critical"])


def test_an_agent_of_the_previous_release_is_served_as_before(site, server, start_agent, previous_release, tmp_path):
    s = site.start(server)
    site.add_working(2)
    put(tmp_path / "old", "db.json", {"name": "db", "port": PORT})
    with site.daemon(1), site.network[1]:
        start_agent(s, "--services", tmp_path / "old", programs=previous_release)
        with site.network[0]:
            wait_until(lambda: site.serves(1, 2) and site.instance(1)["checks"])
    wait_until(lambda: site.serves(2))


def test_a_node_of_the_previous_release_serves_a_closed_last_resort(site, server, previous_release):
    etcd = site.enter_context(Etcd(hosts=[site.network[0]]))
    for number, programs in (3, {"programs": previous_release}), (0, {}):
        with site.network[number] as host:
            site.servers.insert(0, server(registry=f"{host.address}:5380", dns=f"{host.address}:53", options={
                "registry.insecure": "yes", "store.type": "etcd", "etcd.endpoints": etcd.endpoints,
                "etcd.node": f"node{number}"}, **programs))
    new, old = site.servers
    site.agent(site.network[1].address, {"name": "db", "port": PORT}, servers=[new])
    wait_until(lambda: [i["state"] for i in listed(old, "db")] == ["critical"])
    stays(lambda: served(new, "db") == served(old, "db") == [site.network[1].address], 1)
    site.add_working(2)
    wait_served(old, "db", site.network[2].address)


# ── a server that listens only on loopback ──

def register(site, s, start_agent, client):
    """Registers `db` on host 0 without an address."""
    host = site.network[0].address
    if client in ("file", "agent"):
        site.define(0, check=script(0) if client == "agent" else LOCALHOST)
    if client == "agent":
        start_agent(s, "--services", site.files)
    elif client == "run":
        site.client(host, "run", "--service", "db", "--port", PORT, "--drain-wait", 0, "--", sys.executable, "-c",
                    "import os, time\nparent = os.getppid()\nwhile os.getppid() == parent: time.sleep(0.1)")
    elif client == "keep":
        site.keep(host, "db", PORT)
    elif client == "register":
        s.cli("register", "db", str(PORT))


@pytest.mark.parametrize("client", ["file", "agent", "run", "keep", "register"])
@pytest.mark.parametrize("bound", ["127.0.0.1", "0.0.0.0", "host"])
def test_on_a_single_host_the_name_leads_to_the_listener(site, server, start_agent, client, bound):
    s = site.start(server, is_single=True)
    host = site.network[0].address
    if bound == "host" and client == "file":
        site.daemon(0, "127.0.0.1")  # for its check
    site.daemon(0, host if bound == "host" else bound)
    register(site, s, start_agent, client)
    assert wait_until(lambda: served(s, "db")) == ["127.0.0.1" if bound == "127.0.0.1" else host]
    wait_until(lambda: [i["state"] for i in listed(s, "db")] == ["passing"])


@pytest.mark.parametrize("client", ["file", "agent", "run", "keep"])
def test_on_a_single_host_the_address_follows_the_listener(site, server, start_agent, client):
    s = site.start(server, is_single=True)
    register(site, s, start_agent, client)
    for bound, expected in ("127.0.0.1", "127.0.0.1"), ("", site.network[0].address), ("127.0.0.1", "127.0.0.1"):
        with site.daemon(0, bound):
            wait_until(lambda: [(i["address"], i["state"]) for i in listed(s, "db")] == [(expected, "passing")])
    wait_until(lambda: [(i["address"], i["state"]) for i in listed(s, "db")] == [("127.0.0.1", "critical")])


@pytest.mark.parametrize("client", ["file", "agent", "run", "keep", "register"])
def test_on_a_single_host_the_id_and_the_drain_outlast_a_move(site, server, start_agent, client):
    s = site.start(server, is_single=True)
    with site.daemon(0, "127.0.0.1"):
        register(site, s, start_agent, client)
        wait_served(s, "db", "127.0.0.1")
        wait_until(lambda: len(listed(s, "db")) == 1 and (client != "agent" or listed(s, "db")[0].get("keeper")))
        id = listed(s, "db")[0]["id"]
        s.cli("drain", "db", id)
    site.daemon(0)
    if client == "register":
        register(site, s, start_agent, client)
    wait_until(lambda: [(i["id"], i["address"]) for i in listed(s, "db")] == [(id, site.network[0].address)])
    assert served(s, "db") == []


def test_on_a_single_host_a_stated_address_stays(site, server):
    s = site.start(server, is_single=True)
    site.daemon(0)
    site.daemon(0, "127.0.0.1", 1)
    site.daemon(0, "127.0.0.1", 2)
    put(site.files, "all.json", [{"name": "local", "port": PORT, "address": "127.0.0.1"},
                                 {"name": "stated", "port": 1, "address": site.network[0].address},
                                 {"name": "translated", "port": 2, "meta": {"rollcall-port-check": "no"}}])
    wait_served(s, "local", "127.0.0.1")
    stays(lambda: served(s, "stated") == served(s, "translated") == [site.network[0].address], JUDGED_S)


def test_a_restart_of_a_single_host_server_never_serves_the_other_address(site, server):
    s = site.start(server, is_single=True, **{"store.type": "sqlite"})
    site.daemon(0, "127.0.0.1")
    site.define(0, check=LOCALHOST)
    wait_served(s, "db", "127.0.0.1")
    s.restart()
    assert served(s, "db") == ["127.0.0.1"]


# ── checks that test the server ──

def test_a_check_of_localhost_for_another_host_is_pointed_out(site, server):
    s = site.start(server)
    site.daemon(0)
    put(site.files, "all.json", [{"name": name, "address": site.network[number].address, "port": PORT,
                                  "check": LOCALHOST} for name, number in (("db", 1), ("own", 0))])
    site.wait_finding(1, "unverified")
    assert site.serves(1)
    site.assert_explained(f"tests the server, not {site.network[1].address}")
    wait_until(lambda: [(i["state"], i.get("finding")) for i in listed(s, "own")] == [("passing", None)])


def test_a_translated_address_of_the_server_is_its_own(site, server):
    s = site.start(server, **{"registry.services_address": "10.77.0.99"})
    site.daemon(0)
    site.define(0, check=LOCALHOST)
    wait_until(lambda: [(i["state"], i.get("finding")) for i in listed(s, "db")] == [("passing", None)])


# ── dead hosts ──

def start_two_of_three(site, server):
    site.start(server)
    site.add_working(2)
    for port in 1, 2:
        site.daemon(1, port=port)
    agent = site.agent(site.network[1].address, *({"name": "db", "port": port} for port in (1, 2)))
    wait_until(lambda: len(listed(site.servers[0], "db")) == 3)
    stays(lambda: site.serves(1, 2), 1)  # The server's first probes are answered.
    return agent


def test_a_dead_host_with_most_instances_leaves_as_soon_as_it_is_suspected(site, server):
    start_two_of_three(site, server)
    site.network.cut(1)
    site.wait_finding(1, "suspected")
    wait_until(lambda: site.serves(2))
    assert site.instance(1)["finding"] == "suspected"


def test_a_host_with_most_instances_stays_if_only_its_client_is_silent(site, server):
    agent = start_two_of_three(site, server)
    agent.signal(signal.SIGSTOP)
    try:
        wait_until(lambda: [i.get("finding") for i in listed(site.servers[0], "db")].count("silent") == 2)
        assert site.serves(1, 2)
    finally:
        agent.signal(signal.SIGCONT)
