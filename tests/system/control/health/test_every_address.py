"""A dead program leaves DNS however it was registered, and so does a dead address of a working one.

Each test covers several cases at once, because all of them wait for SYNs that are 10 s apart."""

import json
import time

import dns.rdata
import pytest

from agent_site import put
from http_client import http_request
from listing import alerts, pairs
from port_site import INTERVAL_S, PORT, PortSite
from upstream import Upstream, found
from waiting import sometimes, stays, wait_until

pytestmark = [pytest.mark.extended, pytest.mark.seconds(200)]

WORKING, VICTIM = 3, 4
LEAVE_S = 15
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/store.db"}


@pytest.fixture
def site(start_agent, tmp_path, start_network):
    with PortSite(start_network(5), start_agent, tmp_path) as site:
        site.daemon(WORKING)
        yield site


# ── a dead program ──

def register_in_every_way(site, server):
    """Registers the victim's port through a server, once for each service that it returns."""
    address = site.address(VICTIM)
    site.daemon(WORKING, port=8008)
    site.register("permanent", VICTIM, server=server)
    site.servers[server].call("REGISTER", "leased", address, PORT, "TTL", "1h")
    site.register("elsewhere", VICTIM, "CHECK", f"tcp://{site.address(WORKING)}:8008", server=server)
    site.consul(VICTIM, "agent/service/register", {"Name": "consul-agent", "Port": PORT}, server)
    for name, check in ("catalog", None), ("esm", {"Name": "c", "Status": "passing", "ServiceID": "esm",
                                                   "Definition": {"TCP": f"{address}:{PORT}"}}):
        site.consul(WORKING, "catalog/register", {"Node": "n", "Address": address, "Check": check,
                                                  "Service": {"Service": name, "ID": name, "Port": PORT}}, server)
    site.agent(site.address(WORKING), {"name": "appliance", "address": address, "port": PORT})
    return ["permanent", "leased", "elsewhere", "consul-agent", "catalog", "esm", "appliance"]


def add_working_instances(site, services):
    for service in services:
        site.register(service, WORKING)
    for service in services:
        site.wait_results(service, VICTIM, "accepted")


def wait_all(site, services, *numbers):
    """Returns how many seconds that has taken."""
    start = time.monotonic()
    wait_until(lambda: all(site.serves(service, *numbers) for service in services), what=f"hosts {numbers} are served")
    return time.monotonic() - start


def test_every_way_of_registering(site, server, tmp_path):
    daemon = site.daemon(VICTIM)
    n_syns = site.count_syns(VICTIM)
    put(tmp_path / "own", "file.json", {"name": "file", "address": site.address(VICTIM), "port": PORT})
    s = site.start_server(server, **{"registry.services_dir": tmp_path / "own"})
    start = time.monotonic()
    services = ["file", *register_in_every_way(site, 0)]
    add_working_instances(site, services)
    assert n_syns() <= 3 + (time.monotonic() - start) / 7  # They share them. One more goes to any new client's port.

    def leaves_after_a_crash():
        nonlocal daemon
        daemon.close()
        seconds = wait_all(site, services, WORKING)
        assert "the program has stopped" in site.cli("explain", "permanent")
        wait_until(lambda: all(alerts(s, service) for service in services))
        daemon = site.daemon(VICTIM)
        return max(seconds, wait_all(site, services, WORKING, VICTIM)) <= LEAVE_S

    def leaves_with_its_host():
        site.network.cut(VICTIM)
        seconds = wait_all(site, services, WORKING)
        wait_until(lambda: site.cli("alerts").count("the host is down") >= 1)
        site.network.plug(VICTIM)
        return max(seconds, wait_all(site, services, WORKING, VICTIM)) <= LEAVE_S

    sometimes(leaves_after_a_crash, 3)
    sometimes(leaves_with_its_host, 3)


