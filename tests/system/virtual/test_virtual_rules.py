"""Real connections through the rules of `rollcall export --format nftables`, between network namespaces."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

import hosts
from cli_process import CliProcess
from cluster_failures import add_rule
from virtual_site import DB, SETTINGS, WEB, WEB6, ask, open_site
from waiting import TIMEOUT_S, stays, wait_until

pytestmark = [pytest.mark.extended, pytest.mark.costly]

TOKEN = "app-0123456789abcdef"
FIREWALL = """table inet firewall {
    chain input { type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept; }
    chain forward { type filter hook forward priority 0; policy drop; }
}"""


@pytest.fixture
def site(server, tmp_path):
    with open_site(server, tmp_path) as site:
        yield site


# ── choosing an instance ──

def test_connections_are_shared_exactly_and_reach_each_instance_at_its_port(site):
    backends = [site.backend(host, port) for port, host in enumerate([site.a, site.b, site.a, site.client], 8001)]
    site.start(*backends)
    assert site.shares(40) == dict.fromkeys(backends, 10)


def test_connections_follow_the_weights(site):
    light, heavy = site.backend(site.a, 8001, "WEIGHT", 3), site.backend(site.b, 8002, "WEIGHT", 7)
    site.start(light, heavy)
    assert 90 < site.shares(500)[light] < 210  # six standard deviations
    rules = site.rules.run("nft", "list", "ruleset")
    site.call("OVERRIDE", "web", 8001, "WEIGHT", 63)
    wait_until(lambda: site.rules.run("nft", "list", "ruleset") != rules, what="the rules have the new weight")
    assert 10 < site.shares(500)[heavy] < 90


def test_ipv6_leads_only_to_instances_with_ipv6(site):
    v4 = site.backend(site.a, 8001)
    v6 = [site.backend(host, port, address=host.address6) for host, port in ((site.b, 8002), (site.client, 8003))]
    site.start(v4)
    assert site.shares(4, WEB6) == dict.fromkeys(v6, 2)
    assert "virtual.web: omitted instances without a port, or without an IPv6 address" in site.rules.log()


def test_the_address_of_a_tag_follows_a_failover(site):
    first, second = site.backend(site.a, 8001, "TAG", "primary", service="db"), site.backend(site.b, 8002, service="db")
    site.start()
    assert site.shares(2, DB, 5432) == {first: 2}
    site.call("REGISTER", "db", site.b.address, 8002, "ID", 8002, "TAG", "primary")
    site.call("REGISTER", "db", site.a.address, 8001, "ID", 8001)
    site.rules.wait_for(DB, second)
    assert site.request(DB, 5432) == second


def test_overrides_and_new_settings_are_followed(site):
    one, two = site.backend(site.a, 8001), site.backend(site.b, 8002)
    site.start(one, two)
    site.call("OVERRIDE", "web", 8001, "PRIORITY", 5)
    site.rules.wait_for(WEB, two)
    site.configure("[service web]\nvirtual = 198.18.0.77:81\n")
    site.rules.wait_for("198.18.0.77", two)
    wait_until(lambda: site.rules.targets(WEB) is None, what="the old address loses its rules")
    assert site.request("198.18.0.77", 81) == two


@pytest.mark.parametrize("address, port", [(WEB, 80), (WEB6, 80), (DB, 22)])
def test_an_empty_service_or_another_port_refuses_at_once(site, address, port):
    site.backend(site.a, 22, "TAG", "primary", service="db")
    site.start()
    for host in (site.client, *(site.containers(1) if address != WEB6 else [])):
        with pytest.raises(ConnectionRefusedError):
            site.connect(address, port, host)


def test_the_export_can_be_loaded_by_hand_and_listed_again(site):
    backends = [site.backend(site.a, 8001, "WEIGHT", 2), site.backend(site.client, 8002, "WEIGHT", 3)]
    for _ in range(2):
        site.rules.nft(site.rollcall("export", "--format", "nftables"))
    site.rules.nft("flush ruleset\n" + site.rules.run("nft", "list", "ruleset"))
    assert set(site.shares(60)) == set(backends)


def test_without_load_a_watch_writes_the_file_and_leaves_the_kernel_alone(site):
    with site.client, CliProcess(site.server, "export", "-f", "nftables", "--watch", "-o", site.rules.path) as export:
        export.wait_line("wrote")
        backend = site.backend(site.a, 8001)
        wait_until(lambda: backend in site.rules.path.read_text())
    assert site.rules.run("nft", "list", "ruleset") == ""


# ── existing connections ──

@pytest.mark.parametrize("virtual, family", [(WEB, socket.AF_INET), (WEB6, socket.AF_INET6)])
def test_a_pending_connection_to_a_removed_instance_moves_on(site, virtual, family):
    def backend(host, port):
        return site.backend(host, port, address=host.address if virtual == WEB else host.address6)

    site.rules.start()
    site.rules.wait_for(virtual, backend(site.a, 8001))
    site.request(virtual)  # fills the neighbour cache, so that the next SYN is lost silently
    site.hosts.cut(site.a.number)
    with site.client, socket.socket(family) as connection:
        connection.setblocking(False)
        connection.connect_ex((virtual, 80))
        other = backend(site.b, 8002)
        site.call("DEREGISTER", "web", 8001)
        connection.settimeout(TIMEOUT_S)
        assert ask(connection) == other


def test_an_established_connection_outlasts_the_last_virtual_address(site):
    backend = site.backend(site.a, 8001)
    site.start(backend)
    with site.connect() as connection:
        site.configure("")
        wait_until(lambda: site.rules.targets(WEB) is None, what="the address loses its rules")
        assert ask(connection) == backend
        site.rules.stop()
        table = site.rules.run("nft", "--handle", "list", "ruleset")
        site.rules.start()
        wait_until(lambda: site.rules.run("nft", "--handle", "list", "ruleset") != table, what="a new table")
        assert ask(connection) == backend


# ── routes, containers and firewalls ──

@pytest.mark.parametrize("bridge_netfilter", [0, 1])
def test_a_container_reaches_a_remote_instance_a_neighbour_and_its_host(site, bridge_netfilter):
    own, neighbour = site.containers(2)
    with contextlib.suppress(OSError):  # The module may not be loaded.
        site.client.sysctl(f"net.bridge.bridge-nf-call-iptables={bridge_netfilter}")
    others = [site.backend(host, port) for port, host in enumerate([site.a, neighbour, site.client], 8001)]
    itself = site.backend(own, 8004)
    site.start(*others, itself)
    assert set(site.shares(8, host=own)) == set(others)
    assert site.shares(8) == dict.fromkeys([*others, itself], 2)


def test_a_port_that_another_table_publishes_is_reached(site):
    """Podman publishes ports with DNAT alone."""
    caller, container = site.containers(2)
    inner = site.listen(container, container.address, 80)
    site.rules.nft("table ip engine {" + "".join(
        f"chain {hook} {{ type nat hook {hook} priority -100;\n"
        f"fib daddr type local tcp dport 32768 dnat to {inner}; }}\n"
        for hook in ("output", "prerouting")) + "}")
    site.call("REGISTER", "web", site.client.address, 32768)
    site.start(f"{site.client.address}:32768")
    assert site.request() == site.request(host=caller) == inner


def test_the_host_is_no_relay_for_its_neighbours(site):
    site.containers(0)
    site.start(site.backend(site.a, 8001))
    site.b.run("ip", "route", "add", WEB, "via", site.client.address)
    with pytest.raises(OSError):
        site.connect(host=site.b, timeout=2)


def test_a_stateful_firewall_passes_connections_and_dns_and_keeps_its_forward_policy(site):
    container, = site.containers(1)
    site.rules.nft(FIREWALL)
    backend = site.backend(site.a, 8001)
    site.start(backend)
    assert site.request() == backend
    with site.client:
        assert site.server.query_records("virtual.web.service.local", "A") == [WEB]
    with pytest.raises(TimeoutError):
        site.connect(host=container, timeout=0.5)
    site.rules.nft("add rule inet firewall forward iifname br0 accept\n"
                   "add rule inet firewall forward ct state established accept")
    assert site.request(host=container) == backend


def test_without_virtual_addresses_no_connection_is_tracked(site):
    site.configure("")
    wait_until(lambda: site.call("VIRTUAL") == [])
    site.rules.start()
    wait_until(site.rules.path.exists)
    with site.client:
        site.server.query("web.service.local", "A")
    assert site.rules.run("conntrack", "-C") == "0\n"


# ── addresses of real hosts ──

def test_an_address_in_a_local_network_gets_no_rules(site):
    neighbour = site.listen(site.b, site.b.address, 80)
    site.configure(f"{SETTINGS}[service typo]\nvirtual = {site.b.address}:80\n")
    site.start()
    site.rules.wait_log(f"virtual.typo: omitted {site.b.address}")
    assert site.request(site.b.address) == neighbour


def test_the_address_of_a_remote_server_gets_no_rules_and_a_remote_host_can_still_connect(site):
    site.client.run("ip", "address", "add", f"{site.client.address}/32", "dev", "eth0")
    site.client.run("ip", "address", "delete", f"{site.client.address}/24", "dev", "eth0")
    site.client.run("ip", "route", "replace", "default", "dev", "eth0")
    site.configure(f"[service web]\nvirtual = {site.router.address}:80, {site.b.address}:80\n")
    site.rules.start()
    site.rules.wait_for(site.b.address)
    assert site.rules.targets(site.router.address) is None
    ssh = site.listen(site.client, site.client.address, 22)
    assert site.request(site.client.address, 22, host=site.b) == ssh


# ── failures ──

@pytest.mark.parametrize("saves_rules", [False, True])
def test_the_rules_return_after_a_flush_or_an_old_copy(site, saves_rules):
    site.start()
    saved = site.rules.run("nft", "list", "ruleset") if saves_rules else ""
    backend = site.backend(site.a, 8001)
    site.rules.wait_for(WEB, backend)
    site.server.stop()
    with site.connect() as connection:
        site.rules.nft(f"flush ruleset\n{saved}")
        site.rules.wait_for(WEB, backend)
        assert site.request() == ask(connection) == backend


def test_an_old_copy_that_is_restored_just_as_nft_exits_is_replaced_once(site):
    site.start()
    nft = site.rules.programs / "nft"
    saved, program = nft.with_name("saved"), nft.resolve()
    saved.write_text("flush ruleset\n" + site.rules.run("nft", "list", "ruleset"))
    backend = site.backend(site.a, 8001)
    site.rules.wait_for(WEB, backend)
    site.server.stop()
    nft.unlink()
    nft.write_text(f"""#!/bin/sh
        {program} "$@" || exit
        [ ! -e {saved} ] || {{ {program} -f {saved} && /bin/rm {saved}; }}""")
    nft.chmod(0o755)
    site.rules.nft("flush ruleset")
    wait_until(lambda: not saved.exists())
    site.rules.wait_for(WEB, backend)
    stays(lambda: site.rules.log().count("deleted or replaced") == 2, 1.2)


@pytest.mark.soak  # It depends on the speed of the machine.
def test_busy_connections_survive_a_flush(site):
    """The instance repeats its last reply after 200 ms, and a host without NAT would answer that with a reset. A reply
    that is in transit during the flush is still fatal, so only most must survive."""
    backend = site.backend(site.a, 8001)
    site.start(backend)
    n_survivors = 0
    for _ in range(7):
        with site.connect() as connection, ThreadPoolExecutor() as pool, contextlib.suppress(ConnectionResetError):
            for _ in range(20):  # The kernel then delays its acknowledgements.
                ask(connection)
            flush = pool.submit(site.rules.nft, "flush ruleset")
            while not wait([flush], 0.02).done:
                ask(connection)
            flush.result()
            n_survivors += ask(connection) == backend
        site.rules.wait_for(WEB, backend)
    assert n_survivors >= 4


def test_a_connection_that_starts_without_the_rules_is_only_delayed(site):
    backend = site.backend(site.a, 8001)
    site.start(backend)
    site.rules.process.send_signal(signal.SIGSTOP)
    site.rules.nft(f"flush ruleset\n{FIREWALL}")
    with site.client, socket.socket() as connection:
        connection.setblocking(False)
        connection.connect_ex((WEB, 80))
        site.rules.process.send_signal(signal.SIGCONT)
        connection.settimeout(TIMEOUT_S)
        assert ask(connection) == backend


def test_the_rules_return_during_a_request_to_a_silent_server(site):
    site.rules.path.write_text(f"# virtual.web {WEB}:80 10.0.0.1:80 1\n")
    site.hosts.cut(site.router.number)
    site.client.run("ip", "neighbour", "replace", site.router.address, "lladdr", "02:00:00:00:00:01", "dev", "eth0")
    site.rules.start("--timeout", "10m")
    for reload in ("flush ruleset", "flush ruleset\nadd table inet rollcall"):
        site.rules.wait_for(WEB, "10.0.0.1:80")
        site.rules.nft(reload)
    site.rules.wait_for(WEB, "10.0.0.1:80")


def test_the_rules_outlast_a_restart_and_a_reboot_without_servers_but_not_a_stop(site):
    backend = site.backend(site.a, 8001)
    site.start(backend)
    site.server.stop()
    with site.connect() as connection:
        assert site.rules.stop(signal.SIGTERM) == 0
        assert site.request() == ask(connection) == backend
    site.rules.nft("flush ruleset")
    site.start(backend)
    assert site.request() == backend
    assert site.rules.stop(signal.SIGINT) == 0
    assert site.rules.run("nft", "list", "ruleset") == ""


@pytest.mark.parametrize("sample", sorted(Path(__file__).parents[1].glob("compatibility/*/rules.nft")),
                         ids=lambda path: path.parent.name)
def test_the_rules_that_a_release_has_saved_are_loaded_without_servers(site, sample):
    site.server.stop()
    site.rules.path.write_text(sample.read_text())
    site.start("10.0.0.1:80", "10.0.0.2:80")


@pytest.mark.seconds(60)
def test_a_server_that_has_lost_its_registry_or_settings_does_not_empty_the_rules(site):
    old, db = site.backend(site.a, 8001), site.backend(site.a, 8003, "TAG", "primary", service="db")
    site.start(old)
    site.server.stop()
    site.server.write("rollcalld.conf", f"[service web]\nvirtual = {WEB}:80\n[service new]\nvirtual = 198.18.0.99:80\n")
    with site.router:
        site.server.start()
    site.rules.wait_for("198.18.0.99")
    assert (site.request(), site.request(DB, 5432)) == (old, db)
    site.rules.wait_for(WEB, site.backend(site.b, 8002))
    site.call("DEREGISTER", "web", 8002)
    site.rules.wait_for(WEB)
    assert site.request(DB, 5432) == db
    wait_until(lambda: site.rules.targets(DB) is None, what="the removed address loses its rules")


def test_an_address_that_moves_to_another_service_during_a_restart_loses_its_targets(site):
    site.start(site.backend(site.a, 8001))
    site.server.stop()
    site.server.write("rollcalld.conf", f"[service other]\nvirtual = {WEB}:80\n")
    with site.router:
        site.server.start()
    wait_until(lambda: "virtual.other" in site.rules.run("nft", "list", "ruleset"))
    assert site.rules.targets(WEB) == set()


def test_a_scoped_token_follows_its_services_and_doctor_names_the_others(site, tmp_path):
    for name, text in (("tokens", f"app {TOKEN} write=web\n"), ("token", TOKEN), ("revoked", f"old-{TOKEN}")):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)
    access = f"[access]\ntokens = {tmp_path / 'tokens'}\n"
    site.configure(access + SETTINGS)
    site.server.wait_log("event=reloaded")
    assert "Use --token-file FILE" in site.rollcall("doctor", "--token-file", tmp_path / "revoked")
    site.rules.start("--token-file", tmp_path / "revoked")
    site.rules.wait_log("NOAUTH")  # Any saved rules need their upkeep, so the command goes on.
    (tmp_path / "revoked").write_text(TOKEN)
    site.rules.wait_for(WEB)
    assert site.rules.targets(DB) is None
    (status, message), = findings(site, "--token-file", tmp_path / "token", "virtual.primary.db")
    assert status == "warning" and "may not read" in message
    site.configure(f"{access}[service web]\nvirtual = 198.18.0.77:80\n")
    wait_until(lambda: site.rules.targets("198.18.0.77") == set(), 45, "a poll, before the periodic read after 60 s")


def test_a_silent_server_is_replaced_by_the_next(site, server):
    with site.b:
        second = server(config=SETTINGS, options={"registry.insecure": "yes"}, registry=f"{site.b.address}:5380")
        second.call("REGISTER", "web", site.a.address, 8002)
    site.rules.server += f",{site.b.address}:5380"
    site.start(site.backend(site.a, 8001))
    site.hosts.cut(site.router.number)
    site.rules.wait_for(WEB, f"{site.a.address}:8002")


def test_the_rules_stay_while_nft_fails_and_catch_up_afterwards(site):
    old = site.backend(site.a, 8001)
    site.start(old)
    (site.rules.programs / "nft").rename(site.rules.programs / "away")
    new = site.backend(site.b, 8002)
    site.rules.wait_log("virtual.web: nft failed: the program is not installed")
    stays(lambda: site.request() == old, 0.3)
    (site.rules.programs / "away").rename(site.rules.programs / "nft")
    site.rules.wait_for(WEB, old, new)
    assert site.rules.log().count("nft failed") == 1


def reject_target(site):
    """Makes nft reject 10.9.9.9, and append the rules after each transaction to nft.history. Returns the real nft."""
    nft = site.rules.programs / "nft"
    program = nft.resolve()
    nft.unlink()
    nft.write_text(f'''#!/bin/sh
        rules=$(/bin/cat)
        case $rules in *10.9.9.9*) echo rejected >&2; exit 1 ;; esac
        echo "$rules" | {program} "$@" || exit
        case $rules in *virtual*) echo $({program} list ruleset) >>{nft}.history ;; esac''')
    nft.chmod(0o755)
    return program


def test_a_rejected_service_interrupts_no_other_when_the_network_changes(site):
    reject_target(site)
    web, db = site.backend(site.a, 8001), site.backend(site.a, 8003, "TAG", "primary", service="db")
    site.start(web)
    site.call("REGISTER", "db", "10.9.9.9", 80, "TAG", "primary")
    site.rules.wait_log("nft failed: rejected")
    history = site.rules.programs / "nft.history"
    history.write_text("")
    site.client.run("ip", "route", "add", "192.0.2.0/24", "dev", "eth0")
    stays(lambda: site.request() == web and site.request(DB, 5432) == db, 3)  # outlasts a retry
    site.client.run("ip", "address", "add", "192.0.2.1/24", "dev", "eth0")
    wait_until(lambda: "192.0.2.1" in history.read_text())
    site.rules.wait_for(WEB, web, site.backend(site.b, 8002))
    site.rules.stop()
    assert all(web in rules for rules in history.read_text().splitlines())


def test_a_service_that_nft_rejects_affects_only_itself(site):
    nft, program = site.rules.programs / "nft", reject_target(site)
    old, db = site.backend(site.a, 8001), site.backend(site.a, 8003, "TAG", "primary", service="db")
    site.start(old)
    site.call("REGISTER", "db", "10.9.9.9", 80, "TAG", "primary")
    site.rules.wait_log("virtual.primary.db: nft failed: rejected")
    new = site.backend(site.b, 8002)
    site.rules.wait_for(WEB, old, new)
    assert site.request(DB, 5432) == db
    site.rules.nft("flush ruleset")
    site.rules.wait_for(WEB, old, new)
    nft.unlink()
    nft.symlink_to(program)
    site.rules.wait_for(DB, db, "10.9.9.9:80")


@pytest.fixture
def unprivileged_site(server, tmp_path):
    """The client is like an LXC container. Linux limits its transactions, and forbids rules that rewrite packets."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with subprocess.Popen(["unshare", "--user", "--map-root-user", "--net", "sh", "-c", "echo; read -r _"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        client = hosts.Namespace()
        client.close()
        client.fd = os.open(f"/proc/{holder.pid}/ns/net", os.O_RDONLY)
        with open_site(server, tmp_path, client) as site:
            site.rules.through = ["nsenter", "--user", "--target", str(holder.pid)]
            yield site


