"""The examples of docs/programs.md, in Go and Python, with a development server and with a cluster that fails."""

import os
import re
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

import pytest

import tools
from fake_systemd_host import create_servers
from guide import steps
from local_resolver import generate
from source_tree import source_path
from waiting import lasts, wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.xdist_group("programs"), pytest.mark.seconds(900)]
GO = "/usr/share/gocode"
LEASE_S = 30
AS_PROGRAM = ("setpriv --reuid users --regid users --clear-groups "
              "env ROLLCALL_TOKEN_FILE=/etc/user_service.token http_proxy=http://127.0.0.1:9")


@pytest.fixture(scope="module")
def examples(tmp_path_factory):
    """A directory with user_service and caller, and the same with the suffix .py."""
    if shutil.which("go") is None or not os.path.isdir(f"{GO}/src/github.com/gomodule/redigo"):
        pytest.skip("apt-get install golang-go golang-github-gomodule-redigo-dev golang-google-grpc-dev")
    directory = tmp_path_factory.mktemp("examples")
    env = {**os.environ, "GO111MODULE": "off", "GOPATH": GO, "GOGC": "800",
           "GOCACHE": os.environ.get("GOCACHE", str(tmp_path_factory.mktemp("cache")))}
    for name in "user_service", "caller":
        subprocess.run(["go", "build", "-ldflags=-w", "-o", directory / name, f"{name}.go", "rollcall.go"],
                       cwd=source_path("contrib/clients/go"), env=env, check=True)
    for path in Path(source_path("contrib/clients/python")).glob("*.py"):
        shutil.copy(path, directory)
    return directory


class Program:
    """An example on a FakeSystemdHost."""

    def __init__(self, host, name, port="", prefix=AS_PROGRAM):
        self.host, self.name, self.port = host, name, port
        self.target = f"{host.address}:{port}"
        self.command = f"{prefix} /run/examples/{name} {port}"
        self.file = f"/run/units/rollcall-{name}{port}"  # The host prints such logs after a failure.
        self.start()

    def start(self):
        self.host.run(f"""rm -f {self.file}.status
            setsid bash -c '{self.command} & echo $! >{self.file}.pid; wait $!; echo $? >{self.file}.status' \\
                </dev/null &>>{self.file}.log &
            until [ -s {self.file}.pid ]; do sleep 0.01; done""")

    def signal(self, name):
        self.host.run(f"kill -{name} $(cat {self.file}.pid); rm {self.file}.pid")

    def wait(self):
        status = self.host.path(f"{self.file}.status")
        return int(wait_until(lambda: status.exists() and status.read_text()))

    def lines(self):
        return self.host.path(f"{self.file}.log").read_text().splitlines()

    def instances(self):
        lists = [line.split()[1:] for line in self.lines() if line.startswith("instances:")]
        return lists[-1] if lists else []

    def servers(self):
        pid = self.host.path(f"{self.file}.pid").read_text().strip()
        connections = self.host.run("ss -Htnp state established dport = :5380").stdout
        return set(re.findall(rf"(\S+):5380 .*pid={pid},", connections))


def install(examples, host):
    shutil.copytree(examples, host.path("/run/examples"))
    host.run("chmod -R a+rX /run/examples")


def wait_for_lists(callers, targets, **kw):
    wait_until(lambda: all(caller.instances() == sorted(targets) for caller in callers), what=f"{targets}", **kw)


def wait_for_calls(callers, instances):
    """Waits until each caller gets a new response from each instance."""
    for caller, seen in [(caller, len(caller.lines())) for caller in callers]:
        responses = {f"user 42 from {each.host.name}:{each.port}" for each in instances}
        wait_until(lambda: responses <= set(caller.lines()[seen:]), what=f"{caller.name} gets {responses}")


def failures_since_first_response(caller):
    lines = caller.lines()
    first = next(k for k, line in enumerate(lines) if line.startswith("user 42"))
    return [line for line in lines[first:] if line.startswith("failed")]