@pytest.mark.parametrize("fault", ["crash", "power"])
def test_every_way_in_a_cluster_whose_owner_dies(site, server, fault):
    daemon = site.daemon(VICTIM)
    site.start_cluster(server, 3)
    services = register_in_every_way(site, 2)
    add_working_instances(site, services)

    daemon.close() if fault == "crash" else site.network.cut(VICTIM)
    site.servers[2].kill()
    site.network.cut(2)
    print("left after", wait_all(site, services, WORKING))
    wait_until(lambda: all(site.serves(service, WORKING, server=1) for service in services))
    wait_until(lambda: all(alerts(site.servers[0], service) for service in services))

    site.daemon(VICTIM) if fault == "crash" else site.network.plug(VICTIM)
    wait_all(site, services, WORKING, VICTIM)


@pytest.mark.parametrize("fault", ["crash", "power"])
def test_a_node_of_the_previous_release_follows_the_owner_and_can_take_over(site, server, previous_release, fault):
    daemon = site.daemon(VICTIM)
    site.start_cluster(server, 3, first_programs=previous_release)
    for number in WORKING, VICTIM:
        site.register("web", number, server=1)
    site.wait_results("web", VICTIM, "accepted", server=1)
    site.wait_serves("web", WORKING, VICTIM)

    daemon.close() if fault == "crash" else site.network.cut(VICTIM)
    site.wait_serves("web", WORKING)
    for s in site.servers[1:]:
        s.stop()
    site.daemon(VICTIM) if fault == "crash" else site.network.plug(VICTIM)
    site.wait_serves("web", WORKING, VICTIM)


def test_the_owner_tells_the_other_nodes_without_etcd(site, server):
    daemon = site.daemon(VICTIM)
    site.start_cluster(server, 2)
    site.register("web", VICTIM, server=1)
    add_working_instances(site, ["web"])
    site.etcd.stop()
    daemon.close()
    site.wait_serves("web", WORKING)
    site.daemon(VICTIM)
    site.wait_serves("web", WORKING, VICTIM)


def scripted(service, port, script="exit 0"):
    return {"name": service, "port": port, "check": {"args": ["sh", "-c", script], "interval": "1s"}}


def test_a_daemon_that_has_never_started_is_left_out_beside_one_that_accepts(site, server):
    site.start_server(server)
    scripts = {"scripted": "exit 1", "approved": "exit 0"}
    for service in "plain", *scripts:
        site.register(service, WORKING)
        site.wait_results(service, WORKING, "accepted")
    site.register("plain", VICTIM)
    site.agent(site.address(VICTIM), *(scripted(service, PORT, script) for service, script in scripts.items()))
    for service in scripts:
        site.wait_results(service, VICTIM, "unopened")
    wait_all(site, ["plain", *scripts], WORKING)
    assert "rollcall-port-check=no" in site.cli("explain", "plain")

    site.servers[0].call("DEREGISTER", "plain", f"h{WORKING}")  # The service may use UDP after all.
    wait_until(lambda: site.instance("plain", VICTIM)["state"] == "passing")
    site.daemon(VICTIM)
    site.wait_serves("scripted", WORKING, VICTIM)


@pytest.mark.parametrize("n_nodes", [1, 2])
def test_a_port_that_a_client_watches_counts_as_another_address_unless_it_uses_udp(site, server, n_nodes):
    """In the cluster, another node owns the client's instances."""
    site.udp_daemon(WORKING, 514)
    n_syns = site.count_syns(WORKING)
    site.start_cluster(server, 2) if n_nodes > 1 else site.start_server(server, **SQLITE)
    site.agent(site.address(WORKING), {"name": "web", "port": PORT}, {"name": "syslog", "port": 514},
               {"name": "mixed", "port": 514}, servers=site.servers[-1:])
    for service in "web", "syslog", "mixed":
        wait_until(lambda: site.instance(service, WORKING).get("checks"))
    site.daemon(2)
    site.keep(site.address(2), "mixed", PORT)
    site.wait_serves("mixed", 2, WORKING)

    site.register("syslog", VICTIM, port=514)
    site.register("mixed", VICTIM, port=81)
    site.register("web", VICTIM)
    site.wait_serves("web", WORKING)
    assert n_syns() <= n_nodes + 1  # Each node also tries the port of a new client once.
    site.wait_serves("mixed", 2, WORKING)
    site.servers[0].restart()
    wait_until(lambda: site.served("web"))
    stays(lambda: site.serves("web", WORKING) and site.serves("syslog", WORKING, VICTIM), 3)


