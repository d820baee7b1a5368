"""An isolated host with a choice of local resolvers, a rollcalld with one service, and an upstream for public names.

The resolvers run as on Debian, but in a temporary directory. `includes` is the configuration that an administrator
would add."""

import json
import os

import dns.message
import dns.rcode
import dns.rdatatype

from lone_host import LoneHost
from tools import built_in_path
from upstream import ADDRESS, Upstream, found
from waiting import wait_until

SERVICE, SERVICE_ADDRESS, EXTERNAL = "web.service.local", "10.77.0.99", "www.example.org"
UPSTREAM = "10.78.0.1"  # the upstream for public names

BUS = """<busconfig>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
  </policy>
</busconfig>
"""

# DNSSEC validation is on, as in the packages. The test zone is unsigned, so it is exempt.
MAIN = {
    "unbound": ("unbound.conf", f"""server:
  interface: 127.0.0.2
  do-daemonize: no
  username: ""
  chroot: ""
  directory: "DIRECTORY"
  pidfile: ""
  use-syslog: no
  private-address: 10.0.0.0/8
  trust-anchor: ". DS 20326 8 2 E06D44B80B8F1D39A95C0B0D7C65D08458E880409BBC683457104237C7F8EC8D"
  domain-insecure: "example.org"
include: "INCLUDES"
forward-zone:
  name: "."
  forward-addr: {UPSTREAM}
remote-control:
  control-enable: no
"""),
    "dnsmasq": ("dnsmasq.conf", f"""listen-address=127.0.0.2
bind-interfaces
no-resolv
no-hosts
user=root
pid-file=
stop-dns-rebind
rebind-domain-ok=/example.org/
log-facility=-
dnssec
trust-anchor=.,20326,8,2,E06D44B80B8F1D39A95C0B0D7C65D08458E880409BBC683457104237C7F8EC8D
server={UPSTREAM}
server=/example.org/{UPSTREAM}
conf-file=INCLUDES
"""),
    "named": ("named.conf", f"""options {{
  directory "DIRECTORY";
  listen-on {{ 127.0.0.2; }};
  listen-on-v6 {{ none; }};
  pid-file none;
  forward only;
  forwarders {{ {UPSTREAM}; }};
  dnssec-validation auto;
  validate-except {{ "example.org"; EXCEPTED }};
}};
controls {{ }};
include "INCLUDES";
"""),
}
ARGUMENTS = {"unbound": ["-d", "-c"], "dnsmasq": ["--keep-in-foreground", "-C"], "named": ["-g", "-c"],
             "coredns": ["-conf"]}


def public_dns(query):
    """Resolves every name except nobody.* and *.local."""
    question = query.question[0]
    if question.name.to_text().endswith(".local.") or question.name.to_text().startswith("nobody."):
        answer = dns.message.make_response(query, recursion_available=True)
        answer.set_rcode(dns.rcode.NXDOMAIN)
        return answer
    return found(query) if question.rdtype == dns.rdatatype.A \
        else dns.message.make_response(query, recursion_available=True)