def test_the_examples_work_with_a_development_server(boot, examples):
    [laptop] = boot("laptop")
    install(examples, laptop)
    user = "setpriv --reuid nobody --regid nogroup --clear-groups"
    go, python = Program(laptop, "user_service", 50051, user), Program(laptop, "user_service.py", 50052, user)
    callers = [Program(laptop, name, prefix=user) for name in ("caller", "caller.py")]
    # They must wait for a server that starts later.
    laptop.run(f"install $(command -v rollcalld) /run/rollcalld; {user} /run/rollcalld --dev --background &>/run/log")
    wait_for_lists(callers, ["127.0.0.1:50051", "127.0.0.1:50052"])
    wait_for_calls(callers, [go, python])

    # A process that is killed during its drain does not keep its successor out of DNS.
    for instance, other in (go, python), (python, go):
        pid = laptop.path(f"{instance.file}.pid").read_text()
        instance.signal("TERM")
        wait_for_lists(callers, [f"127.0.0.1:{other.port}"])
        laptop.run(f"kill -KILL {pid}")
        assert instance.wait() == 128 + signal.SIGKILL
        instance.start()
        wait_for_lists(callers, ["127.0.0.1:50051", "127.0.0.1:50052"])
        wait_for_calls(callers, [go, python])
    assert [failures_since_first_response(caller) for caller in callers] == [[], []]

    # Without a server, they still end.
    laptop.run("pkill -x rollcalld")  # The host has its own processes.
    for instance in go, python:
        instance.signal("TERM")
    assert (go.wait(), python.wait()) == (0, 0)


@pytest.mark.interop
def test_consuls_client_needs_no_address(boot):
    a, app = boot("a", "app")
    create_servers(a)
    prepare_host(app, [a])
    settings = "\n".join(text for text, _ in steps("docs/programs.md") if text.startswith("export CONSUL"))
    app.run(f"{settings}\n{tools.find('consul')} services register -name user_service -port 50051")
    wait_until(lambda: app.resolve(a, "user_service") == [app.address])


def start_resolver(host, servers):
    """Does what `join --resolver` does under systemd."""
    _, resolv_conf, config = generate([s.address for s in servers], "127.0.0.99")
    host.path("/etc/resolv.conf").write_text(resolv_conf)
    host.path("/run/resolver.conf").write_text(config)
    host.run("install -d /var/lib/rollcall-resolver; "
             "rollcalld -c /run/resolver.conf -o dns.listen=127.0.0.80:53 --background &>/run/resolver.log")


def prepare_host(host, servers):
    host.join(servers[0], f"invite --host {host.name} --write web")
    host.run(f"[ -e /etc/rollcall/cluster ] || ln -s {host.state} /etc/rollcall")  # as with the packages' prefix
    start_resolver(host, servers)
    give_token(servers[0], host)


def give_token(server, host):
    """Runs the guide's commands, each on its host."""
    blocks = [text for text, _ in steps("docs/programs.md")]
    create = next(text for text in blocks if text.startswith("sudo rollcall token create"))
    if not server.path("/run/user_service.token").exists():
        server.run(f"cd /run; {create.removeprefix('sudo ')}")
    token = server.path("/run/user_service.token").read_text()
    assert token.endswith("\n")
    host.run("useradd --system --no-log-init --gid users users")
    for text in blocks:
        if text.startswith("ssh app1 sudo "):
            host.run(text.removeprefix("ssh app1 sudo ").partition("<")[0], token)
    assert host.path("/etc/user_service.token").read_text() == token


def kill(server):
    """The host loses power, so it closes no connection and refuses none."""
    server.network.run("tc", "qdisc", "add", "dev", "eth0", "root", "pfifo", "limit", "0")
    server.run("cd /run/units; kill -KILL $(cat rollcalld.pid etcd.pid rollcall-agent.pid)")


def recover(*servers):
    for server in servers:
        server.network.run("tc", "qdisc", "del", "dev", "eth0", "root")
        server.run("systemctl start etcd; systemctl --no-block start rollcalld")
    for server in servers:
        wait_until(lambda: '"fresh":1' in server.attempt(f"rollcall -s {server.address} status cluster --json").stdout)


