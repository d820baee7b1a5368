"""A company's DNS in network namespaces: hosts for rollcall nodes, and a site with a signed parent zone and a resolver.

The parent is the root zone, with the names of example.org in it. The resolvers iterate from there and validate."""

import contextlib
import os
import re
import socket
import subprocess
import textwrap
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype

from cluster import Cluster
from hosts import NETWORK, Hosts
from source_tree import source_path
from tools import Tool
from waiting import wait_until

DOMAIN = "service.example.org"
NODES = [f"{NETWORK}{n}" for n in (1, 2, 3)]
RESOLVER, PRIMARY, SECONDARY, PARENT = (f"{NETWORK}{n}" for n in (4, 11, 12, 53))
ROOT = f"$TTL 3600\n@ SOA a.root. admin 1 1h 1h 1w 1h\n@ NS a.root.\na.root. A {PARENT}\n$ORIGIN example.org.\n" \
       "www A 192.0.2.80\n"

# program: (arguments, configuration). OPTIONS and LINES stand for what an administrator adds.
RESOLVERS = {
    "named": (["-g", "-n1", "-c", "CONFIG"], """options { directory "DIRECTORY"; listen-on { ADDRESS; };
  listen-on-v6 { none; }; pid-file none; session-keyfile none; dnssec-validation yes; OPTIONS };
controls { };
trust-anchors { . static-ds TAG 13 2 "DIGEST"; };
zone "." { type hint; file "../hints"; };
LINES"""),
    "unbound": (["-d", "-c", "CONFIG"], """server:
  interface: ADDRESS
  access-control: 0.0.0.0/0 allow
  username: ""
  chroot: ""
  directory: "DIRECTORY"
  pidfile: ""
  use-syslog: no
  root-hints: "../hints"
  trust-anchor: ". DS TAG 13 2 DIGEST"
OPTIONS
LINES"""),
    "pdns_recursor": (["--config-dir=DIRECTORY"], f"""local-address=ADDRESS
socket-dir=.
hint-file=../hints
lua-config-file=recursor.lua
dnssec=validate
security-poll-suffix=
threads=1
dont-query=10.0.0.0/8, !{PARENT} OPTIONS
LINES"""),
    "kresd": (["-n", "-c", "CONFIG", "DIRECTORY"], f"""net.listen('ADDRESS')
cache.size = 10 * MB
modules.load('hints')
hints.root({{['a.root.'] = '{PARENT}'}})
trust_anchors.remove('.')
trust_anchors.add('. DS TAG 13 2 DIGEST')
LINES"""),
    "coredns": (["-conf", "CONFIG"], f". {{\n bind ADDRESS\n cache\n forward . {PARENT}\n}}\nLINES"),
    "dnsmasq": (["-k", "-C", "CONFIG"], f"listen-address=ADDRESS\nbind-interfaces\nno-resolv\nno-hosts\nuser=root\n"
                                        f"pid-file=\nlog-facility=-\nstop-dns-rebind\nserver={PARENT}\n"
                                        "rebind-domain-ok=/www.example.org/\nLINES"),
}


def guide_block(start):
    """Returns the code block of the guide that begins with `start`, with this network's addresses."""
    guide = Path(source_path("docs/dns.md")).read_text(encoding="utf-8")
    block = re.search(rf"\n\n( {{4}}{re.escape(start)}.*\n( {{4}}.*\n)*)", guide)[1]
    return textwrap.dedent(block).replace("10.0.0.", NETWORK)


def commented_lines(snippet):
    """Returns the lines that the comments of a snippet ask for in another file."""
    return "\n".join(re.findall(r"^(?://|#) {5}(.*)", snippet, re.M))