def test_a_check_of_another_hosts_loopback_does_not_speak_for_the_servers(site, server):
    s = site.start_server(server)
    site.daemon(0, "127.0.0.2")
    site.consul(WORKING, "agent/service/register",
                {"Name": "remote", "Port": PORT, "Check": {"TCP": f"127.0.0.1:{PORT}", "Interval": "1s"}})
    site.wait_serves("remote", WORKING)
    for address in "127.0.0.2", "127.0.0.1":
        s.cli("-s", f"unix:{s.unix_path}", "register", "local", address, PORT, "--ttl", 0)
    wait_until(lambda: site.served("local") == ["127.0.0.2"])


@pytest.mark.parametrize("restart", ["restart", "replace"])
def test_what_a_port_has_done_outlasts_the_process(site, server, restart, tmp_path):
    """The working instance has no port that could speak for the service."""
    crashed, later = site.daemon(VICTIM), site.daemon(VICTIM, port=81)
    put(tmp_path / "own", "file.json", {"name": "file", "address": site.address(VICTIM), "port": PORT})
    s = site.start_server(server, **SQLITE, **{"registry.services_dir": tmp_path / "own"})
    site.register("crashed", VICTIM)
    site.register("later", VICTIM, port=81)
    for service in "crashed", "file", "later":
        site.register(service, WORKING, port=0)
        site.wait_results(service, VICTIM, "accepted")
    crashed.close()
    wait_all(site, ["crashed", "file"], WORKING)
    site.register("crashed", VICTIM, "TAG", "v2")
    assert site.serves("crashed", WORKING)

    later.close()
    getattr(s, restart)()
    stays(lambda: site.serves("crashed", WORKING) and site.serves("file", WORKING), 3)
    site.wait_serves("later", WORKING)

    s.call("REGISTER", "crashed", site.address(VICTIM), 82, "ID", f"h{VICTIM}", "TTL", 0)  # Another port starts over.
    assert site.serves("crashed", WORKING, VICTIM)


def test_no_name_is_emptied_and_silence_moves_nothing_to_a_standby(site, server):
    site.daemon(VICTIM)
    crashed = site.daemon(VICTIM, port=81)
    site.start_server(server)
    for service, port in ("silent", PORT), ("refused", 81):
        site.register(service, VICTIM, port=port)
        site.register(f"{service}-alone", VICTIM, port=port)
        site.register(service, WORKING, "PRIORITY", 1)
    for service in "silent", "silent-alone", "refused", "refused-alone":
        site.wait_results(service, VICTIM, "accepted")

    site.firewall(VICTIM, f"tcp dport {PORT} drop")
    crashed.close()
    for result in "silent", "refused":
        site.wait_results(result, VICTIM, result)
        site.wait_results(f"{result}-alone", VICTIM, result)

    def active(service):
        return site.servers[0].query_records(f"{service}.service.local", "A")
    assert active("silent") == active("silent-alone") == active("refused-alone") == [site.address(VICTIM)]
    assert active("refused") == [site.address(WORKING)]
    assert "stopped replying" in site.cli("explain", "silent")