class Observer(threading.Thread):
    """Records each response of the servers that lacks one of the `expected` ports."""

    def __init__(self, host, servers, expected):
        super().__init__(daemon=True)
        self.host, self.servers, self.expected = host, servers, set(expected)
        self.wrong, self.n_responses, self.stop = [], 0, threading.Event()
        self.start()

    def run(self):
        while not self.stop.wait(0.3) and self.host.process.poll() is None:
            for server in self.servers:
                before = set(self.expected)
                records = self.host.attempt(f"dig +short @{server.address} SRV user_service.service.local").stdout
                self.n_responses += 1
                if (before & self.expected) - set(map(int, re.findall(r"^\d+ \d+ (\d+) ", records, re.M))):
                    self.wrong.append(records)


@pytest.fixture
def site(boot, examples):
    """Three servers, and an instance and a caller in each language, which are all connected to the first server."""
    *servers, app1, app2 = a, *_ = boot("a", "b", "c", "app1", "app2")
    create_servers(*servers)
    for host in app1, app2:
        prepare_host(host, servers)
        install(examples, host)
        host.run(f"cp /etc/hosts /run/hosts; echo {a.address} ns.service.local >>/etc/hosts")  # All begin at a.
    instances = [Program(app1, "user_service", 50051), Program(app2, "user_service.py", 50052)]
    callers = [Program(app2, "caller"), Program(app1, "caller.py")]
    wait_for_lists(callers, [each.target for each in instances])
    wait_for_calls(callers, instances)
    assert [program.servers() for program in instances + callers] == 4 * [{a.address}]
    for host in app1, app2:
        host.run("cp /run/hosts /etc/hosts")
    return servers, instances, callers


@pytest.mark.costly
def test_callers_leave_a_server_that_is_cut_off(site):
    (a, b, c), instances, callers = site
    for other in b, c:
        a.run(f"ip route add blackhole {other.address}")
    newcomer = Program(instances[0].host, "user_service", 50053)
    wait_for_lists(callers, [each.target for each in (*instances, newcomer)])
    assert [failures_since_first_response(caller) for caller in callers] == [[], []]


def test_the_examples_outlast_dead_servers(site):
    servers, instances, callers = site
    (a, b, c), (app1, app2) = servers, [each.host for each in instances]
    observer = Observer(app1, [b, c], [each.port for each in instances])
    kill(a)
    killed_at = time.monotonic()
    for program in instances + callers:
        wait_until(lambda: program.servers() and a.address not in program.servers(), what=f"{program.name} moves")
    assert lasts(lambda: not observer.wrong, killed_at + LEASE_S + 5 - time.monotonic())

    for instance in instances:  # A rolling restart, while that server is still dead.
        observer.expected.remove(instance.port)
        instance.signal("TERM")
        assert instance.wait() == 0
        assert instance.target not in b.run(f"rollcall -s {b.address} ls user_service").stdout
        instance.start()
        wait_for_lists(callers, [each.target for each in instances])
        wait_for_calls(callers, instances)
    observer.stop.set()
    observer.join()
    assert not observer.wrong and observer.n_responses > 20

    recover(a)
    wait_for_lists(callers, [each.target for each in instances], deadline=10)

    for server in servers:
        kill(server)
    newcomers = [Program(app1, "user_service.py", 50053), Program(app2, "user_service", 50054)]
    assert lasts(lambda: all(len(caller.instances()) == 2 for caller in callers), 40)
    wait_for_calls(callers, instances)
    recover(*servers)
    wait_for_lists(callers, [each.target for each in instances + newcomers], deadline=10)
    wait_for_calls(callers, instances + newcomers)
    assert [failures_since_first_response(caller) for caller in callers] == [[], []]

    newcomers[0].signal("KILL")
    wait_for_lists(callers, [each.target for each in instances + newcomers[1:]], deadline=10)