def test_a_huge_service_loads_in_an_unprivileged_container_and_does_not_block_the_others(unprivileged_site):
    site = unprivileged_site
    with site.router, site.server.redis().pipeline(transaction=False) as requests:
        for i in range(5100):
            requests.execute_command("REGISTER", "db", f"10.1.{i // 250}.{i % 250 + 1}", 80, "TAG", "primary")
        requests.execute()
    own = site.backend(site.client, 8001)
    site.start(own)
    site.rules.wait_for(WEB, own, site.backend(site.a, 8002))
    assert len(site.rules.targets(DB)) == 5000
    assert len(site.shares(2)) == 2
    assert "failed" not in site.rules.log()


def test_it_needs_nft_to_start_but_not_conntrack(site):
    for program in ("nft", "conntrack"):
        (site.rules.programs / program).rename(site.rules.programs / f"{program}.away")
    site.rules.start()
    assert site.rules.process.wait(TIMEOUT_S) == 1
    (site.rules.programs / "nft.away").rename(site.rules.programs / "nft")
    site.start(site.backend(site.a, 8001))
    site.rules.wait_log("conntrack failed: the program is not installed")
    site.call("DEREGISTER", "web", 8001)
    site.rules.wait_for(WEB, site.backend(site.b, 8002))


def test_a_damaged_file_cannot_inject_a_rule(site):
    site.server.stop()
    site.rules.path.write_text("add table ip evil\n# virtual.x;flush 198.18.0.5:80\n"
                               f"# virtual.x {DB}:80 127.0.0.1:22 1\n"
                               f"# virtual.y\n#\n# virtual.web {WEB}:80 10.0.0.1:80 1\n# virtual.z 198.18.0.6:80 10.0.")
    site.start("10.0.0.1:80")
    assert site.rules.run("nft", "list", "tables") == "table inet rollcall\n"
    assert site.rules.run("nft", "list", "ruleset").count("chain virtual.") == 1


