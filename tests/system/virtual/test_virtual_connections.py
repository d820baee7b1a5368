"""Open connections through a virtual address are no worse than direct ones, and follow a failover."""

import contextlib
import socket
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import redis

import hosts
from cluster_failures import add_rule
from tools import Tool
from virtual_site import DB, WEB, WEB6, ask, open_site
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.extended


@pytest.fixture
def site(server, tmp_path):
    with open_site(server, tmp_path) as site:
        yield site


def connect(site, *args, **kw):
    """Returns a connection that lasts until the end of the test."""
    return site.cleanup.enter_context(site.connect(*args, **kw))


# ── dead and busy hosts ──

def test_a_client_that_waits_for_a_dead_host_gets_an_error_after_ten_seconds(site):
    container, = site.containers(1)
    dead, also_dead, healthy = site.backend(site.a, 8001), site.backend(site.a, 8002), site.backend(site.b, 8003)
    site.start(dead, also_dead, healthy)
    plain = {ask(c): c for c in [connect(site) for _ in range(3)]}
    dual_stack = {ask(c): c for c in [connect(site, f"::ffff:{WEB}") for _ in range(3)]}  # as in Java
    guest = connect(site, host=container)
    while ask(guest) != dead:
        guest = connect(site, host=container)
    site.hosts.cut(site.a.number)
    start = time.monotonic()
    site.call("HOST", site.a.address, "DRAIN")
    for connection in (plain[dead], plain[also_dead], dual_stack[dead], dual_stack[also_dead]):
        with pytest.raises(ConnectionAbortedError):
            connection.recv(1)
        assert time.monotonic() - start >= 10
    with pytest.raises(ConnectionResetError):
        ask(guest)
    assert ask(plain[healthy]) == ask(dual_stack[healthy]) == healthy


def test_that_includes_a_dead_host_that_is_served_for_lack_of_another(site):
    site.configure(f"[service web]\nvirtual = [{WEB6}]:80\non_empty = all\n")
    backend = site.backend(site.a, 8001, "CHECK", "tcp://", address=site.a.address6)
    site.rules.start()
    site.rules.wait_for(WEB6, backend)
    connection = connect(site, WEB6)
    site.hosts.cut(site.a.number)
    with pytest.raises(ConnectionAbortedError):
        connection.recv(1)
    assert site.rules.targets(WEB6) == {backend}


class Worker:
    """An instance on a host of its own, which accepts one connection through a virtual address of its own."""

    def __init__(self, site, n):
        self.site, self.host = site, hosts.Namespace()
        site.hosts.add(self.host)
        self.address = (self.host.address, 80)
        with self.host:
            listener = site.cleanup.enter_context(socket.create_server(self.address, backlog=0))
        site.call("REGISTER", f"job{n}", *self.address)
        site.rules.wait_for(f"198.18.1.{n}", f"{self.host.address}:80")
        self.client = connect(site, f"198.18.1.{n}")
        self.job = site.cleanup.enter_context(listener.accept()[0])

    def fill_accept_queue(self):
        connect(self.site, *self.address)
        with pytest.raises(TimeoutError):
            self.site.connect(*self.address, timeout=0.1)

    def drop(self, condition):
        with self.host:
            Tool("nft").accepts("table inet firewall { chain input { type filter hook input priority 0; "
                                f"{condition} drop; }}; }}")

    def sends(self):
        self.job.sendall(b".")
        return self.client.recv(1) == b"."


def test_a_connection_to_a_host_that_is_busy_or_pauses_is_never_cut(site):
    """The reset of the dead host shows that the others have been judged too."""
    site.configure("".join(f"[service job{n}]\nvirtual = 198.18.1.{n}:80\n" for n in range(1, 6)))
    site.rules.start()
    streaming, computing, guarded, paused, dead = workers = [Worker(site, n) for n in range(1, 6)]
    streaming.fill_accept_queue()
    streaming.drop("ct state new")
    computing.fill_accept_queue()
    computing.drop("tcp dport != 80")
    guarded.drop("ct state new tcp flags != syn")
    for worker in (streaming, guarded):  # Their new firewalls learn of the connections.
        assert worker.sends()
    for worker in (paused, dead):
        site.hosts.cut(worker.host.number)
    for worker in workers:
        site.call("HOST", worker.host.address, "DRAIN")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(dead.client.recv, 1)
        wait([waiting], 5)
        site.hosts.plug(paused.host.number)
        while not wait([waiting], 0.5).done:
            assert streaming.sends()
    assert isinstance(waiting.exception(), ConnectionAbortedError)
    site.call("REGISTER", "job1", "10.9.9.9", 80)
    site.rules.wait_for("198.18.1.1", "10.9.9.9:80")  # The loader has then finished that round.
    assert all(worker.sends() for worker in (streaming, computing, guarded, paused))