def test_an_instance_that_was_stopped_during_a_drain_returns_with_its_end(site, server):
    daemons = {port: site.daemon(VICTIM, port=port) for port in (81, 82)}
    s = site.start_server(server)
    services = {"restarted": 81, "stopped": 82}
    for service, port in services.items():
        site.register(service, VICTIM, port=port)
    add_working_instances(site, ["restarted"])
    site.wait_results("stopped", VICTIM, "accepted")
    n_syns = site.count_syns(VICTIM, 81)
    for service, port in services.items():
        s.call("DRAIN", service, f"h{VICTIM}")
        daemons[port].close()
    wait_until(lambda: n_syns() >= 3)  # The next regular one is 10 s away.
    site.wait_results("stopped", VICTIM, "refused")

    site.daemon(VICTIM, port=81)
    for service in services:
        s.call("DRAIN", service, f"h{VICTIM}", "OFF")
    assert site.serves("stopped", VICTIM)  # as a last resort
    assert site.wait_serves("restarted", WORKING, VICTIM) < INTERVAL_S - 3


# ── a dead address ──

def add_ipv6(site):
    for host in site.network:
        host.run("ip", "address", "add", f"fd77::{host.number + 1}/64", "dev", "eth0", "nodad")


def everywhere(site, service, server):
    """Returns all that the interfaces say about the service's addresses, as one text."""
    s = site.servers[server]
    with site.network[server]:
        parts = [s.query_records(s.name("all", service), kind) for kind in ("A", "AAAA")]
        parts += [s.query(s.name(service), "SRV").additional, s.call("RESOLVE", service), s.call("PICK", service)]
        parts += [s.cli("export", "--format", name).stdout for name in ("hosts", "nginx", "zone")]
        parts += [http_request(s, "POST", "/v3/discovery:endpoints", json.dumps({"resource_names": [service]}))[2]]
    return "\n".join(str(part.to_text() if hasattr(part, "to_text") else part) for each in parts
                     for part in (each if isinstance(each, list) else [each]))


@pytest.mark.parametrize("dead", ["ipv6", "ipv4"])
def test_a_dead_address_family_leaves_alone_on_every_node(site, server, dead):
    add_ipv6(site)
    v4, v6 = site.address(VICTIM), f"fd77::{VICTIM + 1}"
    live, lost = (v4, v6) if dead == "ipv6" else (v6, v4)
    site.daemon(VICTIM, live)
    site.start_cluster(server, 2)
    site.servers[0].call("REGISTER", "web", f"{v4},{v6}", PORT, "ID", "a", "TTL", 0, "CHECK", "tcp://")

    for number in 0, 1:
        wait_until(lambda: "unopened" in site.results("web", VICTIM, number) and
                   site.instance("web", VICTIM, number)["state"] == "passing")
        text = everywhere(site, "web", number)
        assert live in text and lost not in text
        assert f"{lost} is not served" in site.cli("explain", "web", server=number)
        assert f"omitted  {lost}" in site.cli("ls", "web", server=number)
    assert "served only at the addresses that accept" in site.servers[0].log()
    consul = json.loads(http_request(site.servers[0], "GET", "/v1/health/service/web")[2])
    assert consul[0]["Service"]["Address"] == live and lost not in json.dumps(consul[0]["Service"])
    assert f"{v4},{v6}" in site.cli("backup", "-")

    site.daemon(VICTIM, lost)
    site.wait_results("web", VICTIM, "accepted", "accepted", server=1)
    assert lost in everywhere(site, "web", 1)


