"""Compares the responses for random zones with those of BIND, Knot DNS and NSD.

Each part of a response must equal that of the peers wherever the three agree on it. These deliberate differences are
removed first: the SOA serial, the order of records, and the zone's own NS records in the authority section, with their
addresses. ANY is not queried, because RFC 8482 leaves its answer to the server.

Responses are parsed here, because dnspython would take most of the run time."""

import collections
import contextlib
import random
import struct
import subprocess

import dns.message
import pytest
from dns_client import DnsClient
from ports import free_port
from tools import Tool
from waiting import wait_until

A, NS, CNAME, SOA, PTR, MX, TXT, AAAA, SRV, DNAME, OPT, DS = 1, 2, 5, 6, 12, 15, 16, 28, 33, 39, 41, 43
QUERY_TYPES = (A, A, A, NS, CNAME, SOA, PTR, MX, MX, TXT, AAAA, SRV, DNAME, DS)
NAME_OFFSETS = {NS: 0, CNAME: 0, PTR: 0, DNAME: 0, MX: 2, SRV: 6}
LABELS = ("a", "b", "c", "d", "e-f", "e_f", "*")
LONG_NAME = ".".join(["l" * 61] * 4) + ".out."  # as a DNAME target, it leaves room for one short label
ZONES, QUERIES_PER_ZONE, WINDOW = 8, 1250, 50

# For each peer: its arguments, its configuration, and the configuration of one zone.
PEERS = {
    "named": (["-g", "-n1"], """controls {{ }};
options {{ directory "{directory}"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; pid-file none;
  session-keyfile none; recursion no; notify no; dnssec-validation no; check-names primary ignore;
  check-integrity no; }};
""", 'zone "{apex}" {{ type primary; file "{apex}zone"; }};\n'),
    "knotd": ([], """server:
  listen: 127.0.0.1@{port}
  rundir: {directory}
database:
  storage: {directory}
zone:
""", "  - domain: {apex}\n    file: {directory}/{apex}zone\n"),
    "nsd": (["-d"], """server:
  ip-address: 127.0.0.1@{port}
  username: ""
  database: ""
  pidfile: ""
  xfrdfile: ""
  zonelistfile: {directory}/list
  xfrdir: {directory}
  zonesdir: {directory}
  rrl-ratelimit: 0
remote-control:
  control-enable: no
""", "zone:\n  name: {apex}\n  zonefile: {apex}zone\n"),
}


class Zone:
    """A random zone with few distinct labels, so that names, wildcards and targets often meet."""

    def __init__(self, rng, apex):
        self.rng, self.apex = rng, apex
        self.owners = sorted({self.below(apex, rng.choice((1, 2, 2, 3, 3, 4))) for _ in range(rng.randint(10, 90))})
        lines = ["@ 300 SOA ns.out. admin 1 3600 600 86400 5", "@ 300 NS ns.out."]
        for owner in self.owners:
            for rdtype in self.types(owner):
                ttl, count = rng.randint(10, 999), 1 if rdtype in ("CNAME", "DNAME") else rng.randint(1, 3)
                lines += [f"{owner} {ttl} {rdtype} {self.rdata(owner, rdtype)}" for _ in range(count)]
        self.text = "\n".join(lines) + "\n"

    def below(self, name, depth):
        return ".".join([*self.rng.choices(LABELS, k=depth), name])

    def name(self):
        """Returns an owner name, or a name above, beside or below one."""
        name = self.rng.choice(self.owners)
        if self.rng.random() < 0.3:
            name = name.split(".", 1)[1]
        return self.below(name, self.rng.choice((0, 0, 0, 1, 1, 2))).replace("*", self.rng.choice("*x"))

    def types(self, owner):
        choices = [["A"], ["A", "AAAA"], ["AAAA", "TXT"], ["A", "MX"], ["SRV", "PTR"], ["CNAME"], ["CNAME"]] * 2
        if not owner.startswith("*"):  # BIND rejects NS at a wildcard, and DNAME there is undefined.
            choices += [["NS"], ["NS", "DS", "A"]]
            if not any(other.endswith("." + owner) for other in self.owners):  # Knot and NSD reject such a DNAME.
                choices += [["DNAME"], ["DNAME"], ["DNAME", "A"]]
        return self.rng.choice(choices)

    def rdata(self, owner, rdtype):
        n, target = self.rng.randint(1, 250), self.name() if self.rng.random() < 0.9 else "host.out."
        if rdtype == "NS" and n % 2:
            target = self.rng.choice([other for other in self.owners if other.endswith(owner)])
        if rdtype == "DNAME":
            target = self.rng.choice((target, target, target, self.apex, self.apex, LONG_NAME))
        return {"A": f"192.0.2.{n}", "AAAA": f"2001:db8::{n}", "TXT": f"t{n}", "MX": f"{n} {target}",
                "SRV": f"0 1 {n} {target}", "DS": f"{n} 13 2 {'ab' * 32}"}.get(rdtype, target)

    def query(self, number):
        name = self.name()
        return make_query(number, name.title() if number % 4 == 0 else name, self.rng.choice(QUERY_TYPES))


def make_query(number, name, rdtype):
    qname = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    return struct.pack("!6H", number, 0, 1, 0, 0, 1) + qname + struct.pack("!HHxHH6x", rdtype, 1, OPT, 1232)