class ResolverHost(LoneHost):
    def __init__(self, directory, make_server, port=53, options=None, dev=True):
        super().__init__(str(directory))
        self.directory = str(directory)
        self._add_interface()
        # With a read-only /sys, NetworkManager does not wait for udev.
        self.wrapper[-2] = "mount -t sysfs -o ro sysfs /sys && " + self.wrapper[-2]
        # The doctor must not see this machine's own set-up of the local resolver.
        settings = os.path.dirname(built_in_path(os.environ["ROLLCALL"], "/resolver/name-servers"))
        if os.path.isdir(settings):
            os.mkdir(f"{directory}/resolver")
            self.wrapper[-2] = f"mount --bind {directory}/resolver {settings} && " + self.wrapper[-2]
        with self:
            self.public_dns = Upstream(public_dns, UPSTREAM, 53)
            self.public_dns.__enter__()
            self.server = make_server(dns=f"127.0.0.1:{port}", options=options or {"forward.upstreams": UPSTREAM},
                                      through=self.wrapper, dev=dev, config=None if dev else "")
            self.server.call("REGISTER", "web", SERVICE_ADDRESS, 80, "TTL", 0)

    def _add_interface(self):
        """systemd-resolved sends no queries without a non-loopback interface, and BIND listens only on addresses that
        are assigned to an interface."""
        self.run("ip", "address", "add", "127.0.0.2/8", "dev", "lo")
        self.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "peer")
        self.run("ip", "address", "add", f"{UPSTREAM}/24", "dev", "eth0")
        for link in ("peer", "eth0"):
            self.run("ip", "link", "set", link, "up")

    def write(self, name, text):
        path = os.path.join(self.directory, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8") as f:
            f.write(text)
        return path

    # ── name servers ──

    def start_logged(self, name, *args):
        with open(os.path.join(self.directory, "log"), "ab") as log:
            return self.start(name, *args, stdout=log, stderr=log)

    def start_resolver(self, name, includes="", excepted="", main=None):
        """Starts unbound, dnsmasq or named on 127.0.0.2. `excepted` extends BIND's validate-except list, and `main`
        replaces the main configuration."""
        file, text = (f"{name}.conf", main) if main else MAIN[name]
        text = text.replace("INCLUDES",
                            self.write("includes", includes)).replace("DIRECTORY",
                                                                      self.directory).replace("EXCEPTED", excepted)
        process = self.start_logged(name, *ARGUMENTS[name], self.write(file, text))
        self.write("resolv.conf", "nameserver 127.0.0.2\n")
        wait_until(lambda: process.poll() is not None or self.resolve(EXTERNAL) == [ADDRESS], what=f"{name} answers")
        assert process.poll() is None, self.log()
        return process

    def start_resolved(self, has_dhcp=False, unsigned="example.org\nlocal\n"):
        """Starts systemd-resolved. Its upstream comes from simulated DHCP, or from a file in
        run/systemd/resolved.conf.d, which is equivalent to the directory in /etc. `unsigned` replaces the default
        negative trust anchors."""
        dns = f"DNS={UPSTREAM}\n"
        if has_dhcp:
            number = self.output("cat", "/sys/class/net/eth0/ifindex").strip()
            self.write(f"run/systemd/netif/links/{number}",
                       f"ADMIN_STATE=configured\nOPER_STATE=routable\n{dns}LLMNR=no\nMDNS=no\n")
        self.write("run/systemd/resolved.conf.d/world.conf",
                   f"[Resolve]\n{'FallbackDNS=' if has_dhcp else dns}\nDNSSEC=yes\n")
        if unsigned:
            self.write("run/dnssec-trust-anchors.d/world.negative", unsigned)
        process = self.start_logged("systemd-resolved")
        self.write("resolv.conf", "nameserver 127.0.0.53\n")
        wait_until(lambda: process.poll() is not None or self.resolve(EXTERNAL) == [ADDRESS],
                   what="systemd-resolved answers")
        assert process.poll() is None, self.log()
        return process

    def start_bus(self):
        self.write("run/dbus/config", BUS)
        self.start_logged("dbus-daemon", "--config-file=/run/dbus/config", "--nofork", "--nopidfile")
        wait_until(lambda: os.path.exists(os.path.join(self.directory, "run/dbus/system_bus_socket")),
                   what="D-Bus is up")

    def start_network_manager(self):
        """Starts NetworkManager, which reads networkmanager/*.conf and writes run/NetworkManager/resolv.conf."""
        self.start_bus()
        main = self.write("NetworkManager.conf",
                          "[main]\nplugins=keyfile\ndns=default\nrc-manager=file\n[keyfile]\nunmanaged-devices=*\n")
        directory = os.path.dirname(self.write("networkmanager/empty.conf", ""))
        process = self.start_logged("NetworkManager", "--debug", f"--config={main}", f"--config-dir={directory}",
                                    f"--state-file={self.directory}/state", f"--pid-file={self.directory}/pid")
        wait_until(lambda: process.poll() is not None or "startup complete" in self.log(),
                   what="NetworkManager has started")
        assert process.poll() is None, self.log()
        return process

    def log(self):
        with open(os.path.join(self.directory, "log"), encoding="utf-8", errors="replace") as f:
            return f.read()

    # ── lookups and diagnostics ──

    def resolve(self, name):
        """Returns the IPv4 addresses that the system resolver finds for a name."""
        lines = self.output("getent", "ahostsv4", name).splitlines()
        return [line.split()[0] for line in lines if "STREAM" in line]

    def doctor(self, *args):
        """Runs `rollcall doctor` and returns (exit status, findings)."""
        code = 'text=$("$@"); printf "%s\\n" "$text" $?'
        command = [self.server.client, "-s", f"{self.server.registry_host}:{self.server.registry_port}", "doctor",
                   "--json", *args]
        text, status = self.output("sh", "-c", code, "sh", *command).rstrip().rsplit("\n", 1)
        return int(status), json.loads(text)

    def close(self):
        with self:
            self.public_dns.close()
        super().close()
