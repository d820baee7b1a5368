"""The agent, `run`, `register --keep` and a server with service files judge an instance without a check by its port.
test_reach.py has the cases with other checks, and with several hosts."""

import re
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from agent_site import port_of, put, served, wait_served, wait_states
from cli_process import CliProcess
from event_stream import EventStream, brief
from listing import alerts, listed, pairs
from ports import free_port
from tools import Tool
from waiting import lasts, sometimes, stays, wait_until

A, B = "127.0.0.2", "127.0.0.3"
PROBE_S = 2.5  # Outlasts a probe and its confirmation.
OPT_OUT = "rollcall-port-check"
WITHOUT_NETLINK = [sys.executable, str(Path(__file__).parent.parent / "platform/net/without_netlink.py"), "socket"]


@pytest.fixture
def files(tmp_path):
    return tmp_path / "services.d"


@pytest.fixture
def state(tmp_path):
    (tmp_path / "state").mkdir()
    return {"STATE_DIRECTORY": str(tmp_path / "state")}


def daemon(address, port=0, kind=socket.SOCK_STREAM, v6only=False):
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    if ":" in address:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, v6only)
    sock.bind((address, port))
    if kind == socket.SOCK_STREAM:
        sock.listen()
    return sock


def service(address, port, name="web", **more):
    return {"name": name, "address": address, "port": port, **more}


def checks(s, name="web"):
    return [pairs(check)["check"] for i in listed(s, name) for check in i["checks"]]


def wait_checked(s, name="web", count=1):
    wait_until(lambda: checks(s, name) == ["agent:port"] * count, what=f"the ports of {name} are checked")


def test_a_crashed_daemon_leaves_dns_within_4_s_and_returns(server, start_agent, files):
    s = server()
    port = free_port()
    put(files, "web.json", [service(A, port), service(B, port)])
    with daemon(A, port) as survivor:
        def leaves_in_time():
            with daemon(B, port):
                wait_served(s, "web", A, B)
                stays(lambda: served(s, "web") == [A, B], PROBE_S)
            is_late = lasts(lambda: served(s, "web") != [A], 4)
            wait_served(s, "web", A)
            return not is_late

        start_agent(s)
        wait_served(s, "web", A)  # Otherwise the first probe could find B's port closed just before it opens.
        sometimes(leaves_in_time)
        wait_until(lambda: "critical" in alerts(s, "web"))
        assert "connection refused" in s.cli("ls", "web").stdout
        with daemon(B, port):
            wait_served(s, "web", A, B)
        assert select.select([survivor], [], [], 0)[0] == [], "a connection would start a socket-activated daemon"


def test_a_daemon_that_fails_to_start_after_a_reboot_is_not_served(server, start_agent, files, state):
    s = server()
    s.call("REGISTER", "web", A, 80)
    with daemon(B) as sock:
        port = port_of(sock)
        put(files, "web.json", service(B, port))
        agent = start_agent(s, env=state)
        wait_served(s, "web", A, B)
        agent.stop(signal.SIGINT)
    n_passing = s.log().count("passing")
    agent.start()
    wait_states(s, "web", "passing", "critical")
    assert served(s, "web") == [A] and s.log().count("passing") == n_passing
    with daemon(B, port):
        wait_served(s, "web", A, B)


@pytest.mark.parametrize("reader", ["agent", "server"])
def test_a_port_is_remembered_by_its_address_and_number_alone(server, start_agent, files, state, tmp_path, reader):
    def define(*states, **changes):
        put(files, "web.json", {**web, **changes})
        wait_until(lambda: [(i["state"], i["tags"]) for i in listed(s, "web")] == [(*states, changes["tags"])])

    with daemon(A) as sock:
        web = service(A, port_of(sock))
        put(files, "web.json", web)
        s = server(options={"registry.services_dir": files, "server.state_dir": tmp_path} if reader == "server" else {})
        agent = start_agent(s, env=state) if reader == "agent" else None
        wait_checked(s)
    wait_states(s, "web", "critical")
    n_passing = s.log().count("passing")
    define("critical", tags=["v2"])
    define("critical", tags=["v3"], id="renamed")

    (files / "web.json").unlink()
    wait_states(s, "web")
    if agent:
        agent.stop(signal.SIGINT)
        agent.start()
    else:
        s.restart()
    define("critical", tags=["v4"])
    assert s.log().count("passing") <= n_passing

    define("passing", tags=["redirected"], meta={OPT_OUT: "no"})
    define("critical", tags=["moved"], port=free_port())
    assert listed(s, "web")[0]["finding"] == "closed"