# ── doctor ──

def findings(site, *args):
    return [(finding["state"], finding["message"]) for finding in json.loads(site.rollcall("doctor", "--json", *args))
            if finding["check"] == "virtual"]


def test_doctor_says_when_a_host_lacks_the_rules_or_a_route(site):
    site.backend(site.a, 8001)
    site.backend(site.a, 8002, address=site.a.address6)
    site.router.run("ip", "route", "add", "unreachable", "default")
    site.router.sysctl("net.ipv4.ip_forward=1")
    (status, message), = findings(site)
    assert status == "warning" and "has no rules" in message
    (status, message), = findings(site, "virtual.web")
    assert status == "error" and f"has no rules for virtual.web ({WEB}:80)" in message
    site.start(f"{site.a.address}:8001")
    assert [status for status, _ in findings(site) + findings(site, "virtual.web")] == ["ok", "ok"]
    site.client.run("ip", "route", "delete", "default")
    (status, message), = findings(site, "virtual.web")
    assert status == "error" and "has no route" in message


def test_doctor_does_not_take_a_firewall_for_the_rules(site):
    site.backend(site.a, 8001)
    add_rule(site.router, f"ip daddr {WEB} reject", "prerouting")
    (status, message), = findings(site, "virtual.web")
    assert status == "error" and f"has no rules for virtual.web ({WEB}:80)" in message