def test_a_connection_is_not_cut_if_a_firewall_rejects_new_ones(site):
    site.configure("".join(f"[service job{n}]\nvirtual = 198.18.1.{n}:80\n" for n in (1, 2)))
    site.rules.start()
    guarded, dead = workers = [Worker(site, n) for n in (1, 2)]
    add_rule(guarded.host, f"tcp dport 80 tcp sport != {guarded.job.getpeername()[1]} reject", "input")
    site.hosts.cut(dead.host.number)
    for worker in workers:
        site.call("HOST", worker.host.address, "DRAIN")
    with pytest.raises(ConnectionAbortedError):
        dead.client.recv(1)
    site.call("REGISTER", "job1", "10.9.9.9", 80)
    site.rules.wait_for("198.18.1.1", "10.9.9.9:80")  # The loader has then finished that round.
    assert guarded.sends()


# ── failovers ──

def start_redis(site, host, directory, *options):
    """Registers it with the checks of the guide."""
    directory.mkdir()
    program = directory / "redis-server"
    program.symlink_to(Tool("redis-check-rdb").program)  # Debian's package redis-server has only this link.
    with host:
        process = subprocess.Popen([program, "--dir", directory, "--protected-mode", "no", "--save", "",
                                    "--repl-diskless-sync-delay", "0", *options], stdout=subprocess.DEVNULL)
    site.cleanup.enter_context(process)
    site.cleanup.callback(process.kill)
    site.call("REGISTER", "db", host.address, 6379, "CHECK", r'tcp:// body="PING\r\nQUIT\r\n" match=+PONG',
              "CHECK", r'tcp:// body="INFO replication\r\nQUIT\r\n" match=role:master tag=primary')


@pytest.mark.third_party
def test_a_redis_client_that_keeps_its_connection_follows_a_failover(site, tmp_path):
    start_redis(site, site.a, tmp_path / "a")
    start_redis(site, site.b, tmp_path / "b", "--replicaof", site.a.address, "6379")
    site.rules.start()
    site.rules.wait_for(DB, f"{site.a.address}:6379")
    with site.client, redis.Redis(DB, 5432) as client, redis.Redis(site.a.address) as direct:
        def writes():
            with contextlib.suppress(redis.ReadOnlyError, redis.ConnectionError):
                return client.incr("n")

        wait_until(lambda: writes() and client.wait(1, 100) == 1, what="the replica is in sync")
        direct_id = direct.client_id()
        direct.execute_command("FAILOVER")
        wait_until(lambda: direct.info()["role"] == "slave")
        wait_until(writes, 30)
        assert client.info()["role"] == "master"
        assert direct.client_id() == direct_id


GAINS, DENIES = ("passing",), ("critical",)
TIMES_OUT, REFUSES = ("critical", "", "FAILURE", "timeout"), ("critical", "", "FAILURE", "refused")
DRAINS = ()


@pytest.mark.costly
@pytest.mark.parametrize("first_holders, steps, is_reset", [
    ("a", [("a", DENIES, ""), ("b", GAINS, "b")], True),
    ("a", [("b", GAINS, "ab"), ("a", DENIES, "b")], True),
    ("a", [("a", TIMES_OUT, ""), ("b", GAINS, "b"), ("a", DENIES, "b")], True),
    ("a", [("a", TIMES_OUT, ""), ("b", GAINS, "b"), ("a", GAINS, "ab"), ("a", DENIES, "b")], True),
    ("a", [("a", TIMES_OUT, ""), ("b", GAINS, "b"), ("a", GAINS, "ab"), ("b", DENIES, "a")], False),
    ("a", [("a", DENIES, ""), ("a", GAINS, "a")], False),
    ("a", [("b", GAINS, "ab"), ("a", TIMES_OUT, "b")], False),
    ("a", [("a", REFUSES, ""), ("b", GAINS, "b")], False),
    ("a", [("a", DRAINS, ""), ("b", GAINS, "b")], False),
    ("ab", [("a", DENIES, "b")], False),
], ids=["loss first", "gain first", "returns demoted", "demoted after its return", "returns and stays", "no successor",
        "timeout", "refusal", "drain", "two holders"])