@pytest.mark.parametrize("change, is_silent", [(None, False), (None, True), ("port", False), ("address", False)])
def test_a_restarted_agent_learns_from_the_server_that_a_port_was_open(server, start_agent, files, state, change,
                                                                       is_silent):
    s = server()
    with daemon(A) as sock:
        web = service(A, port_of(sock), id="a")
        put(files, "web.json", web)
        agent = start_agent(s)
        wait_checked(s)
    wait_states(s, "web", "critical")

    agent.stop(signal.SIGTERM)
    if is_silent:
        wait_until(lambda: len(checks(s)) == 2, what="the server probes the port itself")
    if change:
        web[change] = free_port() if change == "port" else B
    put(files, "web.json", {**web, "tags": ["v2"]})
    start_agent(s, env=state)
    expected = ("closed" if change else "refused", ["v2"])
    wait_until(lambda: [(i.get("finding"), i["tags"]) for i in listed(s, "web")] == [expected])


def test_an_agent_without_a_state_directory_remembers_a_port_while_it_runs(server, start_agent, files):
    s = server()
    with daemon(A) as sock:
        web = service(A, port_of(sock))
        put(files, "web.json", web)
        start_agent(s)
        wait_checked(s)
    put(files, "web.json", {**web, "tags": ["v2"]})
    wait_until(lambda: [(i["state"], i["tags"]) for i in listed(s, "web")] == [("critical", ["v2"])])


def test_restarts_change_nothing(server, start_agent, files, state):
    s = server(registry=f"127.0.0.1:{free_port()}")
    with daemon(A) as sock:
        port = port_of(sock)
        put(files, "web.json", [service(A, port), service(B, port)])
        with daemon(B, port):
            agent = start_agent(s, env=state)
            wait_checked(s, count=2)
        before = wait_states(s, "web", "passing", "critical")
        agent.kill()
        agent.start().wait_log("event=connected", 2)
        assert [i["revision"] for i in listed(s, "web")] == [i["revision"] for i in before]
        s.restart()
        wait_states(s, "web", "passing", "critical")
        assert served(s, "web") == [A]


def test_the_only_instance_stays_in_dns_while_its_daemon_restarts(server, start_agent, files):
    s = server()
    with daemon(A) as sock:
        port = port_of(sock)
        put(files, "web.json", service(A, port))
        start_agent(s)
        wait_checked(s)
    wait_states(s, "web", "critical")
    assert served(s, "web") == [A]
    with daemon(A, port):
        wait_states(s, "web", "passing")


def test_the_first_listener_changes_neither_id_nor_drain_nor_dns_nor_backups(server, start_agent, files):
    s = server()
    port = free_port()
    put(files, "web.json", [service(A, port), service(B, port)])
    start_agent(s)
    ids = {i["address"]: i["id"] for i in wait_states(s, "web", "critical", "critical")}
    s.call("DRAIN", "web", ids[B])
    exported = s.cli("export", "services").stdout
    with daemon("0.0.0.0", port):
        wait_until(lambda: {i["id"]: i["state"] for i in listed(s, "web")} == {ids[A]: "passing", ids[B]: "draining"})
        assert "starting" not in s.log()
        assert s.cli("export", "services").stdout == exported


def test_an_instance_that_nothing_checks_is_pointed_out(server, start_agent, files):
    s = server()
    put(files, "web.json", service(A, f"{free_port()}/udp"))
    start_agent(s).wait_log("event=port_unchecked")
    [instance] = wait_states(s, "web", "passing")
    assert f"nothing checks {instance['id']}" in s.cli("ls", "web").stdout
    assert "nothing checks it" in s.cli("explain", "web").stdout


@pytest.mark.ipv6
def test_which_sockets_count(server, start_agent, files):
    s = server()
    udp = socket.SOCK_DGRAM
    on_device = daemon("0.0.0.0", kind=udp)
    on_device.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
    connected = daemon(A, kind=udp)
    connected.connect((B, 9))
    counting = {"wildcard": (A, daemon("0.0.0.0")), "dual": (A, daemon("::")), "mapped": (A, daemon(f"::ffff:{A}")),
                "v6": ("::1", daemon("::", v6only=True)), "pair": (f"{A},::1", daemon("::1")),
                "udp": (A, daemon(A, kind=udp)), "udp-dual": (A, daemon("::", kind=udp)), "device": (A, on_device)}
    others = {"v6only": (A, daemon("::", v6only=True)), "v4only": ("::1", daemon("0.0.0.0")),
              "neighbour": (A, daemon(B)), "connected": (A, connected)}
    skipped = {"remote": ("192.0.2.1", daemon("0.0.0.0")), "opted-out": (A, daemon(A))}
    cases = {**counting, **others, **skipped}
    put(files, "all.json", [service(address, port_of(sock), name, meta={OPT_OUT: "no" if "opted" in name else "yes"})
                            for name, (address, sock) in cases.items()])
    start_agent(s)
    for name in others:
        assert wait_states(s, name, "critical")[0]["finding"] == "closed"
    for name in counting:
        wait_checked(s, name)
        wait_states(s, name, "passing")
    assert select.select([sock for _, sock in cases.values()], [], [], 0)[0] == []
    for _, sock in cases.values():
        sock.close()
    for name in counting:
        wait_states(s, name, "critical")
    for name in skipped:
        assert checks(s, name) == [] and wait_states(s, name, "passing")


