"""`rollcall export` and `rollcall import` against a real server."""

import json
import os
import re
import stat
import subprocess
from pathlib import Path

import dns.zone
import pytest

from capabilities import need_namespaces
from resp_client import RespClient

REFUSED, USAGE, UNREACHABLE, TOO_FEW = 1, 2, 3, 4
OTHER_USER = 4711


@pytest.fixture(scope="module")
def idle(module_server):
    """A server in which nothing is ever registered."""
    return module_server()


def fill(s):
    """Registers a variety of instances, most of them healthy."""
    s.call("REGISTER", "user_service", "10.0.0.5", 8080, "TTL", "90500ms", "TAG", "v_2", "TAG", 'a"b;{', "META", "k",
           'x"\n;}', "META", "empty", "", "WEIGHT", 65535, "PORT", "dns", "53/udp", "PORT", "dns", 53, "PORT",
           "metrics", 9100)
    s.call("REGISTER", "user_service", "2001:db8::1", 8080, "ID", "six", "TTL", 0, "PRIORITY", 3)
    s.call("REGISTER", "web", "10.0.0.6,2001:db8::6", 80, "TTL", "1h", "WEIGHT", 7, "TAG", "blue", "PORT", "metrics",
           9101)
    s.call("REGISTER", "web", "10.0.0.7", 81, "TTL", 0, "CHECK", "ttl 15s",
           "CHECK", "tcp://127.0.0.1:1 interval=1h fall=100")
    s.call("REGISTER", "Billing", "10.0.0.8", 82, "TTL", 0)


def export(s, *args):
    return s.cli("export", *args).stdout


@pytest.mark.parametrize("form", ["nginx", "haproxy", "prometheus"])
def test_instance_without_a_port_is_omitted(server, form):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 0, "TTL", 0)
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
    done = s.cli("export", "--format", form)
    assert "10.0.0.1" not in done.stdout and "10.0.0.2:80" in done.stdout
    assert done.stderr == "rollcall: web: omitted 1 instance without a port\n"


def test_dns_formats_omit_what_dns_cannot_serve(server):
    s = server()
    s.call("REGISTER", "primary.db", "10.0.0.1", 80, "TTL", 0)
    s.call("REGISTER", "db", "10.0.0.2", 80, "TTL", 0, "TAG", "primary", "TAG", "Primary", "META", "k", "v" * 300)
    for form in "hosts", "zone":
        done = s.cli("export", "--format", form)
        assert "10.0.0.1" not in done.stdout and "primary.db: the service is omitted" in done.stderr
    assert done.stdout.count("\nprimary.db\tIN\tSRV") == 1 and dns.zone.from_text(done.stdout)


# ── the round trip ──

def test_export_import_round_trip(server):
    one, other = server(), server()
    fill(one)
    one.call("REGISTER", "worker", "10.0.0.9", 0, "TTL", 0)  # an instance without a port
    first = export(one)
    assert [json.loads(first)["services"][i]["id"] for i in range(3)] == ["10-0-0-8-82", "10-0-0-5-8080", "six"]
    done = other.cli("import", "-", stdin=first)
    assert done.stdout.startswith("registered 6 instances\n2 of these instances will expire ")
    warning, = done.stderr.splitlines()
    assert "probes its own host as 127.0.0.1" in warning
    assert export(other) == first
    assert other.call("LIST", "user_service")[0][:6] == one.call("LIST", "user_service")[0][:6]


ONE, TWO = ('{"name": "web", "address": "10.0.0.%d", "port": 80%s}' % pair for pair in ((1, ""), (2, ', "kind": "x"')))


@pytest.mark.parametrize("lines, n_registered", [
    ([f"{ONE},", TWO], 2), ([f"{ONE}, {TWO}"], 2), ([ONE, TWO], 0), ([f"{ONE},", f"{TWO},"], 0), ([f"{ONE},", ONE], 0),
    ([f"{ONE},", TWO.replace("80", '"x"')], 0), ([f"{ONE},", "{}"], 0)])