def test_a_host_name_keeps_its_working_address(site, server):
    first, second = WORKING, VICTIM
    daemon = site.daemon(first, port=81)
    site.daemon(second, port=81)

    def respond(query):
        response = found(query, site.address(first))
        response.answer[0].add(dns.rdata.from_text("IN", "A", site.address(second)))
        return response
    upstream = site.enter_context(Upstream(respond))
    s = site.start_server(server, **SQLITE, **{"forward.upstreams": upstream.address})
    s.call("REGISTER", "checked", "pair.example", 81, "ID", "a", "TTL", 0, "CHECK", "tcp://")
    s.call("REGISTER", "plain", "pair.example", 81, "ID", "a", "TTL", 0)

    def results(service):
        return [pairs(tried)["result"] for tried in pairs(s.call("LIST", service)[0]).get("tried", [])]
    wait_until(lambda: results("checked") == results("plain") == ["accepted", "accepted"])

    daemon.close()
    wait_all(site, ["checked", "plain"], second)
    wait_until(lambda: pairs(s.call("LIST", "checked")[0])["state"] == "passing")
    s.cli("config", "apply", s.write("shared.conf", "[service plain]\nvirtual = 198.18.0.10:80\n"))
    targets = pairs(s.call("VIRTUAL", "plain")[0])["targets"]
    assert [pairs(target)["address"] for target in targets] == [f"{site.address(second)}:81"]
    s.restart()
    wait_until(lambda: site.served("plain"))
    stays(lambda: site.serves("plain", second), 2)


# ── what must stay ──

FIREWALLS = {
    "drop": "drop",
    "reject": "reject with icmp port-unreachable",
    "prohibited": "reject with icmp admin-prohibited",
}
REDIRECT = "table ip nat { chain in { type nat hook prerouting priority -100; tcp dport 90 redirect to 8080; }; }"


def test_working_instances_stay_without_an_alert(site, server):
    add_ipv6(site)
    s = site.start_server(server)
    ports = {name: 100 + k for k, name in enumerate([*FIREWALLS, "later-reject", "later-prohibited", "heard"])}
    for port in ports.values():
        site.daemon(VICTIM, port=port)

    def rules(*names):
        return "; ".join(f"tcp dport {ports[name]} {FIREWALLS.get(name.removeprefix('later-'), 'drop')}"
                         for name in names)
    site.firewall(VICTIM, rules(*FIREWALLS))
    site.nft(VICTIM, REDIRECT)
    site.daemon(VICTIM, port=8080)

    beside_tcp = [*ports, "opted-out", "declared", "no-route", "redirected", "udp-with-client"]
    for service in beside_tcp:
        site.register(service, WORKING)
    for service, port in ports.items():
        site.register(service, VICTIM, port=port)
    site.register("opted-out", VICTIM, "META", "rollcall-port-check", "no", port=9)
    site.register("declared", VICTIM, port="9/udp")
    site.register("no-route", VICTIM, port=0)
    s.call("REGISTER", "no-route", "2001:db8::1", PORT, "TTL", 0)
    site.keep(site.address(VICTIM), "redirected", 90)
    site.udp_daemon(VICTIM, 515)
    site.agent(site.address(VICTIM), scripted("udp-with-client", 515))
    site.nft(0, REDIRECT)
    site.daemon(0, port=8080)
    site.agent(site.address(0), scripted("redirected-here", 90))
    site.register("redirected-here", WORKING)
    for number in WORKING, VICTIM:
        site.register("undeclared-udp", number, port=514)

    for service in "later-reject", "later-prohibited", "heard":
        site.wait_results(service, VICTIM, "accepted")
    site.wait_serves("redirected", WORKING, VICTIM)
    wait_until(lambda: len(site.instance("udp-with-client", VICTIM).get("checks", ())) == 2)
    site.wait_serves("udp-with-client", WORKING, VICTIM)
    site.firewall(VICTIM, rules("later-reject", "later-prohibited", "heard"))
    services = [*beside_tcp, "undeclared-udp"]
    stays(lambda: all(site.serves(service, WORKING, VICTIM) for service in services), INTERVAL_S + 6)
    assert site.serves("redirected-here", 0, WORKING)
    assert s.query_records(s.name("no-route"), "AAAA") == ["2001:db8::1"]
    assert not any(alerts(s, service) for service in services)


