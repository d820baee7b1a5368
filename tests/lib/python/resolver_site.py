"""A host with the real systemd in a site whose name servers disagree, so that any detour changes a result."""

import contextlib
import json
import re
import shutil
from pathlib import Path

import dns.rdatatype
import dns.reversename
import dns.rrset
import pytest

import hosts
import tools
from local_resolver import build_musl_client
from systemd_host import SystemdHost
from upstream import Upstream, failed
from waiting import wait_until

HOST, ROUTER, LAB_DNS, SERVER, OPEN_DNS = (f"{hosts.NETWORK}{n}" for n in range(1, 6))
WEB, WEB_ADDRESS = "web.service.local", "10.99.0.80"  # The site has a PTR record for it,
DB_ADDRESS = "10.99.0.81"  # but none for this one.
ENABLE = f"rollcall resolver enable -s {SERVER}:5380"
DISABLE = "rollcall resolver disable"
RESOLV_CONF = "/etc/resolv.conf"

# Each name has a record or an RCODE.
PUBLIC = {"www.example.com": "A 203.0.113.7", "203.0.113.7": "PTR www.example.com."}
BLOCKED = {"refused.example.com": "REFUSED", "bogus.example.com": "SERVFAIL", "denied.example.com": "NXDOMAIN",
           "null.example.com": "A 0.0.0.0"}
INTERNAL = {"wiki.corp.example": "A 10.99.0.1", "10.99.0.1": "PTR wiki.corp.example.",
            WEB_ADDRESS: "PTR machine.corp.example.", "nas.home.arpa": "A 10.99.0.2", "build.test": "A 10.99.0.3"}
LAB = {"scope.lab.example": "A 10.98.0.1"}
UNFILTERED = {name: "A 198.51.100.66" for name in [*BLOCKED, "missing.example.com"]}

