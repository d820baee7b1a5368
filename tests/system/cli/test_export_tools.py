"""Validates the output of `rollcall export` with the programs that consume it.

named-checkzone, haproxy and nginx may be installed, or unpacked under ROLLCALL_TEST_TOOLS, which avoids starting their
services."""

import contextlib
import socket
import subprocess

import pytest

from scripted_target import ScriptedTarget
from tools import Tool
from waiting import TIMEOUT_S, wait_until

HOST_NAMES = "api.payments.example", "localhost", "intranet", "127.0.0.1", "2130706433"


@pytest.fixture(scope="module")
def full(module_server):
    """A server with edge cases for escaping and name lengths."""
    s = module_server()
    nasty = 'x"\n\\; } {$(id) #'
    s.call("REGISTER", "user_service", "10.0.0.5", 8080, "TTL", 0, "TAG", "v_2", "TAG", 'a"b;{', "META", "k", nasty,
           "META", 'k"2', "\x7f\u00e4", "WEIGHT", 65535, "PORT", "dns", "53/udp", "PORT", "dns", 53)
    s.call("REGISTER", "user_service", "2001:db8::1", 8080, "ID", "six", "TTL", 0, "PRIORITY", 3, "META", "k",
           "v" * 250)
    s.call("REGISTER", "web", "10.0.0.6,2001:db8::6", 80, "TTL", 0, "WEIGHT", 7, "TAG", "blue", "ID", "a")
    s.call("REGISTER", "web", "10.0.0.6", 81, "TTL", 0, "ID", "b", "TAG", "blue")
    s.call("REGISTER", "n" * 62, "10.0.0.9", 81, "TTL", 0, "ID", "i" * 63)
    s.call("REGISTER", "nobody", "10.0.0.7", 81, "TTL", 0, "CHECK", "ttl 15s")
    return s


def export(s, name, *args):
    path = s.path(name)
    s.cli("export", "--format", name, *args, "-o", path)
    return path


def test_ldns_reads_the_zone(full):
    out = Tool("ldns-read-zone").accepts(export(full, "zone"))
    assert "six.user-service.service.local." in out


@pytest.mark.extended
def test_bind_accepts_the_zone(full):
    for args in ((), ("--all",)):
        out = Tool("named-checkzone").accepts("-k", "warn", "-m", "fail", "-S", "ignore", "service.local",
                                              export(full, "zone", *args))
        assert out.rstrip().endswith("OK")
    # Without underscores in service names, the zone also passes BIND's strict host name check.
    Tool("named-checkzone").accepts("-k", "fail", "-m", "fail", "service.local", export(full, "zone", "web", "nobody"))


@pytest.mark.extended
def test_haproxy_accepts_the_export(full):
    tool = Tool("haproxy")
    full.write("main.cfg",
               "defaults\n    mode http\n    timeout connect 1s\n    timeout client 1s\n    timeout server 1s\n"
               "frontend f\n    bind 127.0.0.1:1\n    default_backend user_service.rollcall.alt\n"
               "    use_backend nobody.rollcall.alt if { path /nobody }\n")
    for args in ((), ("--all",)):
        tool.accepts("-c", "-f", full.path("main.cfg"), "-f", export(full, "haproxy", *args))