def test_an_edited_export_is_read_like_any_other_file(server, lines, n_registered):
    s = server()
    text = '{"services": [\n' + "".join(f"  {line}\n" for line in lines) + "]}\n"
    exported, other = (s.cli("import", "-", stdin=variant, check=False) for variant in (text, f" {text}"))
    assert (exported.returncode, exported.stdout, exported.stderr) == (other.returncode, other.stdout, other.stderr)
    assert len(s.call("LIST", "web")) == n_registered


def test_configured_service_check_is_not_exported(server):
    s = server(options={"service web.check": "ttl 1h"})
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0, "CHECK", "ttl 2h")
    assert [i.get("checks") for i in json.loads(export(s))["services"]] == [None, ["ttl 2h"]]


def test_static_instances_are_exported(server):
    s = server(files={"web.json": '{"services": {"web": ["10.0.0.1:80", "10.0.0.2:80"]}}'},
               options={"registry.services_dir": "{directory}"})
    text = export(s)
    assert [i["address"] for i in json.loads(text)["services"]] == ["10.0.0.1", "10.0.0.2"]
    assert s.cli("import", "-", stdin=text).stdout == "registered 2 instances\n"
    done = s.cli("import", "-", stdin=text.replace("10.0.0.2", "10.0.0.3"), check=False)
    assert done.returncode == REFUSED and "standard input:3: web 10-0-0-2-80: BADARG " in done.stderr


def test_filter_by_service_and_tag(server):
    s = server()
    fill(s)
    assert [i["id"] for i in json.loads(export(s, "web", "none", "WEB"))["services"]] == ["10-0-0-6-80", "10-0-0-7-81"]
    assert "upstream USER-service {" in export(s, "--format", "nginx", "USER-service")  # keeps the user's spelling
    assert [i["id"] for i in json.loads(export(s, "--tag", "V-2"))["services"]] == ["10-0-0-5-8080"]
    done = s.cli("export", "we b", check=False)
    assert done.returncode == USAGE and "expected 1 to 62" in done.stderr


def test_import_preserves_draining(server):
    s, other = server(), server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    s.call("DRAIN", "web", "10-0-0-1-80")
    text = export(s)
    assert '"10-0-0-1-80"' in text
    other.cli("import", "-", stdin=text)
    assert export(other) == text and other.query_records("web.service.local", "A") == []
    assert export(s,
                  "--format", "nginx").endswith(
        "upstream web.rollcall.alt {\n    server 127.0.0.1:1 down; # placeholder: no instances available\n}\n")
    assert "server 10.0.0.1:80 weight=1 down;" in export(s, "--format", "nginx", "--all")


# ── formats ──

def test_hosts_format_lists_only_served_instances(server):
    s = server()
    fill(s)
    hosts = export(s, "--format", "hosts", "web", "Billing")
    assert hosts.splitlines()[1:] == [
        "10.0.0.8\t10-0-0-8-82.billing.service.local billing.service.local",
        "10.0.0.6\t10-0-0-6-80.web.service.local web.service.local",
        "2001:db8::6\t10-0-0-6-80.web.service.local web.service.local",
    ]
    assert "10.0.0.7" in export(s, "--format", "hosts", "--all")


def test_prometheus_gets_a_list_of_groups(server):
    s = server()
    fill(s)
    groups = json.loads(export(s, "--format", "prometheus"))
    assert sorted(t for g in groups for t in g["targets"]) == ["10.0.0.5:8080", "10.0.0.6:80", "10.0.0.8:82",
                                                               "[2001:db8::1]:8080"]
    for group in groups:
        assert set(group) == {"targets", "labels"}
        for name, value in group["labels"].items():
            assert re.fullmatch(r"[a-zA-Z_][a-zA-Z0-9_]*", name) and isinstance(value, str)
    labels = groups[1]["labels"]
    assert labels["service"] == "user_service" and labels["__meta_rollcall_metadata_k"] == 'x"\n;}'
    metrics = json.loads(export(s, "--format", "prometheus", "--port", "metrics"))
    assert [g["targets"] for g in metrics] == [["10.0.0.5:9100"], ["10.0.0.6:9101"]]
    s.call("REGISTER", "shop", "10.0.0.9", 80, "SOURCE", "container a on app1")
    assert '"__meta_rollcall_source": "container a on app1"' in export(s, "--format", "prometheus")