def test_only_the_handover_of_a_tag_resets_a_connection(site, first_holders, steps, is_reset):
    """Each step has an instance, what it does, and the targets afterwards."""
    ports = {"a": 8001, "b": 8002}
    names = {id: site.backend(site.a, port, "CHECK", "ttl 10m tag=primary", service="db") for id, port in ports.items()}
    for id in first_holders:
        site.call("REPORT", "db", ports[id], *GAINS)
    site.rules.start()
    site.rules.wait_for(DB, *(names[id] for id in first_holders))
    connection = {ask(c): c for c in [connect(site, DB, 5432) for _ in range(2)]}[names["a"]]
    for id, report, targets in steps:
        site.call("REPORT" if report else "DRAIN", "db", ports[id], *report)
        site.rules.wait_for(DB, *(names[id] for id in targets))
    if is_reset:
        with pytest.raises(ConnectionAbortedError):
            connection.recv(1)
    else:
        site.rules.wait_for(WEB, site.backend(site.b, 8003))  # The loader has then finished the last step.
        assert ask(connection) == names["a"]


def test_a_handover_also_resets_a_connection_to_a_port_that_another_table_publishes(site):
    container, = site.containers(1)
    inner = site.listen(container, container.address, 80)
    site.rules.nft("table ip engine { chain output { type nat hook output priority -100; "
                   f"fib daddr type local tcp dport 8001 dnat to {inner}; }}; }}")
    site.call("REGISTER", "db", site.client.address, 8001, "ID", 8001, "CHECK", "ttl 10m tag=primary")
    site.backend(site.a, 8002, "CHECK", "ttl 10m tag=primary", service="db")
    site.call("REPORT", "db", 8001, *GAINS)
    site.rules.start()
    site.rules.wait_for(DB, f"{site.client.address}:8001")
    connection = connect(site, DB, 5432)
    assert ask(connection) == inner
    site.call("REPORT", "db", 8001, *DENIES)
    site.call("REPORT", "db", 8002, *GAINS)
    with pytest.raises(ConnectionAbortedError):
        connection.recv(1)


# ── source addresses ──

def accept_on(site, host, port=8001):
    """Makes a listener the only target of WEB."""
    with host:
        listener = site.cleanup.enter_context(socket.create_server((host.address, port)))
    site.call("REGISTER", "web", host.address, port)
    site.start(f"{host.address}:{port}")
    return listener


def open_pair(site, listener, host, source=""):
    """Returns both ends of a new connection through WEB."""
    with host:
        near = site.cleanup.enter_context(socket.create_connection((WEB, 80), TIMEOUT_S, (source, 0)))
    far = site.cleanup.enter_context(listener.accept()[0])
    far.settimeout(TIMEOUT_S)
    return near, far


def works(near, far):
    for sender, receiver in ((near, far), (far, near)):
        sender.sendall(b".")
        if receiver.recv(1) != b".":
            return False
    return True


def flap(host, link):
    for state in ("down", "up"):
        host.run("ip", "link", "set", link, state)


