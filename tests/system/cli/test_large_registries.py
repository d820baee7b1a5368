"""What the client's commands cost in a large registry, in requests, connections and bytes, and that they tell the truth
about a list that they read in parts."""

import ctypes
import json
import os
import resource
import subprocess

import pytest

from cli_process import CliProcess
from resp_client import RespClient, encode
from tcp_proxy import TcpProxy
from waiting import TIMEOUT_S, wait_until

UNPROBED = ("TTL", 0, "META", "rollcall-port-check", "no")
LONG = 300  # more instances than the client reads at once
HUGE = 10000
DATA_LIMIT = 8 << 20  # As replies, HUGE instances take 60 MB.
IN_OPEN, IN_CLOSE_NOWRITE, INOTIFY_EVENT_BYTES = 0x20, 0x10, 16


def address(n):
    return f"127.1.{n // 250}.{n % 250 + 1}"


def send_all(s, requests):
    with RespClient((s.registry_host, s.registry_port)) as c:
        for at in range(0, len(requests), 500):
            batch = requests[at:at + 500]
            c.send_raw(b"".join(encode(*words) for words in batch))
            assert not any(isinstance(c.read(), str) for _ in batch)


def register(s, instances):
    send_all(s, [("REGISTER", service, at, 80, "ID", name, *UNPROBED) for service, name, at in instances])


def proxy_of(s):
    return TcpProxy((s.registry_host, s.registry_port))


def run_in_little_memory(s, *args):
    return subprocess.Popen([s.client, "-s", f"{s.registry_host}:{s.registry_port}", *map(str, args)],
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (DATA_LIMIT, DATA_LIMIT)))


@pytest.fixture(scope="module")
def huge(module_server):
    """One huge service, and as many small ones as it has instances."""
    s = module_server(options={"dns.ttl": 1})
    register(s, [("web", f"i{n}", address(n)) for n in range(HUGE)])
    register(s, [(f"s{n}", "only", address(HUGE + n)) for n in range(HUGE)])
    return s


# ── costs ──

@pytest.mark.parametrize("command, text", [
    ("explain wbe", "Did you mean web?"),
    ("explain web i7", "This is the instance i7 of web"),
    (f"drain {address(HUGE + 7)}:80", "draining"),
    (f"drain --off {address(HUGE + 7)}:80", "no longer draining"),
    ("drain --off web i7", "no longer draining"),
    ("deregister web absent", "was not registered"),
])
def test_a_command_about_one_instance_fetches_no_other(huge, command, text):
    with proxy_of(huge) as proxy:
        assert text in huge.cli("-s", proxy.address, *command.split()).stdout
        assert proxy.n_requests <= 8 and proxy.n_reply_bytes < 10000


def test_the_drain_of_a_host_uses_one_connection(server):
    s = server(options={"dns.ttl": 1})
    register(s, [(f"s{n}", f"i{host}", address(host)) for n in range(20) for host in (0, 1)])
    with proxy_of(s) as proxy:
        assert "safe to stop" in s.cli("-s", proxy.address, "drain", "--host", address(0), "--wait").stdout
        assert proxy.n_connections <= 2  # Another finds the address of the server.


@pytest.mark.no_sanitizer
@pytest.mark.parametrize("command, text", [
    ("drain --wait web i8", "safe to stop"),
    ("drain --off --wait --min-healthy 0 web i9", "back in service"),
    ("set web i7 --weight 1", "override set"),
    ("silence web 1s", ""),
    ("explain web", f"{HUGE} instances of web"),
    ("ls web", f"\ni{HUGE - 1} "),
    ("--json ls web", f'"i{HUGE - 1}"'),
    ("ls", f"\ns{HUGE - 1} "),
    ("status", f"services   {HUGE + 1}:"),
    ("doctor --root {directory}", "web.service.local"),
])
def test_memory_does_not_hold_whole_replies(huge, command, text):
    process = run_in_little_memory(huge, *command.format(directory=huge.directory).split())
    out, err = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0 or (command.startswith("doctor") and process.returncode == 1), err
    assert text in out and "memory" not in err


@pytest.mark.no_sanitizer
def test_watch_remembers_little_of_each_instance(huge):
    with run_in_little_memory(huge, "watch") as process:
        try:
            assert all(process.stdout.readline() for _ in range(2 * HUGE))
        finally:
            process.kill()


def test_a_backup_makes_the_server_scan_its_descriptors_once(server):
    """The scan tells the server's user from the server's own probes. It begins by reading the size of the table."""
    s = server()
    register(s, [(f"s{n}", "only", address(n)) for n in range(50)])
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        status = f"/proc/{s.pid}/status".encode()
        assert libc.inotify_add_watch(events.fileno(), status, IN_OPEN | IN_CLOSE_NOWRITE) >= 0
        s.cli("backup", s.path("backup.json"))
        n_scans = len(events.read(65536) or b"") // (2 * INOTIFY_EVENT_BYTES)
    assert n_scans == 1