def test_exported_zone_matches_dns_responses(server):
    s = server(domain="example.internal",
               options={"dns.domain": "example.internal", "dns.answer": "all", "dns.txt_meta": "*"})
    fill(s)
    s.call("REGISTER", "web", "10.0.0.9", 80, "TAG", "v1.2", "TAG", "all", "TAG", ".".join(["x" * 60] * 4), "WEIGHT", 9)
    s.call("REGISTER", "user_service", "10.0.0.10", 80, "ID", "all")
    s.call("REGISTER", "db", "10.0.0.12", 80, "ID", "a", "TAG", "_mongodb._tcp", "TAG", "_http._tcp",
           "PORT", "http", 81)
    s.call("REGISTER", "web", "10.0.0.11", 80, "ID", "peers", "TAG", "blue", "PORT", "raft", 2380, "CHECK", "ttl 1h")
    zone = export(s, "--format", "zone", "--domain", "example.internal.", "--zone-ttl", "30s", "--ns", "ns.elsewhere")
    names = ("web", "_web._tcp", "blue.web", "_metrics._tcp.user_service", "user_service", "v_2.user-service",
             "six.user-service", "v1.2.web", "all.all.web", "all.all.user-service", "peers.web", "peers.blue.web",
             "all.peers.web", "_raft._tcp.web", "_raft._tcp.peers.web", "peers.user_service")
    z = dns.zone.from_text(zone, origin="example.internal.", relativize=False)
    for name in names:
        for kind in ("A", "AAAA", "SRV", "TXT"):
            ours = z.get_rdataset(f"{name.replace('v_2.user-', 'v_2.user_')}.example.internal.", kind)
            texts = sorted(r.to_text() for r in ours) if ours is not None else []
            theirs = [t.replace(".user_service.", ".user-service.")
                      for t in s.query_records(f"{name}.example.internal", kind)]
            assert texts == sorted(theirs), (name, kind)
    for name in ("_mongodb._tcp.db.example.internal.", "_http._tcp.db.example.internal."):
        assert [r.to_text() for r in z.get_rdataset(name, "SRV")] == s.query_records(name, "SRV")
        assert z.get_rdataset(name, "A") is None  # BIND would reject the zone.
    assert z.get_rdataset("all.web.example.internal.", "CNAME")[0].to_text() == "web.example.internal."
    assert z.get_rdataset("example.internal.", "SOA")[0].mname.to_text() == "ns.elsewhere."


# ── files ──

def file_metadata(path):
    """Returns a file's metadata, except for the access time, which the export's comparison changes."""
    seen = os.stat(path)
    return seen.st_ino, seen.st_mode, seen.st_size, seen.st_mtime_ns, seen.st_ctime_ns


def test_file_is_rewritten_only_if_its_content_changes(server):
    s = server()
    path = s.path("x.json")
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    assert s.cli("export", "-o", path).stdout == f"wrote {path}: 1 instance of 1 service\n"
    os.chmod(path, 0o640)
    before = file_metadata(path)
    assert s.cli("export", "-o", path).stdout == f"unchanged {path}: 1 instance of 1 service\n"
    assert file_metadata(path) == before
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
    assert json.loads(s.cli("export", "-o", path, "--json").stdout) == {
        "event": "written", "file": path, "services": 1, "instances": 2}
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o640
    assert not [name for name in os.listdir(s.directory) if name.startswith(".")]


def test_zone_serial_increases_only_on_change(server):
    s = server()
    path = s.path("zone")
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    serials = []
    for port in (81, 82):
        s.cli("export", "--format", "zone", "-o", path)
        assert s.cli("export", "--format", "zone", "-o", path).stdout.startswith("unchanged ")
        serials.append(int(re.search(r"(\d+) ; serial", open(path).read()).group(1)))
        s.call("REGISTER", "web", "10.0.0.1", port, "TTL", 0)
    s.cli("export", "--format", "zone", "-o", path)
    serials.append(int(re.search(r"(\d+) ; serial", open(path).read()).group(1)))
    assert serials[0] < serials[1] < serials[2] < serials[0] + 1000


