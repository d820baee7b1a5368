"""Hosts with servers and with daemons that nothing checks, for the tests of the server's SYNs."""

import json
import re
import socket
import time
from pathlib import Path

from agent_site import AgentSite, served
from etcd_server import Etcd
from listing import listed, pairs
from tools import Tool
from waiting import wait_until

OPEN = {"registry.insecure": "yes", "http.insecure": "yes"}
PORT = 80
INTERVAL_S = 10  # between two SYNs to one address


class PortSite(AgentSite):
    """The servers are on the first hosts. Other methods take the number of a host."""

    def start_server(self, make_server, number=0, through=(), programs=None, **options):
        with self.network[number] as host:
            self.servers.append(make_server(registry=f"{host.address}:5380", dns=f"{host.address}:53",
                                            http=f"{host.address}:8500", options={**OPEN, **options}, through=through,
                                            programs=programs))
        return self.servers[-1]

    def start_cluster(self, make_server, n_nodes, first_programs=None):
        """etcd is on host 0, whose node may run the programs of another release."""
        self.etcd = self.enter_context(Etcd(hosts=[self.network[0]]))
        for number in range(n_nodes):
            self.start_server(make_server, number, programs=first_programs if number == 0 else None, **{
                "store.type": "etcd", "etcd.endpoints": self.etcd.endpoints, "etcd.node": f"node{number}"})
        for s in self.servers:
            wait_until(lambda: s.log().count("event=node_connected") >= n_nodes - 1)

    def address(self, number):
        return self.network[number].address

    def daemon(self, number, address="", port=PORT):
        """Returns a listening socket. Closing it is a crash."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with self.network[number]:
            return self.enter_context(socket.create_server((address, port), family=family, backlog=4096))

    def udp_daemon(self, number, port):
        with self.network[number]:
            self.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("", port))

    def register(self, service, number, *options, port=PORT, server=0):
        self.servers[server].call("REGISTER", service, self.address(number), port, "ID", f"h{number}", "TTL", 0,
                                  *options)

    def consul(self, number, path, body, server=0):
        self.network[number].run("curl", "-fsS", "--noproxy", "*", "-X", "PUT", "-d", json.dumps(body),
                                 f"{self.address(server)}:8500/v1/{path}")

    def nft(self, number, rules):
        with self.network[number]:
            Tool("nft").accepts(rules)

    def firewall(self, number, rule):
        self.nft(number, f"table inet wall {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")

    def limit_like_ufw(self, number, ports):
        """Adds the rules of `ufw limit PORT/tcp`. Returns a function that counts the rejected connections."""
        iptables = Tool("iptables-nft")
        if "LD_LIBRARY_PATH" in iptables.env:
            directories = (Path(path, "xtables") for path in iptables.env["LD_LIBRARY_PATH"].split(":"))
            iptables.env["XTABLES_LIBDIR"] = ":".join(map(str, directories))

        def run(arguments):
            with self.network[number]:
                return iptables.accepts(*arguments.split())
        for port in ports:
            rule = f"-A INPUT -p tcp --dport {port} -m conntrack --ctstate NEW -m recent"
            run(f"{rule} --set")
            run(f"{rule} --update --seconds 30 --hitcount 6 -j REJECT")
        return lambda: sum(map(int, re.findall(r"-c (\d+) \d+ -j REJECT", run("-S INPUT -v"))))

    def count_syns(self, number, port=PORT, source=None):
        """Returns a function that counts the SYNs which have arrived since, before any firewall. `port`
        may be a range."""
        table = f"count{port}"
        sender = "" if source is None else f"ip saddr {self.address(source)}"
        self.nft(number, f"table inet {table} {{ chain input {{ type filter hook input priority -10; "
                         f"{sender} tcp dport {port} tcp flags syn counter; }}; }}")

        def count():
            with self.network[number]:
                listing = Tool("nft").accepts("list", "table", "inet", table)
            return int(re.search(r"packets (\d+)", listing)[1])
        return count

    def instance(self, service, number, server=0):
        rows = listed(self.servers[server], service)
        return next((row for row in rows if self.address(number) in row["address"].split(",")), {})

    def results(self, service, number, server=0):
        return [pairs(tried)["result"] for tried in self.instance(service, number, server).get("tried", [])]

    def wait_results(self, service, number, *results, server=0):
        wait_until(lambda: self.results(service, number, server) == list(results),
                   what=f"the SYNs for {service} on host {number} find {results}")

    def served(self, service, server=0):
        with self.network[server]:
            return served(self.servers[server], service)

    def serves(self, service, *numbers, server=0):
        return self.served(service, server) == sorted(map(self.address, numbers))

    def wait_serves(self, service, *numbers, server=0):
        """Returns how many seconds that has taken."""
        start = time.monotonic()
        wait_until(lambda: self.serves(service, *numbers, server=server), what=f"{service} has the hosts {numbers}")
        return time.monotonic() - start

    def cli(self, *words, server=0):
        with self.network[server]:
            return self.servers[server].cli(*words, check=False).stdout