# ── lists that are read in parts ──

def test_a_long_listing_is_sorted_and_complete(server):
    s = server()
    names = [f"{'aB'[n % 2]}{n * 7 % LONG}" for n in range(LONG)]
    send_all(s, [("REGISTER", "web", address(n), 80, "ID", name, *UNPROBED, "META", "n", "é" * (n % 50), "WEIGHT",
                  n * 200 + 1) for n, name in enumerate(names)])
    with RespClient((s.registry_host, s.registry_port)) as c:
        c.call("HELLO", 3)
        listed = sorted(c.call("LIST", "web"), key=lambda instance: instance["id"].lower())
    printed = json.loads(s.cli("--json", "ls", "web").stdout)
    assert [{**row, "registered_ms": 0} for row in printed] == [{**row, "registered_ms": 0} for row in listed]


@pytest.mark.invariant
@pytest.mark.parametrize("target", [("web", "i0"), ("web", f"i{LONG - 1}"), ("--host", address(0))])
def test_a_drain_in_a_large_service_needs_another_working_instance(server, target):
    s = server(options={"dns.ttl": 1})
    register(s, [("web", f"i{n}", address(n)) for n in range(LONG)])
    kept = f"i{LONG - 1}" if f"i{LONG - 1}" in target else "i0"
    send_all(s, [("DRAIN", "web", f"i{n}") for n in range(LONG) if f"i{n}" != kept])

    with CliProcess(s, "drain", "--wait", *target) as drain:
        drain.wait_error("it is drained; to end that")
        assert s.call("PICK", "web")[2] == kept
        s.call("DRAIN", "web", f"i{LONG - 2}", "OFF")
        assert drain.end() == 0 and drain.lines()[-1] == "safe to stop"


def test_a_drain_in_a_large_service_names_a_tag_that_it_empties(server):
    s = server(options={"dns.ttl": 1})
    register(s, [("db", f"i{n}", address(n)) for n in range(LONG)])
    for n, name in enumerate(("a", "b")):
        s.call("REGISTER", "db", address(LONG + n), 80, "ID", name, *UNPROBED, "CHECK", "ttl 1h tag=primary")
        s.call("REPORT", "db", name, "PASSING")
    assert s.cli("drain", "--wait", "db", "a").stdout.endswith("\nsafe to stop\n")
    assert s.cli("drain", "--wait", "db", "b").stdout.endswith("without a working instance: primary.db\n")


@pytest.mark.invariant
@pytest.mark.parametrize("command", ["ls web", "--json ls web", "drain --wait web i0"])
def test_a_list_that_breaks_off_is_no_result(server, command):
    s = server()
    register(s, [("web", f"i{n}", address(n)) for n in range(LONG)])
    send_all(s, [("DRAIN", "web", f"i{n}") for n in range(1, LONG - 1)])
    with proxy_of(s) as proxy:
        proxy.reply_limit = 50000
        done = s.cli("-s", proxy.address, *command.split(), check=False)
    assert (done.returncode, done.stdout) == (3, "")


def test_ls_asks_the_next_server_if_a_list_breaks_off(server):
    s = server()
    register(s, [("web", f"i{n}", address(n)) for n in range(LONG)])
    with proxy_of(s) as proxy:
        proxy.reply_limit = 50000
        done = s.cli("-s", f"{proxy.address},{s.registry_host}:{s.registry_port}", "--json", "ls", "web")
        assert proxy.n_reply_bytes > proxy.reply_limit
    assert sorted(row["id"] for row in json.loads(done.stdout)) == sorted(f"i{n}" for n in range(LONG))


def test_a_kept_connection_that_breaks_is_no_error(server):
    s = server(options={"dns.ttl": 1})
    register(s, [("web", "a", address(0))])
    with proxy_of(s) as proxy, CliProcess(s, "drain", "--wait", "web", "a", registry=proxy.address) as drain:
        drain.wait_error("it is the last one in service")
        proxy.cut()
        wait_until(lambda: proxy.sockets)
        register(s, [("web", "b", address(1))])
        assert drain.end() == 0 and "rollcalld at" not in drain.stderr()


@pytest.mark.extended
def test_a_long_listing_has_the_details_of_each_owner(cluster):
    nodes = cluster(nodes=2)
    for number in (0, 1):
        send_all(nodes[number], [("REGISTER", "web", address(n), 80, "ID", f"i{n}", "TTL", "1h")
                                 for n in range(number, LONG, 2)])
    wait_until(lambda: len(nodes[0].call("LIST", "web")) == LONG)
    rows = json.loads(nodes[0].cli("--json", "ls", "web").stdout)
    assert {row["id"]: row["owner"] for row in rows} == {f"i{n}": f"n{n % 2}" for n in range(LONG)}
    assert all(row["remaining_ms"] > 0 for row in rows)
