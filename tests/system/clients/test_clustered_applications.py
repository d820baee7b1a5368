"""Runs the recipes that need no packaged unit as printed, with the real programs on hosts that start 10 s apart.
tests/system/interop puts the programs into PEERS/applications. tests/install/applications runs the other recipes."""

import contextlib
import os
import re
import time
from pathlib import Path

import pytest

import hosts
from guide import Terminal, steps
from source_tree import source_path
from tools import Tool
from waiting import wait_until

pytestmark = [pytest.mark.interop, pytest.mark.seconds(600)]

APART_S = 10
PATIENCE_S = 240
SERVER = f"{hosts.NETWORK}1"
TOKEN = "0123456789abcdef0123456789abcdef"
# This does what installing the packages would, but only in the host's own mount namespace.
INSTALL_DEBIAN = "mount -t overlay none -o lowerdir=/usr:$APPLICATIONS/debian/usr /usr && mount -t tmpfs none /var/log"


def blocks(heading):
    text = Path(source_path("docs/applications.md")).read_text(encoding="utf-8")
    section = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.M | re.S)


def eventually(host, command, expected="..."):
    wait_until(lambda: host.prints(f"sleep 1; {command}", expected), deadline=PATIENCE_S, what=command)


class RecipeSite:
    """A server, and application hosts with an agent each. `members` has the terminals of the live ones."""

    def __init__(self, network, server, directory):
        self.network, self.server, self.directory = network, server, directory
        self.members = []
        self.install = "true"

    def add_host(self, n):
        name = f"app{len(self.network)}"
        (self.directory / name).mkdir()
        terminal = Terminal(self.directory / name)
        self.members.append(terminal)
        terminal.host.run("ip", "address", "delete", f"{SERVER}/24", "dev", "lo")
        self.network.add(terminal.host)
        print(f"exec unshare --uts sh -c 'hostname {name} && exec bash'", file=terminal.shell.stdin, flush=True)
        terminal.install()
        terminal.run("umask 022; unset {http,https}_proxy")  # as in the unit of a daemon
        terminal.write("/etc/resolv.conf", f"nameserver {SERVER}")
        terminal.run(f"echo 127.0.1.1 {name} >>/etc/hosts")
        terminal.run(f"echo {TOKEN} | install -m 600 /dev/stdin /etc/rollcall/token")
        terminal.write("/etc/rollcall/client.conf",
                       f"[client]\nserver = {SERVER}:5380\ntoken_file = /etc/rollcall/token")
        terminal.run(f"N={n} HOME=$PWD APPLICATIONS=$ROLLCALL_TEST_PEERS/applications; "
                     f"PATH=$APPLICATIONS/bin:$PATH:{os.path.dirname(Tool('etcd').program)}; {self.install}")
        # The application is not the host's oldest instance.
        terminal.write("/etc/rollcall/services.d/exporter.json", '{"service": {"name": "exporter", "port": 9100}}')
        terminal.start("rollcall agent --services /etc/rollcall/services.d --engine none")
        terminal.wait("cat job", "... event=registered ...")
        return terminal

    def start_members(self, service, commands):
        for n in 1, 2, 3:
            if n > 1:
                time.sleep(APART_S)
            self.add_host(n).run(commands)
        self.wait_served(service)
        return self.members[0]

    def replace_third_host(self):
        """Returns a new host. The old one dies without a word, and its instances are still registered."""
        old = self.members.pop()
        self.network.cut(old.host.number)
        old.shell.kill()
        old.shell.wait()
        return self.add_host(3)

    def wait_served(self, service):
        expected = [member.host.address for member in self.members]
        wait_until(lambda: sorted(self.server.query_records(self.server.name("all", service))) == expected,
                   deadline=PATIENCE_S, what=f"{service} has {expected}")

    def close(self):
        for member in self.members:
            member.shell.kill()
            member.shell.wait()


@pytest.fixture
def site(server, tmp_path):
    with contextlib.closing(hosts.Hosts(1)) as network, network[0]:
        (tmp_path / "tokens").touch(mode=0o600)
        (tmp_path / "tokens").write_text(f"hosts {TOKEN} write=*\n")
        s = server(dns=f"{SERVER}:53", registry=f"{SERVER}:5380",
                   options={"registry.lease_default": None, "access.tokens": tmp_path / "tokens"})
        with contextlib.closing(RecipeSite(network, s, tmp_path)) as result:
            yield result


def test_etcd_with_srv_records(site):
    example = "\n".join(text for text, _ in steps("docs/dns.md") if "etcd" in text)
    site.start_members("etcd", f"{{ {example}\n}} &")
    for member in site.members:
        member.run("etcdctl member list | grep -c ', started,'", "3")


def test_mongodb(site):
    start, initiate, url = blocks("MongoDB")
    write_to_all = (f"python3 -c \"import pymongo; pymongo.MongoClient('{url.strip()}', w=3, timeoutMS=20000)"
                    ".test.items.insert_one({})\"")
    first = site.start_members("db", start)
    first.run(initiate)
    eventually(first, write_to_all)
    site.replace_third_host().run(start)
    site.wait_served("db")
    eventually(first, write_to_all)


def test_postfix_keeps_mail_for_an_empty_name(site):
    """The remedy of docs/applications.md."""
    site.install = INSTALL_DEBIAN + """ && mount -t tmpfs -o mode=755 none /var/spool &&
        mkdir /var/spool/postfix && cp -RT $APPLICATIONS/debian/etc/postfix /etc/postfix &&
        cp /usr/share/postfix/master.cf.dist /etc/postfix/master.cf && : >/etc/postfix/main.cf &&
        echo postfix:x:64003:64003::/:/bin/false >>/etc/passwd &&
        printf 'postfix:x:64003:\\npostdrop:x:64004:\\n' >>/etc/group"""
    host = site.add_host(1)
    host.run("postconf -F '*/*/chroot=n' && postconf myhostname=app1.example maillog_file=/var/log/mail "
             "'transport_maps=inline:{example.com=smtp:[mail.service.local]}' && postfix start")

    def send(user, status):
        host.run(f"sendmail {user}@example.com")
        host.wait(f"grep 'to=<{user}@' /var/log/mail", f"... status={status} ...")

    send("before", "bounced")
    for text, _ in steps("docs/applications.md"):
        if text.startswith("sudo post"):
            host.run(text)
    send("missing", "deferred")
    host.run("rollcall register mail 25 --check 'ttl 1h'")
    send("empty", "deferred")
