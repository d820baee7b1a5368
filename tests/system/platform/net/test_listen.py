"""Listening sockets: address families, multiple addresses, port conflicts, Unix sockets and privileges."""

import os
import pwd
import socket
import stat
import subprocess
import tempfile

import pytest

from dns_client import DnsClient, split_address
from ports import free_port
from processes import map_threads
from waiting import TIMEOUT_S, wait_until


def query_all_workers(address, name, times=16):
    """Queries over TCP, and over UDP from enough source ports to reach every worker."""
    client = DnsClient(address)
    for _ in range(times):
        assert client.query_records(name) == ["10.0.0.1"]
        assert client.query_records(name, tcp=True) == ["10.0.0.1"]


def run_rollcalld(*args):
    return subprocess.run([os.environ["ROLLCALLD"], *args, "-o", "http.listen="], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=TIMEOUT_S)


@pytest.mark.ipv6
def test_both_families_both_transports_two_workers(server):
    s = server(dns="127.0.0.1:0,[::1]:0", options={"server.workers": 2})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for address in s.ready["dns"]:
        query_all_workers(address, "web.service.local")


def test_responses_set_the_dont_fragment_bit(server):
    s = server(dns="127.0.0.1:0")
    client, port = DnsClient(s.ready["dns"][0]), split_address(s.ready["dns"][0])[1]
    try:
        wire = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
    except PermissionError:
        pytest.skip("packet capture requires root")

    def fragment_bits():
        client.query_records("web.service.local")
        while True:
            try:
                packet = wire.recv(4096, socket.MSG_DONTWAIT)
            except BlockingIOError:
                return None  # the capture dropped the packet among other traffic
            if packet[9] == socket.IPPROTO_UDP and int.from_bytes(packet[20:22], "big") == port:
                return packet[6:8]

    with wire:
        wire.bind(("lo", 0x0800))
        assert wait_until(fragment_bits) == b"\x40\x00"


def threads(pid):
    """Returns the CPU affinity of each thread, by thread ID."""
    return map_threads(pid, os.sched_getaffinity)


def worker_cpus(info):
    """Only recent versions of python3-redis split a comma-separated value."""
    cpus = info["worker_cpus"]
    return cpus if isinstance(cpus, list) else [int(cpu) for cpu in str(cpus).split(",")]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="pinning needs two processors")
def test_workers_are_pinned_and_others_are_not(server):
    usable = sorted(os.sched_getaffinity(0))
    for chosen in (usable[-1:], usable[1::-1]):
        s = server(options={"server.workers": 0, "server.cpu_affinity": ",".join(map(str, chosen))})
        affinity = list(threads(s.pid).values())
        assert sorted(min(p) for p in affinity if len(p) == 1) == sorted(chosen)
        assert os.sched_getaffinity(s.pid) == set(usable)
        info = s.call("INFO", "server")
        assert (info["workers"], worker_cpus(info)) == (len(chosen), chosen)
        s.call("REGISTER", "web", "10.0.0.1", 80)
        query_all_workers(s.ready["dns"][0], "web.service.local")


def test_more_workers_than_processors_share_them(server):
    cpu = min(os.sched_getaffinity(0))
    s = server(options={"server.workers": 3, "server.cpu_affinity": cpu})
    assert worker_cpus(s.call("INFO", "server")) == [cpu] * 3
    assert sum(affinity == {cpu} for affinity in threads(s.pid).values()) >= 3


def test_threads_are_not_pinned_by_default(server):
    s = server(options={"server.workers": 2})
    assert all(affinity == os.sched_getaffinity(0) for affinity in threads(s.pid).values())
    assert s.call("INFO", "server")["worker_cpus"] == ""


def test_unavailable_cpu_is_rejected(server):
    missing = max(os.sched_getaffinity(0)) + 1
    for args in (["-t"], []):
        result = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "-o", f"server.cpu_affinity={missing}", *args)
        assert result.returncode != 0
        assert f"CPU {missing}" in result.stderr + result.stdout


def test_thirty_addresses(server):
    addresses = [f"127.0.0.{i}:0" for i in range(1, 31)]
    s = server(dns=",".join(addresses), options={"server.workers": 2})
    assert [split_address(a)[0] for a in s.ready["dns"]] == [split_address(a)[0] for a in addresses]
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for address in s.ready["dns"]:
        query_all_workers(address, "web.service.local", times=2)


@pytest.mark.parametrize("wildcard, queried, family", [
    ("0.0.0.0", "127.0.0.77", socket.AF_INET), pytest.param("[::]", "::1", socket.AF_INET6, marks=pytest.mark.ipv6)])
def test_wildcard_responds_from_the_queried_address(server, wildcard, queried, family):
    s = server(dns=f"{wildcard}:0")
    s.call("REGISTER", "web", "10.0.0.1", 80)
    port = split_address(s.ready["dns"][0])[1]
    client = DnsClient(f"[{queried}]:{port}" if family == socket.AF_INET6 else f"{queried}:{port}")
    assert client.query_records("web.service.local") == ["10.0.0.1"]  # the connected socket drops other sources


def test_ns_addresses_are_deduplicated(server):
    s = server(dns="127.0.0.1:0,127.0.0.2:0,127.0.0.1:0")
    assert sorted(s.dns.dig("ns.service.local", "A", "+short").split()) == ["127.0.0.1", "127.0.0.2"]


def test_wildcard_stands_for_one_address(server):
    s = server(dns="0.0.0.0:0", options={"registry.services_address": "192.0.2.7"})
    client = DnsClient(s.ready["dns"][0].replace("0.0.0.0", "127.0.0.1"))
    assert client.query_records("ns.service.local") == ["192.0.2.7"]


