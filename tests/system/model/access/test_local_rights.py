"""On a server without tokens, only operators change services, unless [access] local says otherwise. The client of each
request is a process of the user that the test names, or a socket that this user has opened."""

import contextlib
import json
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

import hosts
from certificates import Authority, reload
from http_client import http_request
from listing import instance
from local_user import MEMBER, NOBODY, ROOT, WITH_GROUP, as_user, run_as
from ports import free_port
from resp_client import Error, RespClient
from rollcall_server import ServerError
from source_tree import source_path
from stored_tokens import Admin
from systemd_host import SystemdHost
from waiting import TIMEOUT_S, wait_until

pytestmark = [pytest.mark.invariant,
              pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))]

WEB_ONLY = "[access]\nlocal = read=* write=web\n"
COMMANDS = ["REPORT db a CRITICAL", "REGISTER db 127.0.0.66 80 ID a", "REGISTER db 127.0.0.66 80 ID b", "RENEW db a",
            "DRAIN db a", "OVERRIDE db a WEIGHT 9", "OVERRIDE db ANSWER one", "SILENCE db 1h",
            "ALERTS DISMISS db", "HOST 127.0.0.5 DRAIN", "HOST @127.0.0.1 DRAIN", "HOST anonymous@127.0.0.1 DRAIN",
            "DEREGISTER db a"]
ROUTES = [("PUT", "/v1/instances/db/a?drain=yes", None), ("PUT", "/v1/services/db?answer=one", None),
          ("PUT", "/v1/hosts/127.0.0.5?drain=yes", None), ("PUT", "/v1/silences/db?duration=1h", None),
          ("DELETE", "/v1/alerts/db", None), ("PUT", "/v1/agent/check/fail/service:db:a", None),
          ("PUT", "/v1/agent/service/maintenance/db:a?enable=true", None),
          ("PUT", "/v1/agent/maintenance?enable=true", None),
          ("PUT", "/v1/agent/check/register", {"Name": "c", "ServiceID": "db:a", "TTL": "1h"}),
          ("PUT", "/v1/agent/service/register", {"Name": "db", "ID": "b", "Address": "127.0.0.66"}),
          ("PUT", "/v1/catalog/register", {"Node": "n", "Address": "127.0.0.66", "Service": {"Service": "db"}}),
          ("PUT", "/v1/agent/service/deregister/db:a", None), ("DELETE", "/v1/instances/db/a", None)]


@pytest.fixture
def installed(server):
    """Starts a server without --dev, at which root has registered db."""
    def start(**arguments):
        s = server(dev=False, **arguments)
        os.chmod(s.directory, 0o755)
        with RespClient(s.unix_path) as c:
            c.call("REGISTER", "db", "127.0.0.5", 5432, "ID", "a", "HOLDER", "h", "CHECK", "ttl 1h")
            assert c.call("REPORT", "db", "a", "PASSING") == "OK"
        return s
    return start


@pytest.fixture
def public():
    """A directory that every user can read, with a copy of the clients."""
    with tempfile.TemporaryDirectory(prefix="rollcall-public-") as directory:
        os.chmod(directory, 0o755)
        for name in "rollcall", "rollcall-agent":
            shutil.copy(Path(os.environ["ROLLCALL"]).with_name(name), directory)
        yield Path(directory)


def tcp(s):
    return s.registry_host, s.registry_port


def call(address, line, uid=65534, groups=()):
    with as_user(uid, groups=groups), RespClient(address) as c:
        return c.call(*line.split())


def is_refused(reply):
    return isinstance(reply, Error) and reply.startswith("NOPERM") and "sudo" in reply and "local = " in reply


def send(s, method, path, body, uid=65534):
    with as_user(uid):
        status, _, text = http_request(s, method, path, body and json.dumps(body))
    return status, text


def is_intact(s):
    return s.query_records("db.service.local", "A") == ["127.0.0.5"] and s.call("OVERRIDE") == []


@pytest.mark.parametrize("config", ["", WEB_ONLY], ids=["default", "web_only"])
@pytest.mark.parametrize("unix", [False, True], ids=["tcp", "unix"])
def test_user_cannot_change_the_service_of_root(installed, unix, config):
    s = installed(config=config)
    address = s.unix_path if unix else tcp(s)
    for line in COMMANDS:
        assert is_refused(call(address, line)), line
    assert is_intact(s)
    for line in COMMANDS:
        assert not isinstance(call(address, line, uid=0), Error), line