def test_ports_that_a_firewall_translates_or_hides_are_served(start_network, server, start_agent, files):
    [host] = start_network(1)
    s = server()
    names = {82: "translated", 83: "dropped", 84: "rejected", 85: "crashed"}
    put(files, "all.json", [service(host.address, port, name) for port, name in names.items()])
    sockets = [daemon("0.0.0.0", port) for port in names]
    agent = start_agent(s)
    wait_checked(s, "crashed")
    Tool("nft").accepts("""table ip t {
        chain b { type nat hook output priority -100; tcp dport 82 redirect to 8080; };
        chain c { type filter hook input priority 0; tcp dport 83 drop; tcp dport 84 reject; }; }""")
    with daemon("0.0.0.0", 8080) as target:
        for sock in sockets:
            sock.close()
        wait_states(s, "crashed", "critical")
        stays(lambda: agent.log().count("status=critical") == 1, PROBE_S)
        assert select.select([target], [], [], 0)[0] == []


def test_without_sock_diag_a_remembered_port_is_served(server, start_agent, files, state):
    s = server()
    with daemon(A, kind=socket.SOCK_DGRAM) as sock:
        put(files, "web.json", service(A, f"{port_of(sock)}/udp"))
        agent = start_agent(s, env=state)
        wait_checked(s)
        agent.stop()
        start_agent(s, env=state, through=WITHOUT_NETLINK).wait_log("cannot list the listening sockets")
        wait_until(lambda: checks(s) == [])
        assert served(s, "web") == [A]


def test_the_default_check_of_a_service_takes_precedence(server, start_agent, files):
    def configure(text):
        s.write("rollcalld.conf", text)
        s.signal(signal.SIGHUP)

    default = "[service web]\ncheck = ttl 1h\n"
    s = server(config=default)
    with daemon(A) as sock:
        put(files, "web.json", service(A, port_of(sock)))
        agent = start_agent(s)
        agent.wait_log("event=connected")
        assert checks(s) == ["ttl 1h"] and served(s, "web") == []
        configure("")
        wait_checked(s)
        configure(default)
        wait_until(lambda: checks(s) == ["ttl 1h"])
    assert "level=error" not in agent.log()


def test_a_token_at_its_quota_keeps_its_instance(server):
    def keep(quota):
        s = server(options={"access.anonymous": f"write=web storage_quota={quota}"})
        return s, CliProcess(s, "register", "--keep", "web", A, port_of(sock))

    with daemon(A) as sock:
        _, cli = keep(1)
        with cli:
            cli.wait_error("more needed")
            needed = int(re.search(r"(\d+) more needed", cli.stderr())[1])
        s, cli = keep(needed - 100)
        with cli:
            cli.wait_error("QUOTA")
            wait_served(s, "web", A)
            assert checks(s) == []


def test_keep_follows_its_port(server):
    s = server()
    port = free_port()
    with CliProcess(s, "register", "--keep", "web", A, port) as cli, \
            CliProcess(s, "register", "--keep", "off", A, port, "--meta", f"{OPT_OUT}=no"):
        cli.wait_error(f"no program has listened on {A}:{port} yet")
        wait_states(s, "web", "critical")
        assert served(s, "web") == [A]
        with daemon(A, port):
            wait_states(s, "web", "passing")
        wait_states(s, "web", "critical")
        assert checks(s, "off") == [] and served(s, "off") == [A]
        assert len(cli.lines()) == 1 and cli.terminate() == 0
    assert listed(s, "web") == []


def test_keep_registers_an_open_port_once(server):
    s = server()
    with daemon(A) as sock, CliProcess(s, "register", "--keep", "web", A, port_of(sock)) as cli:
        cli.wait_line("registered")
        assert checks(s) == ["agent:port"] and served(s, "web") == [A]
        stays(lambda: len(cli.lines()) == 1 and cli.stderr() == "", PROBE_S)


