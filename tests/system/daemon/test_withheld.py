"""A service that crashes the publisher twice in a row is withheld. The bugs are those of tests/lib/fakes/bugs.c."""

import os
import pathlib
import signal

import dns.message
import pytest
import redis

from listing import ids, pairs
from rollcall_server import ServerError
from upgrade import addresses
from waiting import TIMEOUT_S, stays, wait_until

REVIEW_S = 1.5  # The server reviews its withheld services once per second.
BAD_FILE = '{"service": {"name": "shop", "id": "new", "address": "10.0.0.9", "port": 80, "tags": ["bug-flush"]}}'


@pytest.fixture(autouse=True)
def with_bugs(monkeypatch):
    monkeypatch.setenv("ROLLCALLD", os.environ["ROLLCALLD_WITH_BUGS"])


def start(server, options=None, **kw):
    s = server(options={"store.type": "sqlite", **(options or {})}, **addresses(), **kw)
    s.call("REGISTER", "shop", "10.0.0.1", 80, "ID", "good", "TAG", "v1")
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "a")
    return s


def call_fatal(s, *command):
    """Sends a command that may end the server before it replies."""
    with s.redis() as client:
        connection = client.connection_pool.get_connection(command[0])
        connection.send_command(*command)
        try:
            connection.read_response()
        except redis.ConnectionError:
            pass


def register_bad(s, *attributes):
    call_fatal(s, "REGISTER", "shop", "10.0.0.9", 80, *(attributes or ("ID", "bug-abort")))
    return s.process.wait(TIMEOUT_S)


def revive(s):
    """Waits for the process to end, and restarts it until it is ready. Returns the number of failed starts."""
    s.process.wait(TIMEOUT_S)
    for failures in range(4):
        try:
            s.start()
            return failures
        except ServerError:
            pass
    pytest.fail("the server crashes at every start")


def withholding(server, **kw):
    s = start(server, **kw)
    register_bad(s)
    assert revive(s) == 1
    return s


def is_withheld(s):
    return s.dns.rcode(s.name("shop")) == "SERVFAIL"


def crash_alerts(s):
    return [a for a in map(pairs, s.call("ALERTS")) if "publishing shop" in str(a)]


def wait_released(s):
    wait_until(lambda: s.query_records(s.name("shop")) == ["10.0.0.1"], what="shop is served")
    wait_until(lambda: not crash_alerts(s), what="the alert has ended")


def crash_without_storing(s):
    """Crashes the publisher of a server with a memory store, which then starts empty."""
    register_bad(s)
    assert revive(s) == 0


def with_memory_store(server):
    return start(server, {"store.type": "memory", "server.state_dir": "{directory}"})


# ── withholding ──

@pytest.mark.parametrize("attributes, status", [
    (("ID", "bug-abort"), -signal.SIGABRT),
    (("TAG", "bug-flush"), -signal.SIGABRT),
    pytest.param(("ID", "bug-segv"), -signal.SIGSEGV, marks=pytest.mark.no_sanitizer),
    pytest.param(("ID", "bug-overflow"), -signal.SIGSEGV, marks=pytest.mark.no_sanitizer)])
def test_the_third_start_withholds_the_service(server, attributes, status):
    s = start(server)
    assert register_bad(s, *attributes) == status
    assert revive(s) == 1
    assert is_withheld(s) and s.query_records(s.name("web")) == ["10.0.0.2"]
    s.restart()
    assert is_withheld(s)


def test_the_log_an_alert_and_the_client_report_it(server):
    s = withholding(server)
    s.wait_log("event=service_withheld service=shop")
    alert, = wait_until(lambda: crash_alerts(s))
    assert alert["severity"] == "critical" and "deregister" in alert["reason"] and "reload" in alert["reason"]
    for name in ("shop", "good.shop", "v1.shop"):
        text = s.cli("explain", name, check=False).stdout
        assert "has crashed this server" in text and "is served" not in text
    assert "shop has crashed the server" in s.doctor()
    assert "not in DNS (has crashed the server)" in s.cli("ls").stdout
    assert "has crashed this server" in s.cli("pick", "shop", check=False).stderr
    assert ids(s, "shop") == {"good", "bug-abort"}


@pytest.mark.parametrize("zone, config, unknown", [
    ("", "", "NXDOMAIN"),
    ("* 60 A 10.9.9.9\n*.my-shop 60 A 10.9.9.8\n", "", "NOERROR"),
    ("", "[dns]\nfailover = dc2.my-shop.test\n"
         "[forward dc2.my-shop.test]\nupstreams = {upstream}\nremote_domain = my-shop.test\n", "NOERROR")])
