"""Input past a limit gets a refusal that names the limit, and input within it works. All programs have a cap on their
memory, and the fixtures one on their time."""

import json
import os
import signal
import subprocess

import pytest

import hosts
from dns_client import split_address
from http_client import http_request
from local_user import as_user
from resp_client import Error, RespClient
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.no_sanitizer  # A sanitizer reserves terabytes, and has an allocator of its own.
needs_root = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))


def cap(mb=400, kind="data"):
    return ["prlimit", f"--{kind}={mb * 10**6}"]


@pytest.fixture
def capped(server):
    def start(through=cap(), options=None, **more):
        return server(through=through, options={"server.workers": 1, "server.log_level": "warn", **(options or {})},
                      **more)
    return start


@pytest.fixture
def files(tmp_path):
    (tmp_path / "services.d").mkdir()
    return tmp_path / "services.d"


def is_served(s, service):
    return s.query_records(s.name(service), tcp=True) != []


def counts(s):
    info = s.call("INFO", "services")
    return info["service_file_instances"], info["service_files_in_error"]


# ── the number of service files ──

def write_services(files, n):
    for i in range(n):
        service = {"name": f"s{i}", "address": "192.0.2.1"}
        (files / f"s{i:05}.json").write_text(json.dumps({"service": service}))


def test_server_loads_5000_files_and_their_separate_checks(capped, files):
    write_services(files, 5000)
    (files / "check.json").write_text(json.dumps({"check": {"id": "c", "service_id": "s7", "ttl": "1h"}}))
    s = capped(options={"registry.services_dir": files})
    assert counts(s) == (5000, 0)
    assert is_served(s, "s0") and is_served(s, "s4999") and not is_served(s, "s7")


def test_agent_registers_5000_files(capped, start_agent, files):
    write_services(files, 5000)
    s = capped()
    start_agent(s, through=cap())
    wait_until(lambda: all(is_served(s, f"s{i}") for i in (0, 2500, 4999)))


@pytest.mark.costly
def test_only_the_files_past_the_limit_are_refused(capped, files):
    write_services(files, 2)
    for i in range(65534):
        (files / f"empty{i}.json").write_text("{}")
    (files / "z.json").write_text(json.dumps({"services": {"z": ["192.0.2.1:0"]}}))
    s = capped(options={"registry.services_dir": files})
    assert counts(s) == (2, 1)
    assert "z.json: only the first 65536 service files are read" in s.log() and "remain" not in s.log()

    (files / "a.json").write_text("{}")
    s.wait_log("s00001.json: only the first 65536")
    assert is_served(s, "s1")


# ── the size of a service file ──

FILE_MAX = 4 * 2**20
TOO_LARGE = "a.json: the file is larger than 4 MiB; split it"