class CompanyDns:
    def __init__(self, directory):
        self.directory, self.processes, self.cluster, self.resolver = directory, [], None, None
        self.hosts = Hosts(4)
        self.site = self.hosts[3]
        for address in PRIMARY, SECONDARY, PARENT:
            self.site.run("ip", "address", "add", f"{address}/24", "dev", "eth0")

    def start(self, name, *args, **kw):
        """Starts a program at the site."""
        tool = Tool(name)
        command = [tool.program, *map(str, args)]
        tools = os.environ.get("ROLLCALL_TEST_TOOLS")
        if name == "kresd" and tools and tool.program.startswith(tools):  # It loads files from fixed paths.
            mount = f"mount -t overlay -o lowerdir=/usr:{tools}/usr overlay /usr"
            command = ["unshare", "--mount", "sh", "-c", mount + ' && exec "$@"', "sh", *command]
        return self.run_logged(command, env=tool.env, **kw)

    def run_logged(self, command, **kw):
        with self.site, open(self.directory / "log", "ab") as log:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **kw))
        return self.processes[-1]

    def start_parent(self, records=""):
        d = self.directory
        (d / "hints").write_text(f". 3600 NS a.root.\na.root. 3600 A {PARENT}\n")
        (d / "root").write_text(ROOT + records)
        key = Tool("ldns-keygen").run("-a", "ECDSAP256SHA256", "-k", ".", cwd=d).stdout.strip()
        Tool("ldns-signzone").accepts("-o", ".", "-i", "20200101", "-f", d / "signed", d / "root", d / key)
        self.key_tag, _, _, self.digest = (d / f"{key}.ds").read_text().split()[3:7]
        config = f'server:\n ip-address: {PARENT}\n zonesdir: "{d}"\n xfrdir: "{d}"\n rrl-ratelimit: 0\n'
        config += "".join(f' {name}: ""\n' for name in ("username", "database", "pidfile", "xfrdfile", "zonelistfile"))
        config += "zone:\n name: .\n zonefile: signed\nremote-control:\n control-enable: no\n"
        (d / "nsd.conf").write_text(config)
        self.wait_answer(self.start("nsd", "-d", "-c", d / "nsd.conf"), PARENT)

    def start_resolver(self, program, lines="", options="", address=RESOLVER):
        directory = self.directory / f"{program}-{address}"
        directory.mkdir(exist_ok=True)
        config = directory / "recursor.conf"
        values = {"CONFIG": config, "DIRECTORY": directory, "ADDRESS": address, "TAG": self.key_tag,
                  "DIGEST": self.digest, "OPTIONS": options, "LINES": lines}
        if program == "coredns":
            values["LINES"] = lines.replace("{\n", f"{{\n bind {address}\n", 1)

        def fill(text):
            return re.sub("|".join(values), lambda m: str(values[m[0]]), text)

        arguments, text = RESOLVERS[program]
        config.write_text(fill(text))
        (directory / "recursor.lua").write_text(fill('clearTA(".")\naddTA(".", "TAG 13 2 DIGEST")\n')
                                                + commented_lines(lines))
        self.wait_answer(self.start(program, *map(fill, arguments), cwd=directory), address)
        self.resolver = self.processes[-1], (program, lines, options, address)

    def restart_resolver(self):
        process, arguments = self.resolver
        process.terminate()
        process.wait()
        self.start_resolver(*arguments)

    def wait_answer(self, process, address):
        def answers():
            assert process.poll() is None, self.log()
            return self.lookup("www.example.org", at=address, timeout=1) == ["192.0.2.80"]
        wait_until(answers, what=f"{address} answers")

    def start_cluster(self, listen="127.0.0.1:53,ADDRESS:53", options=None):
        """Starts a node on each of three hosts. They have the services s0 to s31."""
        self.cluster = Cluster(nodes=0, hosts=[self.hosts[0]],
                               options={"dns.domain": DOMAIN, "registry.insecure": "yes", **(options or {})})
        self.cluster.start()
        for n in range(3):
            self.add_node(n, listen)
        with self.hosts[0]:
            for n in range(32):
                self.cluster[0].call("REGISTER", f"s{n}", f"10.9.0.{n + 1}", 80, "TTL", 0)
        return self.cluster

    def add_node(self, n, listen, **kw):
        address = self.hosts[n].address
        with self.hosts[n]:
            return self.cluster.add(f"n{n}", dns=listen.replace("ADDRESS", address), registry=f"{address}:5380",
                                    domain=DOMAIN, **kw)

    def query(self, name, kind="A", at=RESOLVER, timeout=15, port=53, tries=1, **kw):
        """Repeats the query on the same socket, as glibc does."""
        query = dns.message.make_query(name, kind, **kw)
        with self.site, socket.socket(type=socket.SOCK_DGRAM) as s:
            s.setblocking(False)
            for _ in range(tries - 1):
                with contextlib.suppress(dns.exception.Timeout):
                    return dns.query.udp(query, at, 3, port, sock=s)
            return dns.query.udp_with_fallback(query, at, timeout, port, udp_sock=s)[0]

    def lookup(self, name, kind="A", **kw):
        """Returns the sorted records, or the name of the error."""
        try:
            response = self.query(name, kind, **kw)
        except (dns.exception.Timeout, OSError):
            return "timeout"
        if response.rcode() != dns.rcode.NOERROR:
            return dns.rcode.to_text(response.rcode())
        rdtype = dns.rdatatype.from_text(kind)
        return sorted(r.to_text() for rrset in response.answer for r in rrset if rrset.rdtype == rdtype)

    def log(self):
        path = self.directory / "log"
        return path.read_text(errors="replace")[-6000:] if path.exists() else ""

    def close(self):
        for process in reversed(self.processes):
            process.terminate()  # SIGKILL would leave NSD's child processes running.
            process.wait()
        print(self.log())
        errors = self.cluster.stop() if self.cluster is not None else []
        if self.cluster is not None:
            self.cluster.clean()
        self.hosts.close()
        assert not errors