@pytest.mark.parametrize("config", ["", WEB_ONLY], ids=["default", "web_only"])
def test_user_cannot_change_it_over_http(installed, config):
    s = installed(config=config)
    for route in ROUTES:
        status, text = send(s, *route)
        assert status == 403 and text.startswith("Permission denied") and "sudo" in text and "local = " in text, route
    assert is_intact(s)
    for route in ROUTES[:-1]:
        assert send(s, *route, uid=0)[0] == 200, route


def test_user_reads(installed, public):
    s = installed()
    for args in "ls", "ls db", "pick db", "explain db", "status", "events", "alerts", "config show", "notify", "export":
        done = run_as(NOBODY, public / "rollcall", "-s", "%s:%d" % tcp(s), *args.split())
        assert done.returncode == 0, (args, done.stderr)
    for path in "/v1/health/service/db", "/v1/agent/services", "/v1/prometheus":
        assert "127.0.0.5" in send(s, "GET", path, None)[1]


def test_line_of_the_refusal_admits_that_service_at_a_reload(installed):
    s = installed(config="[access]\nlocal = read=* write=api\n")
    with as_user(65534):
        c = RespClient(tcp(s))
    with c:
        line = "local = " + c.call("REGISTER", "web", "127.0.0.7", 80).split("local = ")[1]
        assert line == "local = read=* write=api write=web"
        s.write("rollcalld.conf", f"[access]\n{line}\n")
        reload(s)
        assert c.call("REGISTER", "web", "127.0.0.7", 80, "ID", "w")[0] == "w"
        assert send(s, "PUT", "/v1/agent/service/register", {"Name": "api", "Address": "127.0.0.8"})[0] == 200
        assert is_refused(c.call("REGISTER", "web", "127.0.0.7", 80, "NODE", "other"))
        s.write("rollcalld.conf", "")
        reload(s)
        assert is_refused(c.call("RENEW", "web", "w"))


@pytest.mark.parametrize("rights", ["", "write=web"])
def test_rights_without_read_hide_other_services(installed, rights):
    s = installed(config=f"[access]\nlocal = {rights}\n")
    assert call(tcp(s), "LIST") == [] and is_refused(call(tcp(s), "LIST db")) and is_refused(call(tcp(s), "SHARED"))
    assert call(tcp(s), "LIST", uid=0) != []


@pytest.mark.parametrize("rights", ["admin", "write", "write=web, api", "read=* rate_quota=0"])
def test_invalid_rights_name_their_line(server, rights):
    with pytest.raises(ServerError, match="rollcalld.conf:2: .*expected only read=SERVICES, write=SERVICES and quotas"):
        server(dev=False, config=f"[access]\nlocal = {rights}\n")


@pytest.mark.ipv6
@pytest.mark.parametrize("source, target", [("10.77.0.1", "127.0.0.1"), ("127.0.0.9", "127.0.0.1"), ("::1", "::1"),
                                            ("fd00::1", "::1")])
def test_no_address_of_the_host_gives_rights(installed, start_network, source, target):
    start_network(1)
    for address in "10.77.0.1/32", "fd00::1/128":
        subprocess.run(["ip", "address", "replace", address, "dev", "lo", "nodad"], check=True)
    s = installed(registry="[::1]:0" if ":" in target else "127.0.0.1:0")
    for uid, expected in (65534, b"-NOPERM"), (0, b":"):
        with as_user(uid), socket.create_connection((target, s.registry_port), TIMEOUT_S, (source, 0)) as c:
            c.sendall(b"DRAIN db a\r\n")
            assert c.recv(1000).startswith(expected)


def test_health_check_has_only_the_rights_of_a_user(installed):
    s = installed()
    check = f'tcp://:{s.registry_port} body="DEREGISTER db a\\r\\n" match=NOPERM'
    s.call("REGISTER", "web", "127.0.0.1", 80, "ID", "w", "CHECK", check)
    wait_until(lambda: instance(s, "web", "w")["state"] != "starting")
    assert instance(s, "web", "w")["state"] == "passing" and is_intact(s)


def test_user_of_the_server_writes_as_in_the_container_image(public_program, server):
    s = server(options={"server.user": "nobody", "registry.listen": "127.0.0.1:0", "access.local": "read=*"})
    assert call(tcp(s), "REGISTER db 127.0.0.5 80 ID a")[0] == "a"
    assert is_refused(call(tcp(s), "DEREGISTER db a", uid=65533))


