"""Validates the output of `rollcall export` with the programs that consume it.

named-checkzone, haproxy and nginx may be installed, or unpacked under ROLLCALL_TEST_TOOLS, which avoids starting their
services."""

import pytest

from tools import Tool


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
               "frontend f\n    bind 127.0.0.1:1\n    default_backend user_service\n"
               "    use_backend nobody if { path /nobody }\n")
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
                   "        location / { proxy_pass http://user_service; }\n"
                   "        location /nobody { proxy_pass http://nobody; }\n    }\n}\n")
        tool.accepts("-t", "-e", "stderr", "-c", full.path("nginx-main.conf"))