def test_rejections_are_no_silence_even_without_a_client(site, server):
    site.start_server(server)
    ports = {"reject": 81, "prohibited": 82}
    for service, port in ports.items():
        site.daemon(VICTIM, port=port)
        site.register(service, VICTIM, port=port)
    add_working_instances(site, ports)
    site.firewall(VICTIM, "; ".join(f"tcp dport {port} {FIREWALLS[name]}" for name, port in ports.items()))
    stays(lambda: all(site.serves(service, WORKING, VICTIM) for service in ports), INTERVAL_S + 5)


def test_a_program_that_returns_at_an_address_that_is_no_longer_allowed_is_served(site, server):
    daemon = site.daemon(VICTIM)
    s = site.start_server(server, **SQLITE)
    site.register("web", VICTIM)
    add_working_instances(site, ["web"])
    daemon.close()
    site.wait_serves("web", WORKING)
    s.stop()
    site.daemon(VICTIM)
    site.servers.clear()
    site.start_server(server, **{**SQLITE, "store.path": s.path("store.db"), "health.allow": site.address(WORKING)})
    site.wait_serves("web", WORKING, VICTIM)


def test_a_program_that_returns_behind_a_rejecting_firewall_is_served(site, server):
    daemon = site.daemon(VICTIM)
    s = site.start_server(server)
    site.register("web", VICTIM)
    add_working_instances(site, ["web"])
    daemon.close()
    site.wait_serves("web", WORKING)
    site.firewall(VICTIM, f"tcp dport {PORT} {FIREWALLS['reject']}")
    site.daemon(VICTIM)
    site.wait_serves("web", WORKING, VICTIM)
    wait_until(lambda: not s.call("ALERTS"))


def test_a_check_of_another_instance_stands_for_the_syns(site, server):
    """Both together would exceed `ufw limit`, and the check would fail."""
    site.daemon(VICTIM)
    site.start_server(server)
    site.register("ssh", VICTIM, "CHECK", "tcp:// interval=1m")
    site.wait_serves("ssh", VICTIM)
    n_syns = site.count_syns(VICTIM)
    site.register("sftp", VICTIM)
    site.wait_results("sftp", VICTIM, "accepted")
    assert n_syns() == 0


def test_a_firewall_that_hides_the_port_from_the_owner_alone_takes_nothing_away(site, server):
    ports = {"dropped": 81, "reset": 82}
    site.start_cluster(server, 2)
    for service, port in ports.items():
        site.daemon(VICTIM, port=port)
        site.register(service, VICTIM, port=port)
    add_working_instances(site, ports)
    owner = f"ip saddr {site.address(0)}"
    site.firewall(VICTIM, f"{owner} tcp dport 81 drop; {owner} tcp dport 82 reject with tcp reset")
    stays(lambda: all(site.serves(service, WORKING, VICTIM) for service in ports), INTERVAL_S + 6)


def test_the_program_sees_no_connection(site, server):
    """So systemd activates no socket, and MariaDB counts no error."""
    daemon = site.daemon(VICTIM)
    site.start_server(server)
    site.register("web", VICTIM)
    site.wait_results("web", VICTIM, "accepted")
    daemon.settimeout(1)
    with pytest.raises(TimeoutError):
        daemon.accept()


def test_a_rootless_server_sends_none(site, server):
    """Its namespace maps one user alone, as with Podman's keep-id."""
    n_syns = site.count_syns(WORKING)
    site.network[0].sysctl("net.ipv4.ip_unprivileged_port_start=0")
    s = site.start_server(server, through=["unshare", "--map-user=1000", "--map-group=1000"])
    site.register("web", WORKING)
    stays(lambda: n_syns() == 0, 2)
    assert "event=ports_untried" in s.log()


# ── how many SYNs ──