def endpoints(n, prefix="s"):
    return {"services": {f"{prefix}{k}": [f"192.0.2.1:{port}" for port in range(1000, 1100)] for k in range(n // 100)}}


def definitions(n):
    return {"services": [{"name": f"service-{i // 100}", "id": f"instance-{i}", "address": "192.0.2.1", "port": 8080,
                          "tags": ["blue"]} for i in range(n)]}


def put(path, document, size=0):
    """Pads the file to `size` bytes."""
    text = json.dumps(document, separators=(",", ":"))
    assert size == 0 or len(text) <= size
    path.with_suffix(".new").write_text(text.ljust(size))
    path.with_suffix(".new").rename(path)


@pytest.mark.parametrize("document, n", [
    pytest.param(definitions, 43000, id="definitions"),
    pytest.param(endpoints, 244000, id="endpoints", marks=pytest.mark.costly)])
def test_file_at_the_limit_is_served(capped, files, document, n):
    put(files / "a.json", document(n), FILE_MAX)
    s = capped(options={"registry.services_dir": files})
    assert counts(s) == (n, 0)


@pytest.mark.parametrize("size", [FILE_MAX + 1, 2**40], ids=["one_byte", "terabyte"])
def test_file_above_the_limit_is_refused_at_startup(capped, files, size):
    put(files / "a.json", endpoints(100), FILE_MAX + 1)
    os.truncate(files / "a.json", size)
    put(files / "web.json", endpoints(100, "web"))
    s = capped(options={"registry.services_dir": files})
    assert TOO_LARGE in s.log()
    assert counts(s) == (100, 1) and is_served(s, "web0")
    done = subprocess.run([*s.command, "-t"], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1 and TOO_LARGE in done.stderr


@pytest.mark.parametrize("reader", ["server", "agent"])
def test_file_that_outgrows_the_limit_keeps_its_contents(capped, start_agent, files, reader):
    put(files / "a.json", {"service": {"name": "web", "address": "192.0.2.1"}}, FILE_MAX)
    s = capped(options={"registry.services_dir": files} if reader == "server" else {})
    program = s if reader == "server" else start_agent(s, through=cap())
    wait_until(lambda: is_served(s, "web"))
    put(files / "a.json", {"service": {"name": "db", "address": "192.0.2.1"}}, FILE_MAX + 1)
    program.wait_log(TOO_LARGE)
    assert is_served(s, "web") and not is_served(s, "db")


# ── endless files ──

def pipe_to_client(s, source, *args, through=cap()):
    """Runs the client with the output of a shell command as its standard input."""
    with subprocess.Popen(["sh", "-c", source], stdout=subprocess.PIPE) as writer:
        return subprocess.run([*through, s.client, "-s", f"unix:{s.unix_path}", *args], stdin=writer.stdout,
                              capture_output=True, text=True, timeout=TIMEOUT_S)


@pytest.mark.parametrize("command", ["restore", "import", "config diff", "config apply"])
@pytest.mark.parametrize("source, path", [("true", "/dev/zero"), ("yes | tr -d '\\n'", "-"),
                                          ("""echo '{"backup": {'; yes '  {},'""", "-")],
                         ids=["device", "line", "backup"])
def test_endless_file_is_refused(capped, command, source, path):
    done = pipe_to_client(capped(), source, *command.split(), path, through=cap(150, "as"))
    assert done.returncode != 0 and "the file is larger than" in done.stderr and " MiB" in done.stderr


def test_settings_of_16_mib_are_read(capped, tmp_path):
    s = capped()
    path = tmp_path / "shared.conf"
    path.write_text("[dns]\nttl = 7s\n#".ljust(16 * 2**20, "-"))
    assert pipe_to_client(s, "true", "config", "apply", path).returncode == 0
    assert "ttl = 7s" in s.cli("config", "show").stdout


@pytest.mark.costly
@pytest.mark.parametrize("is_piped", [False, True], ids=["file", "pipe"])
def test_backup_may_exceed_the_limit_of_other_files(capped, tmp_path, is_piped):
    old, new = capped(), capped()
    for port in range(1, 301):
        old.call("REGISTER", "web", "192.0.2.1", port)
    path = tmp_path / "backup.json"
    with path.open("w") as padded:
        for line in old.cli("backup", "-").stdout.splitlines(keepends=True):
            padded.write(line.replace("{", "{" + " " * 900000, 1) if line.startswith("  {") else line)
    assert path.stat().st_size > 256 * 2**20
    source, name = (f"cat {path}", "-") if is_piped else ("true", path)
    done = pipe_to_client(new, source, "restore", name, through=cap(700 if is_piped else 400))
    path.unlink()
    assert done.returncode == 0, done.stderr
    assert len(new.call("LIST", "web")) == 300


# ── local users ──

LARGE = [word for k in range(15) for word in ("META", f"k{k}", "v" * 4000)]  # 60 kB


def register_until_refused(s, uid, first=1):
    """Returns the number of instances that were accepted, and the refusal or None."""
    with as_user(uid), RespClient(s.unix_path) as client:
        for n in range(2000):
            reply = client.call("REGISTER", "web", "192.0.2.1", first + n, *LARGE, "AUTHOR", "admin")
            if isinstance(reply, Error):
                return n, str(reply)
    return n + 1, None


@pytest.fixture
def open_to(capped):
    def start(rights, **options):
        s = capped(dev=False, options={"access.local": rights, **options})
        os.chmod(s.directory, 0o755)
        return s
    return start


@needs_root
@pytest.mark.costly
def test_local_users_have_the_default_quotas_also_after_a_restart(capped):
    s = capped(options={"store.type": "sqlite"})  # With --dev, every user may write.
    os.chmod(s.directory, 0o755)
    n, refusal = register_until_refused(s, 65534)
    assert 900 < n < 1100 and "rate quota of 102400" in refusal and "[access] local" in refusal
    more, refusal = register_until_refused(s.restart(), 65533, first=n + 1)
    assert 1500 < n + more < 1700 and f"storage quota of {96 * 2**20}" in refusal
    assert register_until_refused(s.restart(), 65534, first=5000)[0] == 0


@needs_root
@pytest.mark.parametrize("rights, insecure", [("write=*", "no"), ("write=web", "no"), ("read=*", "yes")])
def test_quota_of_local_users_spares_root_files_and_renewals(open_to, files, rights, insecure):
    s = open_to(f"{rights} storage_quota=1m", **{"registry.services_dir": files, "registry.insecure": insecure,
                                                 "http.insecure": insecure})
    n, refusal = register_until_refused(s, 65534)
    assert n == 17 and refusal.startswith("QUOTA") and "storage quota of 1048576" in refusal
    large = json.dumps({"Name": "web", "Address": "192.0.2.2", "Meta": {f"k{k}": "v" * 4000 for k in range(15)}})
    with as_user(65534), RespClient(s.unix_path) as user:
        assert http_request(s, "PUT", "/v1/agent/service/register", large)[0] == 429
        assert not isinstance(user.call("REGISTER", "web", "192.0.2.1", 1, *LARGE), Error)

    assert http_request(s, "PUT", "/v1/agent/service/register", large)[0] == 200
    s.call("REGISTER", "web", "192.0.2.3", 1, *LARGE)
    put(files / "db.json", endpoints(2000, "db"))
    s.signal(signal.SIGHUP)
    wait_until(lambda: counts(s) == (2000, 0))


@needs_root
def test_check_of_a_user_who_may_write_everything_still_reaches_the_server(open_to):
    s = open_to("write=*")
    host, port = split_address(s.http)
    with as_user(65534), RespClient(s.unix_path) as user:
        user.call("REGISTER", "api", host, port, "CHECK", "http:///readyz interval=1s")
    wait_until(lambda: is_served(s, "api"))