def test_command_runs_when_the_file_has_changed(server):
    s = server()
    path, log = s.path("x"), s.path("log")
    command = ("--", "sh", "-c", f"cat {path} >>{log}")
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    s.cli("export", "--format", "nginx", "-o", path, *command)
    s.cli("export", "--format", "nginx", "-o", path, *command)
    assert open(log).read() == open(path).read()
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
    done = s.cli("export", "--format", "nginx", "-o", path, "--", "sh", "-c", "exit 7", check=False)
    assert done.returncode == 7 and done.stderr == "rollcall: command sh exited with status 7\n"
    done = s.cli("export", "-o", s.path("y"), "--", "no-such-program", check=False)
    assert done.returncode == 127 and os.path.exists(s.path("y"))


def test_too_few_instances_write_nothing(server):
    s = server()
    path = s.path("x")
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
    s.call("REGISTER", "api", "10.0.0.3", 80, "TTL", 0)
    s.cli("export", "--format", "hosts", "-o", path, "--min-instances", 3, "--min-instances", "WEB=2")
    before = open(path).read()
    s.call("DRAIN", "web", "10-0-0-2-80")
    for minimum, what in (("3", "2 served instances, but --min-instances requires 3"),
                          ("web=2", "1 served instance of web, but --min-instances requires 2"),
                          ("other=1", "0 served instances of other, but --min-instances requires 1")):
        done = s.cli("export", "--format", "hosts", "-o", path, "--min-instances", minimum, check=False)
        assert done.returncode == TOO_FEW and done.stderr == f"rollcall: {path} was not written: {what}\n"
    done = s.cli("export", "--format", "hosts", "--all", "--min-instances", 3, check=False)
    assert done.returncode == TOO_FEW and done.stdout == "" and "nothing was written" in done.stderr
    assert open(path).read() == before
    s.cli("export", "--format", "hosts", "-o", path, "--min-instances", "2")
    assert open(path).read() != before


@pytest.mark.parametrize("args, message", [
    (("--format", "ngin"), "did you mean nginx?"),
    (("--format", "haproxy", "--domain", "x"), "--domain cannot be used with --format haproxy"),
    (("--format", "hosts", "--ns", "x"), "--ns and --zone-ttl cannot be used with --format hosts"),
    (("--port", "x"), "--port cannot be used with --format services"),
    (("--format", "zone", "--domain", "a..b"), "expected a domain name"),
    (("--format", "zone", "--ns", "a\nb"), "expected a domain name"),
    (("--format", "zone", "--zone-ttl", "soon"), "expected a duration"),
    (("--min-instances", "web="), "expected a number or SERVICE=number"),
    (("--min-instances", "-1"), "expected a number or SERVICE=number"),
    (("--watch",), "--watch requires --output FILE"),
    (("--interval", "1s"), "--interval requires --watch"),
    (("--", "true"), "a command after -- requires --output FILE"),
    (("-o", "x", "--"), "missing command after --"),
    (("-o", ""), "--output requires a value"),
])
def test_usage_errors_suggest_a_fix(idle, args, message):
    done = idle.cli("export", *args, check=False)
    assert done.returncode == USAGE and message in done.stderr and done.stdout == ""


def test_failed_export_leaves_the_file_unchanged(server):
    s = server()
    s.write("x", "old\n")
    for args, status, message in ((("-o", s.directory), USAGE, "not a regular file"),
                                  (("-o", "/no-such-directory/x"), REFUSED, "No such file or directory"),
                                  (("-o", s.path("x"), "-s", "127.0.0.1:1"), UNREACHABLE, "cannot reach rollcalld")):
        done = s.cli("export", *args, check=False)
        assert done.returncode == status and message in done.stderr
    with open(s.path("x")) as f:
        assert f.read() == "old\n"
    assert not [name for name in os.listdir(s.directory) if name.startswith(".")]