def test_the_only_instance_is_a_last_resort_even_before_the_first_renewal(server):
    s = server()
    rare_renewals = "--ttl", "1h", "--renew-timeout", 0
    with daemon(A) as sock, CliProcess(s, "register", "--keep", "web", A, port_of(sock), *rare_renewals) as cli:
        cli.wait_line("registered")
        sock.close()
        wait_states(s, "web", "critical")
        assert served(s, "web") == [A]


def test_run_notices_that_its_program_has_closed_the_port(server):
    s = server()
    port = free_port()
    program = f"""import signal, socket
sock = socket.create_server(("{A}", {port}))
signal.signal(signal.SIGUSR1, lambda *_: sock.close())
print("ready", flush=True)
while True:
    signal.pause()"""
    with CliProcess(s, "run", "--service", "web", "-a", A, "-p", port, "--", sys.executable, "-c", program) as cli:
        try:
            cli.wait_line("ready")
            wait_checked(s)
            cli.signal(signal.SIGUSR1)
            wait_states(s, "web", "critical")
        finally:
            assert cli.terminate() == 0


def test_a_mistyped_option_is_an_error(server, start_agent, files):
    s = server()
    assert "expected yes or no" in s.cli("register", "web", A, "80", "--meta", f"{OPT_OUT}=off", check=False).stderr
    put(files, "web.json", service(A, 80, meta={OPT_OUT: "off"}))
    start_agent(s).wait_log("expected yes or no")


def test_the_server_watches_the_files_that_it_reads(server, files, tmp_path):
    port = free_port()
    put(files, "web.json", [service(A, port), service(B, port)])
    put(files, "others.json", [service("192.0.2.1", port, "remote"), service(B, port, "off", meta={OPT_OUT: "no"}),
                               service(B, port, "typo", meta={OPT_OUT: "off"}), service(B, free_port(), "idle"),
                               service(B, port, "default")])
    with daemon(A, port) as survivor:
        def leaves_in_time():
            with daemon(B, port):
                wait_checked(s, count=2)
                wait_served(s, "web", A, B)
                stays(lambda: served(s, "web") == [A, B], PROBE_S)
            is_late = lasts(lambda: served(s, "web") != [A], 4)
            wait_served(s, "web", A)
            return not is_late

        s = server(config="[service default]\ncheck = ttl 1h\n",
                   options={"registry.services_dir": files, "server.state_dir": tmp_path, "server.sandbox": "strict"})
        wait_served(s, "web", A)  # Otherwise the first probe could find B's port closed just before it opens.
        sometimes(leaves_in_time)
        assert [checks(s, name) for name in ("remote", "off", "idle", "typo", "default")] == [
            [], [], ["agent:port"], ["agent:port"], ["ttl 1h"]]
        assert "expected yes or no" in s.log() and "no program has listened" in s.log()
        s.call("REGISTER", "web", A, port, "ID", listed(s, "web")[0]["id"])  # A client may repeat a definition.

        s.restart()
        wait_states(s, "web", "passing", "critical")
        with daemon(B, port):
            wait_served(s, "web", A, B)
        assert select.select([survivor], [], [], 0)[0] == []


def test_the_server_watches_an_address_that_its_host_gains(start_network, server, files):
    start_network(1)
    with daemon("0.0.0.0") as sock:
        put(files, "web.json", service("192.0.2.7", port_of(sock)))
        s = server(options={"registry.services_dir": files})
        assert checks(s) == []
        subprocess.run(["ip", "address", "add", "192.0.2.7/32", "dev", "lo"], check=True)
        wait_checked(s)
        subprocess.run(["ip", "address", "del", "192.0.2.7/32", "dev", "lo"], check=True)
        wait_until(lambda: checks(s) == [])
    assert served(s, "web") == ["192.0.2.7"]


def test_the_server_never_withholds_a_port_that_has_had_no_listener(server, files):
    files.mkdir()
    s = server(options={"registry.services_dir": files})
    stream = EventStream(s)
    stream.until_live()
    put(files, "web.json", service(A, free_port(), id="translated"))
    assert brief(stream.next()) == ("change", "web", "translated", "none", "passing")


def test_in_a_cluster(cluster, start_agent, files):
    c = cluster(nodes=2)
    with daemon(A) as sock:
        port = port_of(sock)
        with daemon(B, port):
            put(files, "web.json", [service(A, port), service(B, port)])
            start_agent(c[0])
            wait_checked(c[1], count=2)
        wait_served(c[1], "web", A)
        with daemon(B, port):
            wait_served(c[1], "web", A, B)