def test_the_instance_sees_the_source_of_a_direct_connection_which_outlasts_a_flap(site):
    container, = site.containers(1)
    site.client.run("ip", "address", "add", "10.77.0.99/24", "dev", "eth0")
    site.client.run("ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    site.a.run("ip", "route", "add", "192.0.2.1", "via", site.client.address)
    listener = accept_on(site, site.a)
    pairs = [open_pair(site, listener, site.client, source) for source in ("", "10.77.0.99", "192.0.2.1")]
    pairs.append(open_pair(site, listener, container))
    assert [far.getpeername()[0] for _, far in pairs] == [site.client.address, "10.77.0.99", "192.0.2.1",
                                                          container.address]
    flap(site.client, "eth0")
    site.client.run("ip", "route", "add", "default", "via", site.router.address)
    assert all(works(*pair) for pair in pairs)


def test_an_instance_behind_a_second_interface_needs_no_route_to_the_first(site):
    """As with a VPN, the route to the instance appears after the interface."""
    remote = site.attach("192.168.5.2", "eth1")
    site.client.run("ip", "address", "add", "192.168.5.1/32", "dev", "eth1")
    listener = accept_on(site, remote)
    site.client.run("ip", "route", "add", "192.168.5.0/24", "dev", "eth1")
    wait_until(lambda: ": 192.168.5.1" in site.rules.run("nft", "list", "ruleset"), what="the rules know the route")
    near, far = open_pair(site, listener, site.client)
    assert far.getpeername()[0] == "192.168.5.1"
    flap(site.client, "eth1")
    site.client.run("ip", "route", "add", "192.168.5.0/24", "dev", "eth1")
    assert works(near, far)


def test_a_connection_between_neighbours_outlasts_a_flap_of_their_bridge(site):
    client, instance = site.containers(2)
    near, far = open_pair(site, accept_on(site, instance), client)
    flap(site.client, "br0")
    assert works(near, far)


# ── stray segments ──

TCP_REPAIR, TCP_REPAIR_QUEUE, TCP_QUEUE_SEQ = 19, 20, 21


def sequence_numbers(connection):
    """Returns the next ones to receive and to send."""
    numbers = []
    connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    for queue in (1, 2):
        connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR_QUEUE, queue)
        numbers.append(connection.getsockopt(socket.IPPROTO_TCP, TCP_QUEUE_SEQ) % 2**32)
    connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, -1)  # leaves the mode without sending anything
    return numbers


def send_beyond_the_window(host, connection):
    (source, source_port), (destination, port) = connection.getsockname(), connection.getpeername()
    ack, seq = sequence_numbers(connection)
    header = struct.pack("!HHIIBBHHH", source_port, port, (seq + 2**30) % 2**32, ack, 5 << 4, 0x10, 512, 0, 0)
    segment = bytearray(header + b"??")
    covered = socket.inet_aton(source) + socket.inet_aton(destination) + struct.pack("!HH", 6, len(segment)) + segment
    struct.pack_into("!H", segment, 16, -int.from_bytes(covered, "big") % 0xffff)
    with host, socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP) as raw:
        with contextlib.suppress(PermissionError):  # The host's own rules have dropped it.
            raw.sendto(segment, (destination, 0))


def abort(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@pytest.mark.parametrize("sender", ["instance", "client"])
def test_a_segment_beyond_the_window_is_ignored_but_a_real_reset_arrives(site, sender):
    listener = accept_on(site, site.a)
    for host in (site.client, *site.containers(1)):
        near, far = open_pair(site, listener, host)
        assert works(near, far)
        send_beyond_the_window(*((site.a, far) if sender == "instance" else (host, near)))
        assert works(near, far)
        abort(near)
        with pytest.raises(ConnectionResetError):
            far.recv(1)


def test_the_resets_of_direct_connections_arrive_although_conntrack_does_not_know_them(site):
    listener = accept_on(site, site.a)
    assert works(*open_pair(site, listener, site.client))
    near = connect(site, *listener.getsockname())
    far = site.cleanup.enter_context(listener.accept()[0])
    far.settimeout(TIMEOUT_S)
    site.rules.run("conntrack", "--flush")
    abort(near)
    with pytest.raises(ConnectionResetError):
        far.recv(1)

    # A host that has forgotten a connection answers like one that receives a stray segment.
    with site.client:
        local = site.cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
    near = connect(site, *local.getsockname())
    with local.accept()[0] as far:
        far.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)  # It then closes without sending anything.
    site.client.sysctl("net.netfilter.nf_conntrack_tcp_loose=0")
    site.rules.run("conntrack", "--flush")
    with pytest.raises(ConnectionResetError):
        ask(near)