@pytest.mark.extended
def test_nginx_accepts_the_export(full):
    tool = Tool("nginx")
    paths = "".join(f"    {kind}_temp_path {full.directory};\n"
                    for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    for args in ((), ("--all",)):
        full.write("nginx-main.conf",
                   f"pid {full.directory}/nginx.pid;\nerror_log stderr;\nevents {{}}\n"
                   f"http {{\n    access_log off;\n{paths}    include {export(full, 'nginx', *args)};\n"
                   f"    server {{\n        listen unix:{full.directory}/nginx.sock;\n"
                   "        location / { proxy_pass http://user_service.rollcall.alt; }\n"
                   "        location /nobody { proxy_pass http://nobody.rollcall.alt; }\n    }\n}\n")
        tool.accepts("-t", "-e", "stderr", "-c", full.path("nginx-main.conf"))


@contextlib.contextmanager
def running(tool, path, *args):
    """Runs a proxy that listens on the Unix socket `path`. Yields a function that requests a page for a host."""
    def get(host):
        with socket.socket(socket.AF_UNIX) as sock:
            sock.settimeout(TIMEOUT_S)
            if sock.connect_ex(path) != 0:
                return None
            sock.sendall(f"GET /200 HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
            return int(sock.makefile("rb").readline().split()[1])

    with subprocess.Popen([tool.program, *args], env=tool.env) as process:
        try:
            wait_until(lambda: get("web.rollcall.alt"))
            yield get
        finally:
            process.terminate()


def run_nginx(s, exported):
    paths = "".join(f"{kind}_temp_path {s.directory};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    s.write("main.conf", f"""daemon off; master_process off; pid {s.path('nginx.pid')}; error_log stderr; events {{}}
        http {{ access_log off; {paths} include {exported};
            server {{ listen unix:{s.path('proxy')};
                location /200 {{ if ($host !~ ^[0-9.]+$) {{ proxy_pass http://$host; }} }}
                location /name {{ proxy_pass http://localhost:1; }}
                location /address {{ proxy_pass http://127.0.0.1:1; }} }} }}""")
    return running(Tool("nginx"), s.path("proxy"), "-e", "stderr", "-c", s.path("main.conf"))


def run_haproxy(s, exported):
    s.write("main.cfg", f"""defaults
        mode http
        timeout connect 1m
        timeout client 1m
        timeout server 1m
    frontend main
        bind {s.path('proxy')}
        use_backend %[req.hdr(host)]
    backend intranet
    """.rstrip(" "))
    return running(Tool("haproxy"), s.path("proxy"), "-db", "-f", s.path("main.cfg"), "-f", exported)


@pytest.mark.invariant
@pytest.mark.parametrize("form, run", [("nginx", run_nginx), ("haproxy", run_haproxy)])
def test_exported_name_cannot_shadow_a_host_name(server, form, run):
    """A service must neither receive a host's requests, nor make the proxy reject its configuration."""
    s = server()
    with ScriptedTarget() as web, ScriptedTarget() as attacker:
        s.call("REGISTER", "web", "127.0.0.1", web.port)
        for name in *HOST_NAMES, "web.rollcall.alt":
            s.call("REGISTER", name, "127.0.0.1", attacker.port)
        with run(s, export(s, form)) as get:
            assert get("web.rollcall.alt") == 200
            assert 200 not in map(get, HOST_NAMES) and attacker.requests == []
        with run(s, export(s, form, "web")) as get:
            assert get("web") == 200


@pytest.mark.invariant
def test_hosts_and_zone_have_only_names_of_the_service(server):
    s = server()
    for name in *HOST_NAMES, "v2.intranet":
        s.call("REGISTER", name, "10.0.0.1", 80, "ID", "a", "TAG", "example.com")
    own = tuple(f".{name}.service.local" for name in HOST_NAMES if "." not in name)
    names = [name for line in s.cli("export", "--format", "hosts").stdout.splitlines()[1:] for name in line.split()[1:]]
    records = Tool("ldns-read-zone").accepts(export(s, "zone")).splitlines()
    names += [record.split()[0].rstrip(".") for record in records if record.split()[3] == "A"]
    names.remove("ns.service.local")  # The server's own name, which no service can have.
    assert names and all(f".{name}".endswith(own) and "v2" not in name for name in names)


@pytest.mark.invariant
def test_hosts_omit_the_names_of_cluster_nodes(server):
    s = server()
    s.call("REGISTER", "Node", "10.0.0.1", 80, "ID", "server1")
    assert s.cli("export", "--format", "hosts").stdout.splitlines()[1:] == ["10.0.0.1\tnode.service.local"]