@pytest.mark.invariant
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("path", ["file", "directory/victim", "../own", "dangling"])
@pytest.mark.parametrize("mode, directory_owner, link_owner, is_refused", [
    (0o1777, 0, OTHER_USER, True), (0o1777, OTHER_USER, OTHER_USER, False), (0o1777, OTHER_USER, 0, False),
    (0o777, 0, OTHER_USER, False), (0o1775, 0, OTHER_USER, False)])
def test_links_follow_the_rule_of_protected_symlinks(idle, tmp_path, monkeypatch, path, mode, directory_owner,
                                                     link_owner, is_refused):
    shared, victim = tmp_path / "shared", tmp_path / "victim"
    victim.write_text("precious")
    shared.mkdir()
    os.chown(shared, directory_owner, -1)
    shared.chmod(mode)
    monkeypatch.chdir(shared)
    for link, target in ("file", victim), ("directory", ".."), ("dangling", "../new"):
        os.symlink(target, link)
        os.lchown(link, link_owner, -1)
    os.symlink("shared/file", "../own")

    done = idle.cli("export", "--format", "hosts", "--min-instances", 0, "--output", path, check=False)
    assert (done.returncode != 0) == ("another user's symbolic link" in done.stderr) == is_refused, done.stderr
    assert (victim.read_text() == "precious") == (is_refused or path == "dangling")
    assert not os.path.exists("../new")


@pytest.mark.extended
def test_a_file_in_a_container_is_replaced_there(idle, tmp_path):
    need_namespaces()
    script = "mount -t tmpfs none $0 && echo old >$0/hosts && echo ready && exec cat"
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", script, tmp_path], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as container:
        assert container.stdout.readline()
        inside = Path(f"/proc/{container.pid}/root{tmp_path}/hosts")
        idle.cli("export", "--format", "hosts", "--min-instances", 0, "--output", inside)
        assert inside.read_text() != "old\n" and not (tmp_path / "hosts").exists()


@pytest.mark.invariant
def test_password_is_required(server, tmp_path):
    password = tmp_path / "password"
    password.write_text("sesame\n")
    password.chmod(0o600)
    s = server(options={"registry.password_file": str(password)})
    done = s.cli("export", check=False)
    assert done.returncode == REFUSED and "NOAUTH" in done.stderr
    assert s.cli("export", "--password-file", password).stdout == '{"services": []}\n'
    done = s.cli("import", "-", stdin='{"services": {"web": ["10.0.0.1:80"]}}', check=False)
    assert done.returncode == REFUSED and "NOAUTH" in done.stderr


def test_export_may_exceed_the_reply_limit(server):
    s = server()
    with RespClient((s.registry_host, s.registry_port)) as c:
        for i in range(2000):
            c.send("REGISTER", "web", f"10.0.{i >> 8}.{i & 255}", 80, "TTL", 0, "META", "k", "v" * 4000,
                   "META", "l", "v" * 400)
            c.read()
    assert len(json.loads(export(s))["services"]) == 2000


# ── import ──

def test_import_with_dry_run_json_and_ttl(server):
    s = server(options={"registry.lease_max": "1h"})
    s.write("good.json", '{"services": {"web": ["10.0.0.1:80", {"address": "10.0.0.2", "port": 80, "lease": "10m"}]}}')
    assert s.cli("import", "--dry-run", s.path("good.json")).stdout.startswith("the file is valid: 2 instances\n")
    assert s.call("LIST") == []
    done = s.cli("import", s.path("good.json"), "--json")
    assert json.loads(done.stdout) == {"event": "imported", "file": s.path("good.json"), "instances": 2, "leased": 1,
                                       "refused": 0}
    assert [i["lease_ms"] for i in json.loads(s.cli("ls", "web", "--json").stdout)] == [0, 600000]
    s.cli("import", s.path("good.json"), "--ttl", "0")
    assert [i["lease_ms"] for i in json.loads(s.cli("ls", "web", "--json").stdout)] == [0, 0]


