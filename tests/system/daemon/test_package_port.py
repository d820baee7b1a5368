"""The server's package does not let the server take the DNS port or Consul's port from another program."""

import re
import socket
from pathlib import Path

import pytest

from source_tree import source_path
from systemd_host import SystemdHost
from waiting import wait_until

pytestmark = pytest.mark.third_party

CONFIG = "/etc/rollcall/rollcalld.conf"
OTHER_PORT = "[dns]\nlisten = 127.0.0.1:5300\n[http]\nlisten = 127.0.0.1:8500\n"

# The essence of what debhelper inserts.
DEBHELPER = """
systemd-sysusers /root/rollcall.sysusers
if deb-systemd-helper --quiet was-enabled rollcalld.service; then deb-systemd-helper enable rollcalld.service; fi
systemctl daemon-reload
deb-systemd-invoke start rollcalld.service || true
"""


@pytest.fixture
def host(tmp_path, start_network):
    with SystemdHost(start_network(1)[0], tmp_path) as host:
        script = Path(source_path("contrib/debian/rollcall-server.postinst")).read_text()
        host.path("/root/postinst").write_text(script.replace("#DEBHELPER#", DEBHELPER))
        users = Path(source_path("contrib/systemd/rollcall.sysusers")).read_text()
        host.path("/root/rollcall.sysusers").write_text(users)
        host.path(CONFIG).write_text("")
        host.run("rm -rf /usr/sbin/policy-rc.d /var/lib/systemd/deb-systemd-helper-enabled")
        host.run("mkdir -m 755 /etc/rollcall/defaults.d")
        host.run(f"[ {host.etc} = /etc/rollcall ] || ln -s {CONFIG} /etc/rollcall/defaults.d {host.etc}")
        yield host


def configure(host, old_version=""):
    return host.run(f"DPKG_MAINTSCRIPT_PACKAGE=rollcall-server sh /root/postinst configure '{old_version}' 2>&1")


def unit_state(host):
    return [host.attempt(f"systemctl {verb} rollcalld").stdout.strip() for verb in ("is-enabled", "is-active")]


def name_server(address):
    s = socket.socket(type=socket.SOCK_DGRAM)
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.bind((address, 53))
    return s


def test_server_stays_disabled_until_the_operator_enables_it(host):
    with name_server("0.0.0.0"):
        message = configure(host)
        assert "listens on 127.0.0.1:53" in message and unit_state(host) == ["disabled", "inactive"]
        configure(host, "1.2.0")
        assert unit_state(host) == ["disabled", "inactive"]
        host.path(CONFIG).write_text(OTHER_PORT)
        host.run(message.split("Then run: ")[1])
        configure(host, "1.2.0")
        assert unit_state(host) == ["enabled", "active"]


def test_upgrade_never_disables_the_server(host):
    with name_server("127.0.0.53"):
        assert "another program" not in configure(host)
    assert unit_state(host) == ["enabled", "active"]
    host.run("systemctl stop rollcalld")
    with name_server("127.0.0.1"):
        configure(host, "1.2.0")
    assert unit_state(host)[0] == "enabled"


def test_only_the_configured_dns_port_counts(host):
    host.path(CONFIG).write_text(OTHER_PORT)
    with name_server("0.0.0.0"), socket.create_server(("127.0.0.1", 8500)):
        message = configure(host)
    assert "is disabled" not in message and "Consul, has an address in your [http] listen" in message
    wait_until(lambda: unit_state(host) == ["enabled", "active"])


def test_consuls_port_does_not_count_without_the_http_api(host):
    host.path(CONFIG).write_text("[http]\nlisten =\n")
    with socket.create_server(("127.0.0.1", 8500)):
        assert "another program" not in configure(host)


def http_ports(host):
    listeners = host.run("ss -Hltnp")
    return sorted(map(int, re.findall(r':(85\d\d) .*"rollcalld"', listeners)))


def test_consul_keeps_its_port_until_the_operator_takes_it(host):
    host.path(CONFIG).write_text("[http]\n#listen = 127.0.0.1:8500\n")
    with socket.create_server(("0.0.0.0", 8500)), socket.create_server(("127.0.0.1", 8510)):
        assert "are at 127.0.0.1:8511" in configure(host)
    assert host.path(CONFIG).read_text() == "[http]\n#listen = 127.0.0.1:8500\n"
    host.run("systemctl restart rollcalld")  # As at boot, it starts before Consul.
    assert http_ports(host) == [8511]
    socket.create_server(("127.0.0.1", 8500)).close()

    host.path(CONFIG).write_text("[http]\nlisten = 127.0.0.1:8500\n")
    host.run("systemctl restart rollcalld")
    assert http_ports(host) == [8500]


def test_a_consul_that_starts_at_the_next_boot_keeps_its_port(host):
    host.path("/etc/systemd/system/consul.service").write_text(
        "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n")
    host.run("systemctl enable consul")
    assert "are at 127.0.0.1:8510" in configure(host)
    wait_until(lambda: http_ports(host) == [8510])


def test_only_consul_moves_the_port_at_an_upgrade(host):
    assert "Consul" not in configure(host) + configure(host, "4.0.0")
    assert http_ports(host) == [8500]
    host.run("systemctl stop rollcalld")
    with socket.create_server(("127.0.0.1", 8500)):
        assert "Consul" not in configure(host, "4.0.0")

    host.run("""systemctl stop rollcalld; install $(command -v nc) /root/consul
        systemd-run --unit consul /root/consul -lk 127.0.0.1 8500""")
    wait_until(lambda: "consul" in host.run("ss -Hltnp"))
    host.run("systemctl start rollcalld; touch /run/rollcall/replace")  # The next reload starts the new program.
    assert "are at 127.0.0.1:8510" in configure(host, "4.0.0")
    wait_until(lambda: http_ports(host) == [8510])
    assert "Consul" not in configure(host, "4.0.0")