def test_only_the_names_of_the_service_get_servfail(server, zone, config, unknown):
    remote = server(options={"dns.domain": "my-shop.test"})
    for service in ("my-shop", "other"):
        remote.call("REGISTER", service, "10.2.0.1", 80)
    s = start(server, {"dns.domain": "my-shop.test", "dns.zone_file": "{directory}/zone"}, domain="my-shop.test",
              config=config.format(upstream=remote.ready["dns"][0]),
              files={"zone": zone + "www 60 CNAME my-shop\nfixed.my-shop 60 A 10.9.9.7\n"})
    s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "my-shop")
    call_fatal(s, "REGISTER", "My_Shop", "10.0.0.9", 80, "ID", "bug-abort", "TAG", "v1")
    revive(s)
    for name in ("my-shop", "MY_shop", "v1.my-shop", "bug-abort.my_shop", "all.my-shop", "peers.v1.my-shop",
                 "_my-shop._tcp", "_My_Shop._udp", "_my-shop._v1", "_http._tcp.my-shop", "www"):
        for rdtype in ("A", "SRV"):
            assert s.dns.rcode(s.name(name), rdtype) == "SERVFAIL", name
    for name in ("web", "my-shop.web", "shop", "fixed.my-shop", "_web._tcp"):
        assert s.dns.rcode(s.name(name)) == "NOERROR", name
    for name in ("my-shop.shop", "_my-shop._tcp.web", "_web._my-shop", "my-shop2", "my", "my-shop.other"):
        assert s.dns.rcode(s.name(name), flags=0) != "SERVFAIL", name
    assert s.dns.rcode(s.name("other")) == unknown


def test_virtual_addresses_and_exports_keep_the_instances(server):
    s = withholding(server, config="[service shop]\nvirtual = 198.18.0.10:80, v1=198.18.0.11:80\n")
    s.call("DRAIN", "shop", "bug-abort")
    s.call("REGISTER", "shop", "10.0.0.4", 80)
    targets = [[pairs(target)["address"] for target in pairs(v)["targets"]] for v in s.call("VIRTUAL")]
    assert targets == [["10.0.0.1:80", "10.0.0.4:80"], ["10.0.0.1:80"]]
    assert s.query_records(s.name("virtual.shop")) == ["198.18.0.10"] and is_withheld(s)
    hosts = s.cli("export", "--format", "hosts").stdout
    assert "10.0.0.1" in hosts and "10.0.0.4" in hosts


def test_each_of_several_services_is_withheld(server):
    s = withholding(server)
    call_fatal(s, "REGISTER", "cart", "10.0.0.8", 80, "ID", "bug-abort")
    assert revive(s) == 1
    assert is_withheld(s) and s.dns.rcode(s.name("cart")) == "SERVFAIL"


# ── crashes that blame nothing ──

def hang(s):
    n = s.log().count("hanging")
    connection = s.redis().connection_pool.get_connection("REGISTER")
    connection.send_command("REGISTER", "shop", "10.0.0.9", 80, "ID", "bug-hang")
    s.wait_log("hanging", n + 1)


def abort_from_outside(s):
    hang(s)
    s.signal(signal.SIGABRT)


def segv_from_outside(s):
    hang(s)
    s.signal(signal.SIGSEGV)


def exit_without_memory(s):
    register_bad(s, "ID", "bug-exit")


def crash_a_worker_meanwhile(s):
    hang(s)
    with s.dns.udp_socket() as udp:
        udp.sendto(dns.message.make_query(s.name("bug-query.shop"), "A").to_wire(), (s.dns.host, s.dns.port))


def crash_after_publishing(s):
    s.call("REGISTER", "shop", "10.0.0.1", 80)
    call_fatal(s, "PICK", "shop", "TAG", "bug-pick")


@pytest.mark.parametrize("crash", [abort_from_outside, pytest.param(segv_from_outside, marks=pytest.mark.no_sanitizer),
                                   exit_without_memory, crash_a_worker_meanwhile, crash_after_publishing])
def test_other_crashes_blame_nothing(server, crash):
    s = with_memory_store(server)
    for _ in range(2):
        crash(s)
        assert revive(s) == 0
    assert not is_withheld(s)


def test_a_minute_of_serving_or_an_orderly_stop_ends_the_row(server):
    s = with_memory_store(server)
    crash_without_storing(s)
    s.restart()
    crash_without_storing(s)
    assert not is_withheld(s)
    s.write("clock", "60")
    wait_until(lambda: not os.path.exists(s.path("crashes")), what="the crash is forgotten")
    crash_without_storing(s)
    assert not is_withheld(s)
    crash_without_storing(s)
    assert is_withheld(s)


# ── releases ──

def test_a_deregistration_releases_the_service(server):
    s = withholding(server)
    wait_until(lambda: crash_alerts(s))
    s.call("DEREGISTER", "shop", "bug-abort")
    wait_released(s)
    assert s.query_records(s.name("v1.shop")) == ["10.0.0.1"] and s.dns.rcode(s.name("v2.shop")) == "NXDOMAIN"


