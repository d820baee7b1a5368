"""A purge of the server's package loses nothing. dpkg runs the real maintainer scripts, on a host with its own /etc and
/var/lib."""

from pathlib import Path

import pytest

from source_tree import source_path

pytestmark = pytest.mark.extended

CONFIG = "/etc/rollcall/rollcalld.conf"
SHIPPED, EDITED = "# shipped\n", "[access]\nclosed = yes\n"
CONTROL = "Package: rollcall-server\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n"
INSTALL, PURGE = "dpkg -i /run/package.deb", "dpkg --purge rollcall-server"


@pytest.fixture
def host(boot):
    [host] = boot("a")
    host.run("mkdir -p /var/lib/dpkg /run/package/DEBIAN /run/package/etc/rollcall; touch /var/lib/dpkg/status\n"
             "rm -rf /etc/rollcall/* /etc/dpkg/dpkg.cfg* /run/systemd/system")
    host.run(f"[ {host.etc} = /etc/rollcall ] || {{ rm -r {host.etc}; ln -s /etc/rollcall {host.etc}; }}")
    files = {"DEBIAN/control": CONTROL, "DEBIAN/conffiles": CONFIG + "\n", CONFIG: SHIPPED}
    for script in Path(source_path("contrib/debian")).glob("rollcall-server.p*"):
        files[f"DEBIAN/{script.suffix[1:]}"] = script.read_text()
    for name, text in files.items():
        host.path(f"/run/package/{name}").write_text(text)
    host.run("chmod 755 /run/package/DEBIAN /run/package/DEBIAN/p*; dpkg-deb -b /run/package /run/package.deb")
    host.run(INSTALL)
    return host


def configuration(host):
    return {path.name: path.read_text() for path in host.path("/etc/rollcall").glob("rollcalld.conf*")}


def with_server(host, script):
    return host.run(f"systemctl start rollcalld; {script}; systemctl stop rollcalld")


def test_new_installation_finds_what_a_purge_has_left(host):
    host.path(CONFIG).write_text("[dns]\nttl = 7s\n")
    host.run(f"chmod 640 {CONFIG}")
    with_server(host, "rollcall token create ops admin --yes; rollcall register db 10.0.0.1 80 --ttl 0")
    files = "cd /etc/rollcall; sha256sum local-a*.token rollcalld.conf*; stat -c '%a %G' *"
    before = host.run(files).stdout
    for step in PURGE, INSTALL:
        host.run(step)
        assert host.run(files).stdout == before
    done = with_server(host, "dig +noall +answer @127.0.0.1 db.service.local; redis-cli -p 5380 LIST db")
    assert done.stdout.split()[:6] == ["db.service.local.", "7", "IN", "A", "10.0.0.1", "NOAUTH"]


def test_purge_prints_a_command_that_deletes_the_rest(host):
    host.path(CONFIG).write_text(EDITED)
    host.run("mkdir /var/backups/rollcall; touch /var/backups/rollcall/a /etc/rollcall/local-{admin,agent}.token")
    [command] = [line for line in host.run(PURGE).stderr.splitlines() if "sudo rm" in line]
    host.run(command.replace("sudo", ""))
    assert host.run("find /etc/rollcall/ /var/lib /var/backups -mindepth 1 -path '*rollcall*'").stdout == ""


def test_purge_deletes_a_configuration_that_nobody_has_edited(host):
    host.run(PURGE)
    assert configuration(host) == {}
    host.run(INSTALL)
    assert configuration(host) == {"rollcalld.conf": SHIPPED}


def test_installation_after_a_removal_keeps_later_edits(host):
    host.path(CONFIG).write_text("# outdated\n")
    host.run("dpkg --remove rollcall-server")
    host.path(CONFIG).write_text(EDITED)
    host.run(INSTALL)
    assert configuration(host) == {"rollcalld.conf": EDITED}


def test_purge_of_an_interrupted_installation_keeps_the_configuration(host):
    host.path(CONFIG).write_text(EDITED)
    host.run(f"{PURGE}; dpkg --unpack /run/package.deb; {PURGE}")
    assert configuration(host) == {"rollcalld.conf": EDITED}