# What Docker sets up for its default bridge, and one container on it.
BRIDGE = """
ip link add docker0 up type bridge
ip address add 172.17.0.1/16 broadcast + dev docker0
ip netns add container
ip link add veth0 up master docker0 type veth peer name eth0 netns container
ip -n container address add 172.17.0.2/16 dev eth0
ip -n container link set eth0 up
ip -n container route add default via 172.17.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
MASQUERADE = """add table ip nat
add chain ip nat postrouting { type nat hook postrouting priority 100; }
add rule ip nat postrouting ip saddr 172.17.0.0/16 oifname != docker0 masquerade
"""
BUS = """<busconfig><type>system</type><listen>systemd:</listen><auth>EXTERNAL</auth>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
</policy></busconfig>"""


def serve(records):
    """Returns a handler for an Upstream that denies all other names."""
    def answer(query):
        question = query.question[0]
        name = question.name.to_text(omit_final_dot=True).lower()
        if question.rdtype == dns.rdatatype.PTR:
            name = dns.reversename.to_address(question.name)
        name = re.sub(r"^www\d+", "www", name)  # for names that no cache has
        kind, _, data = {".": "NOERROR", **records}.get(name, "NXDOMAIN").partition(" ")
        response = failed("NOERROR" if data else kind)(query)
        if data and question.rdtype == dns.rdatatype.from_text(kind):
            response.answer.append(dns.rrset.from_text(question.name, 1, "IN", kind, data))
        return response
    return answer


class ResolverSite(contextlib.ExitStack):
    """The host asks the router, which blocks some names. The rollcall server has an upstream that blocks none."""

    def start(self, make_server, directory):
        if reason := hosts.skip_reason():
            pytest.skip(reason)
        tools.Tool("musl-gcc")
        self.lan = self.enter_context(contextlib.closing(hosts.Hosts(5)))
        self.name_servers = {}  # by address
        self.add_name_server(1, PUBLIC | BLOCKED | INTERNAL)
        self.add_name_server(2, PUBLIC | BLOCKED | LAB)
        self.add_name_server(4, PUBLIC | UNFILTERED | LAB)
        self.make_server, self.server = make_server, None
        self.start_server()
        self.host = self.enter_context(SystemdHost(self.lan[0], directory))
        shutil.copy(build_musl_client(directory), self.host.path("/usr/local/bin"))
        self.list_servers(ROUTER)

    def add_name_server(self, number, records, port=53):
        self.enter_context(self.lan[number])  # It must also be closed in its namespace.
        address = self.lan[number].address
        self.name_servers[address] = self.enter_context(Upstream(serve(records), host=address, port=port))

    def start_server(self, config=""):
        with self.lan[3]:
            if self.server:
                self.server.stop()
            self.server = self.make_server(config=config, dns=f"{SERVER}:53", registry=f"{SERVER}:5380", http=None,
                                           options={"registry.insecure": "yes", "forward.upstreams": OPEN_DNS})
            self.server.call("REGISTER", "web", WEB_ADDRESS, 80, "TTL", 0)
            self.server.call("REGISTER", "db", DB_ADDRESS, 5432, "TTL", 0)

    # ── setting up the host ──

    def write(self, name, text):
        path = self.host.path(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def list_servers(self, *addresses):
        self.write(RESOLV_CONF, "search corp.example\n" + "".join(f"nameserver {each}\n" for each in addresses))

    def install(self, name, program=None):
        """Puts a third-party program on the host's search path."""
        tool = tools.Tool(program or name)
        libraries = tool.env.get("LD_LIBRARY_PATH", "")
        extensions = "".join(str(each) for path in libraries.split(":") for each in Path(path).glob("xtables"))
        variables = f"LD_LIBRARY_PATH={libraries}" + (f" XTABLES_LIBDIR={extensions}" if extensions else "")
        self.write(f"/usr/local/bin/{name}", f'#!/bin/sh\n{variables} exec {tool.program} "$@"\n').chmod(0o755)

    def start_unit(self, name, command, kind="exec", after=""):
        """The unit also starts at boot. systemd could take a forking program's parent for the main process, and stop
        the unit when that exits."""
        self.write(f"/etc/systemd/system/{name}.service", f"[Unit]\nAfter={after}\nBefore=default.target\n"
                   f"[Service]\nType={kind}\nGuessMainPID=no\nExecStart={command}\n"
                   "[Install]\nWantedBy=default.target\n")
        self.host.run(f"systemctl enable {name}; systemctl restart {name}")

    def start_dnsmasq(self, options=""):
        self.install("dnsmasq")
        self.start_unit("dnsmasq", "dnsmasq --conf-file= --pid-file=/run/dnsmasq.pid --listen-address=127.0.0.1 "
                        f"--bind-interfaces --local=/lan/ --host-record=printer.lan,10.97.0.1 {options}", "forking")

    def start_resolved(self, settings="", link=f"DNS={ROUTER}", second_link=None):
        """Starts systemd-networkd and systemd-resolved. The arguments are lines of their files."""
        for program in "systemd-resolved", "resolvectl":
            self.install(program)
        network = "[Match]\nName={}\n[Network]\nLinkLocalAddressing=no\nAddress={}/24\n{}\n"
        self.write("/etc/systemd/network/eth0.network", network.format("eth0", HOST, link))
        if second_link:
            self.host.run("echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter")
            self.host.run("echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore; ip link add eth1 link eth0 type macvlan")
            self.write("/etc/systemd/network/eth1.network", network.format("eth1", f"{HOST}00", second_link))
        self.write("/etc/bus.conf", BUS)
        self.host.run("id systemd-resolve || useradd --system --no-log-init systemd-resolve")
        self.write("/etc/systemd/system/dbus.socket", "[Socket]\nListenStream=/run/dbus/system_bus_socket\n")
        self.write("/etc/systemd/system/dbus.service.d/socket.conf", "[Unit]\nRequires=dbus.socket\n")
        self.start_unit("dbus", "dbus-daemon --config-file=/etc/bus.conf", "notify")
        self.start_unit("flush", "ip address flush label eth*", "oneshot", "dbus.service")
        self.start_unit("systemd-networkd", "/lib/systemd/systemd-networkd", "notify", "flush.service")
        self.start_unit("online", "/lib/systemd/systemd-networkd-wait-online", "oneshot", "systemd-networkd.service")
        self.configure_resolved(settings)
        self.list_servers("127.0.0.53")
        self.write("/etc/hosts", "127.0.0.1 localhost\n")  # As in cloud images, systemd-resolved names the host.

    def configure_resolved(self, settings):
        self.write("/etc/systemd/resolved.conf", f"[Resolve]\nFallbackDNS=\nLLMNR=no\nDNSSEC=no\n{settings}\n")
        self.start_unit("systemd-resolved", "systemd-resolved", "notify", "online.service")

    # ── observing it ──

    def look_up(self, name, prefix=""):
        """Returns what glibc finds, and what musl finds. For an address, that is only glibc's name."""
        if name[0].isdigit():
            return self.host.attempt(f"getent hosts {name}").stdout.split()[1:]
        glibc = self.host.attempt(f"{prefix} getent ahosts {name}").stdout
        musl = self.host.run(f"{prefix} look_up <<<{name}")
        return {line.split()[0] for line in glibc.splitlines()}, set(musl.split())

    def resolves(self, name, *addresses, prefix=""):
        return self.look_up(name, prefix) == (set(addresses), set(addresses))

    def wait_for_services(self):
        wait_until(lambda: self.resolves(WEB, WEB_ADDRESS))

    def settings(self):
        """Returns what a command that fails must leave as it was."""
        return self.host.run(f"""cat {RESOLV_CONF}; stat -c %a {RESOLV_CONF}; hostname -I; ip netns list
            find /etc/resolv* /etc/dhcp /etc/systemd {self.host.etc} ! -type d | sort
            systemctl list-units --state=active --plain --no-legend 'rollcall*'""")

    def complaints(self, prefix=""):
        """Returns the doctor's warnings and errors about the local resolver, with their advice."""
        findings = json.loads(self.host.attempt(f"{prefix} rollcall -s {SERVER}:5380 doctor --json").stdout)
        return "".join(f"{f['state']}: {f['message']}\n{f.get('advice', '')}"
                       for f in findings if f["check"] == "resolver" and f["state"] != "ok")