def test_import_reports_rejected_lines_and_continues(server):
    s = server(options={"registry.lease_max": "1h"})
    s.write("x.json", '{"services": [\n'
                      '  {"name": "web", "address": "10.0.0.1", "port": 80},\n'
                      '  {"name": "web", "address": "10.0.0.2", "port": 80, "lease": "2h"},\n'
                      '  {"name": "web", "address": "10.0.0.3", "port": 80, "tags": '
                      + json.dumps([f"t{i}" for i in range(257)]) + '}\n]}\n')
    done = s.cli("import", s.path("x.json"), check=False)
    assert done.returncode == REFUSED and done.stdout == "registered 1 instance\n"
    first, second = done.stderr.splitlines()
    assert first.startswith(f'rollcall: {s.path("x.json")}:3: web 10-0-0-2-80: BADARG TTL "2h" must be ')
    assert second.startswith(f'rollcall: {s.path("x.json")}:4: web 10-0-0-3-80: LIMIT 257 tags exceed the limit')


def test_import_lists_20_rejections_and_counts_the_rest(server):
    s = server(options={"registry.lease_max": "1h"})
    services = [{"name": "web", "address": "10.0.0.1", "port": port, "lease": "2h"} for port in range(1, 24)]
    lines = s.cli("import", "-", stdin=json.dumps({"services": services}), check=False).stderr.splitlines()
    assert lines[20:] == ["rollcall: the server rejected 3 more instances or overrides"]


@pytest.mark.parametrize("text, message", [
    ("", ":1: invalid JSON"),
    ("[]", ":1: "),
    ('{"services": [\n{"name": "web", "address": "10.0.0.1", "port": 80},\n{"address": "10.0.0.2"}]}',
     ':3: services[1]: "name" is missing'),
    ('{"services": [\n{"name": "web",\n "address": "10.0.0.1", "prot": 80}]}', ':3: services[0].prot: unknown key'),
    ('{"services": {"web": [\n\n"10.0.0.1:70000"]}}', ":3: "),
])
def test_invalid_file_registers_nothing(idle, text, message):
    done = idle.cli("import", "-", stdin=text, check=False)
    assert done.returncode == REFUSED and f"standard input{message}" in done.stderr
    assert idle.cli("export").stdout == '{"services": []}\n'


def test_import_reports_invalid_input(idle):
    s = idle
    assert s.cli("import", check=False).returncode == USAGE
    assert s.cli("import", "a", "b", check=False).returncode == USAGE
    done = s.cli("import", "/no/such/file", check=False)
    assert done.returncode == REFUSED and "cannot read /no/such/file: No such file" in done.stderr
    assert s.cli("import", "--ttl", "soon", "-", check=False).returncode == USAGE
    assert s.cli("import", "-s", "127.0.0.1:1", "-", stdin='{"services": {"web": ["10.0.0.1:80"]}}',
                 check=False).returncode == UNREACHABLE
    without_address = '{"services": {"web": [{"port": 80}]}}'
    assert s.cli("import", "-s", "127.0.0.1:1", "-", stdin=without_address, check=False).returncode == UNREACHABLE
    s.cli("import", "-s", "127.0.0.1:1", "-n", "-", stdin=without_address)
    assert s.cli("import", "-n", "-", "--address", "10.0.0.1",
                 stdin='{"services": {"web": [{"port": 80}]}}').returncode == 0


@pytest.mark.seconds(300)
@pytest.mark.extended
def test_large_registry_round_trip(server):
    n = 20000
    one, other = server(options={"server.log_level": "warn"}), server(options={"server.log_level": "warn"})
    lines = [json.dumps({"name": f"svc-{i % 500}", "id": f"i-{i}", "address": f"10.{i >> 16}.{i >> 8 & 255}.{i & 255}",
                         "port": 8080, "tags": ["v1"], "meta": {"rack": f"r{i}"}}) for i in range(n)]
    one.write("big.json", '{"services": [\n' + ",\n".join(lines) + "\n]}\n")
    assert one.cli("import", one.path("big.json")).stdout == f"registered {n} instances\n"
    one.cli("export", "-o", one.path("out.json"))
    other.cli("import", one.path("out.json"))
    other.cli("export", "-o", other.path("out.json"))
    with open(one.path("out.json")) as a, open(other.path("out.json")) as b:
        text = a.read()
        assert text == b.read() and len(text.splitlines()) == n + 2