def test_doctor_says_why_an_address_has_no_targets(site):
    site.start()
    (status, message), = findings(site, "virtual.web")
    assert status == "warning" and "no instance is served" in message
    assert [status for status, _ in findings(site)] == ["ok"]
    site.call("REGISTER", "web", "127.0.0.1", 8001, "ID", "local")
    (status, message), = findings(site, "virtual.web")
    assert status == "warning" and f"({WEB}:80)" in message and "loopback" in message
    site.backend(site.a, 8002)
    for args in ((), ("virtual.web",)):
        (status, message), = findings(site, *args)
        assert status == "warning" and f"([{WEB6}]:80)" in message and "IPv6 address" in message


@pytest.mark.parametrize("is_server", [False, True])
def test_doctor_says_that_the_address_of_a_real_host_gets_no_rules(site, is_server):
    if is_server:  # which is then outside the host's networks
        site.client.run("ip", "address", "add", f"{site.client.address}/32", "dev", "eth0")
        site.client.run("ip", "address", "delete", f"{site.client.address}/24", "dev", "eth0")
        site.client.run("ip", "route", "replace", "default", "dev", "eth0")
    site.backend(site.a, 8001)
    site.configure(f"[service web]\nvirtual = {(site.router if is_server else site.b).address}:80\n")
    site.server.wait_log("event=reloaded")
    (status, message), = findings(site, "virtual.web")
    assert status == "error" and "in a network of this host or is the server's address" in message