@pytest.mark.ipv6
def test_ipv6_wildcard_does_not_bind_ipv4(server):
    port = free_port()  # The kernel may give the same ephemeral port to another program for IPv4.
    server(dns=f"[::]:{port}")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port), 1)


@pytest.mark.parametrize("option", ["dns.listen", "registry.listen"])
def test_second_server_on_the_port_is_refused(server, option):
    s = server(options={"server.workers": 2})
    taken = s.ready["dns" if option == "dns.listen" else "registry"][0]
    other = {"dns.listen": "127.0.0.1:0", "registry.listen": "127.0.0.1:0", option: taken}
    done = run_rollcalld("--dev", *[f"-o{key}={value}" for key, value in other.items()])
    assert done.returncode == 1
    assert f"cannot listen on {taken}/" in done.stderr and "Address already in use" in done.stderr
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.query_records("web.service.local") == ["10.0.0.1"]


@pytest.mark.ipv6
def test_link_local_address_fails(server):
    done = run_rollcalld("--dev", "--dns", "[fe80::1]:0", "--registry", "127.0.0.1:0")
    assert done.returncode == 1
    assert "cannot listen on [fe80::1]:0/udp" in done.stderr and "listen on [::]" in done.stderr


def test_only_a_stale_unix_socket_is_replaced(server):
    s = server()
    assert s.redis_unix().ping()
    done = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "--registry", f"unix:{s.unix_path}")
    assert done.returncode == 1 and f"cannot listen on unix:{s.unix_path}: Address already in use" in done.stderr
    assert s.redis_unix().ping()
    s.kill()
    assert os.path.exists(s.unix_path)
    s.process = None
    s.expected_status = 0
    s.start()
    assert s.redis_unix().ping()
    s.stop()
    assert not os.path.exists(s.unix_path)


def test_socket_directory_is_created_and_removed(server, tmp_path):
    directory = tmp_path / "run"
    old = os.umask(0o077)
    try:
        s = server(registry=f"127.0.0.1:0,unix:{directory}/a.sock,unix:{directory}/b.sock")
    finally:
        os.umask(old)
    assert stat.S_IMODE(directory.stat().st_mode) == 0o755
    assert sorted(os.listdir(directory)) == ["a.sock", "b.sock"]
    assert stat.S_IMODE((directory / "a.sock").stat().st_mode) == 0o666
    s.stop()
    assert not directory.exists()


def test_existing_socket_directory_is_kept(server, tmp_path):
    server(registry=f"127.0.0.1:0,unix:{tmp_path}/a.sock").stop()
    assert os.listdir(tmp_path) == []


def test_parent_directories_are_not_created(tmp_path):
    done = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "--registry", f"unix:{tmp_path}/a/b/c.sock")
    assert done.returncode == 1 and "its directory does not exist and could not be created" in done.stderr
    assert os.listdir(tmp_path) == []


def test_failed_start_removes_the_socket_directory(server, tmp_path):
    taken = server().ready["registry"][0]
    done = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "--registry", f"unix:{tmp_path}/a/b.sock,{taken}")
    assert done.returncode == 1 and os.listdir(tmp_path) == []


@pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")
def test_socket_directory_is_owned_by_the_server_user(server):
    with tempfile.TemporaryDirectory(prefix="rollcall-run-") as above:
        os.chmod(above, 0o755)  # like /run: world-readable, writable only by root
        s = server(registry=f"127.0.0.1:0,unix:{above}/run/a.sock", options={"server.user": "nobody"})
        assert os.stat(f"{above}/run").st_uid == pwd.getpwnam("nobody").pw_uid
        s.stop()
        assert os.listdir(f"{above}/run") == []  # the unprivileged user cannot remove the directory itself


def test_file_is_never_replaced_by_a_unix_socket(server, tmp_path):
    path = tmp_path / "precious"
    path.write_text("mine")
    done = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "--registry", f"unix:{path}")
    assert done.returncode == 1
    assert path.read_text() == "mine"


def status_of(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as f:
        return dict(line.rstrip("\n").split(":\t", 1) for line in f if ":\t" in line)


@pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")
def test_root_is_dropped_permanently(server):
    s = server(options={"server.user": "nobody"})
    status = status_of(s.pid)
    assert "0" not in status["Uid"].split() and "0" not in status["Gid"].split() and "0" not in status["Groups"].split()
    assert int(status["CapEff"], 16) == 0 and int(status["CapPrm"], 16) == 0
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.query_records("web.service.local") == ["10.0.0.1"]


@pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")
def test_privileged_port_error_names_the_capability(server):
    with open("/proc/sys/net/ipv4/ip_unprivileged_port_start", encoding="ascii") as f:
        if int(f.read()) <= 53:
            pytest.skip("port 53 is not privileged here")
    done = subprocess.run(["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--inh-caps=-all",
                           os.environ["ROLLCALLD"], "--dev", "--dns", "127.0.0.1:53", "--registry", "127.0.0.1:0",
                           "-o", "http.listen="],
                          capture_output=True, text=True, timeout=TIMEOUT_S, cwd="/")
    if done.returncode == 126:
        pytest.skip("other users cannot access the build directory")
    assert done.returncode == 1
    assert "cannot listen on 127.0.0.1:53/udp: Permission denied; ports below 1024 need" in done.stderr
    assert "CAP_NET_BIND_SERVICE" in done.stderr


def test_unknown_user_is_rejected(server):
    done = run_rollcalld("--dev", "--dns", "127.0.0.1:0", "--registry", "127.0.0.1:0", "-o", "server.user=no-such-user")
    assert done.returncode == 1
    assert 'unknown user \\"no-such-user\\"' in done.stderr or 'unknown user "no-such-user"' in done.stderr