def test_a_second_deregistration_waits_for_ten_minutes_despite_restarts(server):
    s = withholding(server)
    s.call("REGISTER", "shop", "10.0.0.3", 80, "ID", "innocent")
    s.call("DEREGISTER", "shop", "innocent")
    assert revive(s) == 0
    s.call("DEREGISTER", "shop", "bug-abort")
    s.write("clock", "500")
    s.restart()
    stays(lambda: is_withheld(s), REVIEW_S)
    s.write("clock", "600")
    wait_released(s)


def test_only_a_successful_reload_by_the_operator_releases_the_service(server):
    s = withholding(server, config="")
    s.call("DEREGISTER", "web", "a")
    s.cli("config", "apply", s.write("shared.conf", "[dns]\nttl = 7\n"))
    s.write("rollcalld.conf", "nonsense")
    s.signal(signal.SIGHUP)
    s.wait_log("event=reload_failed")
    stays(lambda: is_withheld(s), REVIEW_S)
    s.write("rollcalld.conf", "")
    s.signal(signal.SIGHUP)
    assert revive(s) == 0 and is_withheld(s)
    s.call("REGISTER", "shop", "10.0.0.9", 80, "ID", "bug-abort", "TTL", "1s")
    wait_until(lambda: ids(s, "shop") == {"good"}, what="the instance has expired")
    assert is_withheld(s)
    s.signal(signal.SIGHUP)
    wait_released(s)


def test_a_graceful_upgrade_releases_the_service_only_with_a_new_version(server):
    s = withholding(server)
    s.replace()
    assert is_withheld(s)
    s.call("REGISTER", "shop", "10.0.0.9", 80, "ID", "bug-abort", "TTL", "1s")
    wait_until(lambda: ids(s, "shop") == {"good"} and crash_alerts(s), what="the instance has expired")
    file = pathlib.Path(s.path("crashes"))
    file.write_text("0" + file.read_text())  # Each line starts with the version.
    s.replace()
    wait_released(s)


# ── the file ──

@pytest.mark.parametrize("damage", [b"", b"\0\xff" * 9, b"no newline", b" \n" * 99999, b"x" * 99999],
                         ids=["empty", "binary", "unfinished", "blank", "long"])
def test_a_damaged_file_is_replaced(server, damage):
    s = start(server)
    s.stop()
    pathlib.Path(s.path("crashes")).write_bytes(damage)
    s.start()
    register_bad(s)
    assert revive(s) == 1 and is_withheld(s)


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo])
def test_an_unusable_file_does_not_stop_the_server(server, make):
    s = start(server)
    s.stop()
    make(s.path("crashes"))
    s.start()
    assert s.query_records(s.name("shop")) == ["10.0.0.1"]


def test_a_missing_state_directory_does_not_stop_the_server(server):
    s = start(server, {"store.type": "memory", "server.state_dir": "{directory}/no/such"})
    assert register_bad(s) == -signal.SIGABRT
    assert revive(s) == 0


# ── with an agent ──

def survive_an_agent(nodes, start_agent, tmp_path):
    """Restarts each node that ends, as systemd does, while an agent insists on a bad instance."""
    def all_withhold():
        for node in nodes:
            if not node.is_running():
                revive(node)
        try:
            return all(crash_alerts(node) and is_withheld(node) for node in nodes)
        except redis.ConnectionError:
            return False

    def bad_id():
        return min(ids(nodes[0], "shop") - {"good"}, default=None)

    file = tmp_path / "services.d" / "shop.json"
    start_agent(nodes)
    file.write_text(BAD_FILE)
    wait_until(all_withhold)
    assert all(node.query_records(node.name("web")) == ["10.0.0.2"] for node in nodes)

    # The agent registers the instance again, which costs each node one crash.
    nodes[0].call("DEREGISTER", "shop", wait_until(bad_id))
    for node in nodes:
        node.process.wait(TIMEOUT_S)
    wait_until(all_withhold)

    file.unlink()
    wait_until(lambda: bad_id() is None, what="the agent has deregistered the instance")
    stays(lambda: all(map(is_withheld, nodes)), REVIEW_S)
    for node in nodes:
        node.signal(signal.SIGHUP)
    for node in nodes:
        wait_released(node)


def test_a_standalone_server_survives_an_agent(server, start_agent, tmp_path):
    survive_an_agent([start(server)], start_agent, tmp_path)


def test_three_nodes_survive_an_agent(cluster, start_agent, tmp_path):
    c = cluster(nodes=0, options={"server.state_dir": str(tmp_path)})
    nodes = [c.add(f"n{i}", **addresses()) for i in range(3)]
    c[0].call("REGISTER", "shop", "10.0.0.1", 80, "ID", "good")
    c[0].call("REGISTER", "web", "10.0.0.2", 80)
    survive_an_agent(nodes, start_agent, tmp_path)