def test_instances_whose_client_doubts_the_same_port_share_the_syn(site, server):
    site.start_server(server)
    from_server = site.count_syns(VICTIM, source=0)
    services = [f"web{n}" for n in range(8)]
    site.agent(site.address(VICTIM), *({"name": service, "port": PORT} for service in services))
    wait_until(lambda: all(site.instance(service, VICTIM).get("finding") == "closed" for service in services))
    before = from_server()
    stays(lambda: from_server() < before + len(services), INTERVAL_S)


@pytest.mark.costly
def test_few_syns_reach_an_address_that_never_replies_and_a_crash_stays_within_ufw_limit(site, server):
    counts = {port: site.count_syns(VICTIM, port) for port in (PORT, 81, 82)}
    daemon = site.daemon(VICTIM)
    site.firewall(VICTIM, "tcp dport 81 drop; tcp dport 82 reject")
    site.start_server(server)
    start, arrivals = time.monotonic(), []
    for port in counts:
        site.register(f"port{port}", VICTIM, port=port)

    def note_arrivals():
        arrivals.extend([time.monotonic()] * (counts[PORT]() - len(arrivals)))
        if len(arrivals) == 3:
            daemon.close()
        return time.monotonic() > start + 55
    wait_until(note_arrivals, 100)
    assert counts[81]() <= 2 and counts[82]() <= 2
    assert len(arrivals) >= 6 and all(sixth - first > 30 for first, sixth in zip(arrivals, arrivals[5:]))


@pytest.mark.costly
@pytest.mark.parametrize("interval", ["7s", "10s"])
def test_several_ports_under_ufw_limit_leave_room_for_a_check(site, server, interval):
    """The working host stands for the opposite error: its rule rejects the checked port for good."""
    limited = {"ssh": 22, "sftp": 81, "git": 82}
    for port in limited.values():
        site.daemon(VICTIM, port=port)
    site.daemon(WORKING, port=22)
    n_rejected = site.limit_like_ufw(VICTIM, limited.values())
    s = site.start_server(server)
    for service, number in ("ssh", VICTIM), ("closed", WORKING):
        site.register(service, number, "CHECK", f"tcp:// interval={interval} fall=1", port=22)
        site.wait_serves(service, number)
    site.register("web", WORKING)
    site.firewall(WORKING, f"tcp dport 22 {FIREWALLS['reject']}")
    for service in "sftp", "git":
        site.register(service, VICTIM, port=limited[service])

    def are_served():
        return all(site.serves(service, VICTIM) for service in limited)
    stays(are_served, 40)
    at_first = n_rejected()
    stays(are_served, 50)
    assert 0 < at_first == n_rejected()
    stays(are_served, 40)  # The SYNs try once more.
    assert not any(alerts(s, service) for service in limited)
    assert site.serves("closed")


@pytest.mark.costly
def test_the_rate_is_limited_and_a_small_token_is_not_kept_waiting(site, server):
    n_syns = site.count_syns(VICTIM, "1000-21000")
    s = site.start_server(server)
    secrets = {}
    for name, rights in ("admin", "admin"), ("large", "write=large*"), ("small", "write=small"):
        as_admin = ["--token-file", s.write("token", secrets["admin"])] if secrets else []
        secrets[name] = s.cli("-s", f"unix:{s.unix_path}", *as_admin, "token", "create", "--yes", name,
                              rights).stdout.strip()

    start = time.monotonic()
    with s.redis(password=secrets["large"]).pipeline(transaction=False) as pipeline:
        for port in range(1000, 21000):
            pipeline.execute_command("REGISTER", f"large{port % 4}", site.address(VICTIM), port)
        pipeline.execute()
    small = s.redis(password=secrets["small"])
    small.execute_command("REGISTER", "small", site.address(WORKING), PORT)
    before = n_syns()
    wait_until(lambda: "tried" in pairs(small.execute_command("LIST", "small")[0]))
    assert n_syns() - before < 5000
    wait_until(lambda: n_syns() > 3000)
    assert n_syns() <= 500 * (time.monotonic() - start) + 16