def test_development_server_is_open(server):
    s = server()
    assert call(tcp(s), "REGISTER db 127.0.0.5 80 ID a")[0] == "a"
    assert send(s, "DELETE", "/v1/instances/db/a", None)[0] == 200


@pytest.mark.parametrize("section", ["registry", "http"])
def test_insecure_opens_its_own_interface(installed, section):
    s = installed(config=f"[{section}]\ninsecure = yes\n")
    assert is_refused(call(tcp(s), "DRAIN db a")) == (section != "registry")
    assert send(s, *ROUTES[0])[0] == (200 if section == "http" else 403)


def test_client_certificate_still_admits(installed, tmp_path):
    ca = Authority(tmp_path, "ca")
    pem, key = ca.issue(tmp_path / "both")
    s = installed(options={"http.tls_listen": "127.0.0.1:0", "http.tls_cert": pem, "http.tls_key": key,
                           "http.tls_client_ca": ca.pem})
    reads_files = ["setpriv", "--reuid=65534", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]
    curl = [*reads_files, "curl", "-sS", "--noproxy", "*", "-X", "DELETE", "--cacert", ca.pem]
    url = f"https://{s.ready['https'][0]}/v1/instances/db/a"
    run_as(ROOT, *curl, url)
    assert send(s, "DELETE", "/v1/instances/db/a", None)[0] == 403 and is_intact(s)
    run_as(ROOT, *curl, "--cert", pem, "--key", key, url)
    assert s.call("LIST") == []


def test_anonymous_rights_replace_the_local_ones(installed):
    s = installed(config="[access]\nanonymous = write=db\nlocal = write=web\n")
    assert call(tcp(s), "RENEW db a") > 0
    assert call(tcp(s), "REGISTER web 127.0.0.7 80").startswith("NOAUTH")


def test_first_token_ends_the_local_rights(installed, tmp_path):
    s = installed(config="[access]\nlocal = write=*\n")
    assert call(tcp(s), "RENEW db a") > 0
    Admin(s, tmp_path)
    assert call(tcp(s), "RENEW db a").startswith("NOAUTH") and call(tcp(s), "LIST").startswith("NOAUTH")


def test_user_cannot_report_on_a_host(installed):
    s = installed()
    line = "HOSTINFO h name 127.0.0.1 4.0.0 off"
    assert is_refused(call(tcp(s), line)) and call(tcp(s), line, uid=0) is None


def test_server_asks_again_after_a_handover(installed):
    """Until the old process is gone, a connection of the server's user may be one of its probes."""
    s = installed(dns=f"127.0.0.1:{free_port()}", registry=f"127.0.0.1:{free_port()}", http="")
    old = s.process
    s.launch("--replace")
    s.wait_ready()
    os.waitid(os.P_PID, old.pid, os.WEXITED | os.WNOWAIT)
    with RespClient(tcp(s)) as c:
        assert c.call("RENEW", "db", "a").startswith("UNAVAILABLE")
        assert is_refused(call(tcp(s), "RENEW db a"))
        assert old.wait() == 0
        assert c.call("RENEW", "db", "a") > 0