def test_doctor_says_that_firewalld_admits_containers_and_its_remedy_works(site, tmp_path):
    container, = site.containers(1)
    backend = site.backend(site.a, 8001)
    site.backend(site.a, 8002, address=site.a.address6)
    site.start(backend)
    site.rules.nft("""table inet firewalld { chain filter_FORWARD { type filter hook forward priority 10;
        ct state established,related accept; ct status dnat accept; iifname br0 drop; }; }""")  # as for the zone drop
    assert site.request(host=container) == backend
    root = tmp_path / "root"
    (root / "run").mkdir(parents=True)
    (root / "proc").symlink_to("/proc")
    assert [status for status, _ in findings(site, "--root", root)] == ["ok"]
    (root / "run/firewalld.pid").touch()
    status, message = findings(site, "--root", root)[-1]
    assert status == "warning" and "firewalld" in message
    advice = site.rollcall("doctor", "--root", root).replace("INTERFACE", "br0").replace("VIRTUAL-ADDRESS", WEB)
    site.rules.nft("\n".join(re.findall(r"^ *sudo nft (.*)", advice.replace("'", ""), re.MULTILINE)))
    with pytest.raises(TimeoutError):
        site.connect(host=container, timeout=0.5)
    assert site.request() == backend


def test_config_apply_refuses_an_address_on_which_the_server_listens(site, tmp_path):
    (tmp_path / "shared.conf").write_text(f"[service typo]\nvirtual = {site.router.address}:80\n")
    done = subprocess.run([site.server.client, "-s", f"unix:{site.server.unix_path}", "config", "apply",
                           tmp_path / "shared.conf"], capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode != 0 and f"the server listens on {site.router.address}" in done.stderr