def read_name(packet, at, names):
    """Returns the name in lower case and the offset after it. A pointer must refer to a name that was read before."""
    size = packet[at]
    if size >= 0xc0:
        names[at] = names[(size & 0x3f) << 8 | packet[at + 1]]
        return names[at], at + 2
    if size == 0:
        return b"", at + 1
    rest, end = read_name(packet, at + 1 + size, names)
    names[at] = packet[at + 1:at + 1 + size].lower() + b"." + rest
    return names[at], end


Response = collections.namedtuple("Response", "flags answer authority additional")


def parse(packet, apex):
    flags, _, *counts = struct.unpack_from("!5H", packet, 2)
    names, sections = {}, ([], [], [])
    at = read_name(packet, 12, names)[1] + 4
    for section, count in zip(sections, counts):
        for _ in range(count):
            owner, at = read_name(packet, at, names)
            rdtype, _, ttl, size = struct.unpack_from("!HHIH", packet, at)
            start, at = at + 10, at + 10 + size
            rdata = packet[start:at]
            if rdtype in NAME_OFFSETS:
                rdata = rdata[:NAME_OFFSETS[rdtype]] + read_name(packet, start + NAME_OFFSETS[rdtype], names)[0]
            elif rdtype == SOA:
                primary, start = read_name(packet, start, names)
                rdata = primary + read_name(packet, start, names)[0] + rdata[-16:]
            if rdtype != OPT and not (section is sections[1] and (owner, rdtype) == (apex, NS)):
                section.append((rdtype, owner, ttl, rdata))
    assert at == len(packet)
    return Response(flags, *map(sorted, sections))


def exchange(client, queries):
    """Returns the responses in the order of the queries, whose IDs ascend."""
    responses = []
    with client.udp_socket() as s:
        for first in range(0, len(queries), WINDOW):
            window = queries[first:first + WINDOW]
            for query in window:
                s.sendto(query, (client.host, client.port))
            responses += [s.recv(2048) for _ in window]
    return sorted(responses)


@contextlib.contextmanager
def peer(name, directory, zones):
    tool, port, (arguments, head, per_zone) = Tool(name), free_port(), PEERS[name]
    path, client = f"{directory}/{name}.conf", DnsClient(f"127.0.0.1:{port}")
    with open(path, "w", encoding="utf-8") as f:
        f.write(head.format(directory=directory, port=port))
        f.writelines(per_zone.format(directory=directory, apex=zone.apex) for zone in zones)

    def is_ready():
        assert process.poll() is None, f"{name} exited"
        responses = (client.send_udp(make_query(0, zone.apex, SOA), timeout=1) for zone in zones)
        return all(response and response[3] == 0 for response in responses)

    with subprocess.Popen([tool.program, *arguments, "-c", path], env=tool.env) as process:
        try:
            wait_until(is_ready, what=f"{name} has loaded the zones")
            yield client
        finally:
            process.terminate()


def describe(zone, packets):
    texts = [f"--- {name}\n{dns.message.from_wire(packet)}" for name, packet in zip(["rollcalld", *PEERS], packets)]
    return "\n".join([zone.text, *texts])


def compare(zone, clients, seen):
    queries, apex = [zone.query(number) for number in range(QUERIES_PER_ZONE)], zone.apex.encode()
    for packets in zip(*(exchange(client, queries) for client in clients)):
        parsed = {packet: parse(packet, apex) for packet in set(packets)}
        ours, bind, knot, nsd = responses = [parsed[packet] for packet in packets]
        for part, own, *theirs in zip(Response._fields, *responses):
            if theirs[0] == theirs[1] == theirs[2] != own:
                pytest.fail(f"{describe(zone, packets)}\ndifference in: {part}", pytrace=False)
        if bind == knot == nsd:
            seen["unanimous"] += 1
            seen[f"rcode {ours.flags & 15}"] += 1
            seen["glue"] += bool(ours.authority and ours.additional)
            seen["dname"] += {CNAME, DNAME} <= {record[0] for record in ours.answer}
            seen["wildcard"] += any(record[0] == A and record[1].startswith(b"x.") for record in ours.answer)
        elif ours not in (bind, knot, nsd):
            seen["unlike every peer"] += 1


@pytest.mark.third_party
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 102))])
def test_random_zones_are_served_as_by_the_peers(server, seed):
    """Each seed sends 10,000 queries."""
    rng, seen = random.Random(seed), collections.Counter()
    zones = [Zone(rng, f"z{i}.test.") for i in range(ZONES)]
    s = server(files={f"{zone.apex}zone": zone.text for zone in zones},
               options={"dns.domain": ", ".join(zone.apex for zone in zones), "forward.upstreams": "no",
                        "dns.negative_ttl": "1d",  # so that the zone's SOA record decides
                        "dns.zone_file": ", ".join(f"{{directory}}/{zone.apex}zone" for zone in zones)})
    with contextlib.ExitStack() as stack:
        clients = [s.dns, *(stack.enter_context(peer(name, s.directory, zones)) for name in PEERS)]
        for zone in zones:
            compare(zone, clients, seen)
    print(f"seed {seed}: {dict(seen)}")
    assert seen["unanimous"] > 0.7 * ZONES * QUERIES_PER_ZONE
    assert all(seen[kind] for kind in ("rcode 0", "rcode 3", "glue", "dname", "wildcard"))