def test_server_asks_again_after_it_has_lacked_descriptors(installed):
    s = installed()
    with RespClient(tcp(s)) as c:
        assert c.call("PING") == "PONG"
        limits = resource.prlimit(s.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(s.process.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
        reply = c.call("RENEW", "db", "a")
        resource.prlimit(s.process.pid, resource.RLIMIT_NOFILE, limits)
        assert reply.startswith("UNAVAILABLE")
        assert c.call("RENEW", "db", "a") > 0


# ── the clients ──

@pytest.fixture
def default_server(installed, start_network, public):
    """A server at the default addresses, and a function that returns the command line of a user's client."""
    start_network(1)
    s = installed(registry="127.0.0.1:5380", **WITH_GROUP)
    with_socket = f'mount -t tmpfs none /run && mkdir /run/rollcall && ln -s {s.unix_path} /run/rollcall && exec "$@"'

    def command(user, *args):
        groups = ",".join(map(str, [65534, *user["extra_groups"]]))
        return ["unshare", "--mount", "sh", "-c", with_socket, "sh", "setpriv", "--reuid=65534", "--regid=65534",
                f"--groups={groups}", public / "rollcall", *map(str, args)]
    return s, command


@contextlib.contextmanager
def running(command, log):
    with open(log, "w") as f, subprocess.Popen(command, stdout=f, stderr=f) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)


def test_member_of_the_group_changes_services_without_an_option(default_server, public):
    s, command = default_server
    (public / "web.json").write_text('{"service": {"name": "web", "address": "127.0.0.7", "port": 80}}')
    (public / "web.json").chmod(0o644)
    for args in (f"import {public}/web.json", "register db 127.0.0.6 80 --id b", "renew db a", "report db a passing",
                 "set db a --weight 5", "silence db 1h", "drain db a", "drain --host 127.0.0.5", "deregister db a"):
        done = run_as(ROOT, *command(NOBODY, *args.split()))
        assert done.returncode == 1 and "sudo" in done.stderr and "local = read=* write=" in done.stderr, args
        assert run_as(ROOT, *command(MEMBER, *args.split())).returncode == 0, args
    assert is_refused(call(tcp(s), "DRAIN db b", groups=[4242])), "TCP does not show the groups"


@pytest.mark.parametrize("client", ["run", "keep", "agent"])
def test_lease_client_says_why_and_registers_once_it_may(default_server, public, tmp_path, client):
    s, command = default_server
    (public / "web.json").write_text('{"service": {"name": "web", "address": "127.0.0.7"}}')
    (public / "web.json").chmod(0o644)
    args = {"run": "run --service web --address 127.0.0.7 --port 8080 --drain-wait 0 -- nc -lk 127.0.0.7 8080",
            "keep": "register --keep web 127.0.0.7 0",
            "agent": f"agent --services {public} --engine none"}[client].split()
    log = tmp_path / "log"

    def is_served():
        return s.query_records("web.service.local", "A") == ["127.0.0.7"]

    with running(command(MEMBER, *args), log):
        wait_until(is_served)
    wait_until(lambda: not is_served())
    with running(command(NOBODY, *args), log):
        wait_until(lambda: "local = read=* write=web" in log.read_text())
        assert not is_served()
    s.write("rollcalld.conf", WEB_ONLY)
    reload(s)
    with running(command(NOBODY, *args), log):
        wait_until(is_served)
    assert is_intact(s)


# ── the package ──

def test_rights_in_defaults_d_last_until_the_operator_decides(installed, start_network):
    """A host that was installed before 4.0 has this file."""
    start_network(1)  # The doctor must not reach this machine's name servers.
    s = installed(files={"defaults.d/local.conf": "[access]\nlocal = write=*\n"})
    assert call(tcp(s), "RENEW db a") > 0 and send(s, "PUT", "/v1/agent/check/pass/service:db:a", None)[0] == 200
    assert f"local = write=* ({s.directory}/defaults.d/local.conf:2)" in s.cli("doctor", check=False).stdout
    s.write("rollcalld.conf", WEB_ONLY)
    reload(s)
    assert is_refused(call(tcp(s), "RENEW db a"))
    assert "write=*" not in s.cli("doctor", check=False).stdout


@pytest.mark.third_party
def test_sample_unit_and_agent_work_as_installed(start_network, tmp_path):
    unit = Path(source_path("contrib/systemd/web.service")).read_text()
    with SystemdHost(start_network(1)[0], tmp_path) as host:
        host.path("/etc/systemd/system/web.service").write_text(re.sub("busybox .*", "nc -lk 8080", unit))
        host.run(f"""id rollcall || useradd --system --no-log-init rollcall
            printf '[registry]\\nservices_dir =\\n' >{host.etc}/rollcalld.conf
            echo '{{"service": {{"name": "db", "address": "127.0.0.5"}}}}' >/etc/rollcall/services.d/db.json
            systemctl daemon-reload; systemctl start rollcalld; systemctl start rollcall-agent web""")

        def serves(name):
            return host.run(f"dig @127.0.0.1 +short {name}.service.local") != ""

        line = re.search("local = .*", unit)[0]
        wait_until(lambda: serves("db") and line in host.run("systemctl show -P StatusText web"))
        assert not serves("web")
        host.run(f"printf '[access]\\n{line}\\n' >>{host.etc}/rollcalld.conf; systemctl reload rollcalld")
        wait_until(lambda: serves("web"))
