"""The exports contain what DNS serves, because the server alone decides what a name contains."""

import collections
import pathlib
import random
import signal

import dns.reversename
import dns.zone
import pytest
import redis

from cli_process import CliProcess
from http_client import register as register_with_consul
from waiting import wait_until

DOMAIN = "service.local"
TAGS = ("blue", "green", "primary", "all", "i0")  # `primary` comes from a check, `all` is reserved, and i0 is an ID.
ROUNDS_MAX = 400  # Queries within which a balanced name must have returned each of its addresses.


def register(s, service, one, address, *more):
    s.call("REGISTER", service, address, 80, "ID", one, "TTL", 0, *more)


def export(s, form, *args):
    return s.cli("export", "--format", form, *args).stdout


def parse_zone(text):
    return dns.zone.from_text(text, origin=DOMAIN, relativize=False)


def zone_records(zone, name, kind):
    alias = zone.get_rdataset(f"{name}.{DOMAIN}.", "CNAME")
    owner = alias[0].target if alias else f"{name}.{DOMAIN}."
    return {r.to_text() for r in zone.get_rdataset(owner, kind) or []}


def parse_hosts(text):
    """Returns {(name, record type): addresses}."""
    found = collections.defaultdict(set)
    for address, *names in map(str.split, text.splitlines()[1:]):
        for name in names:
            found[name.removesuffix(f".{DOMAIN}"), "AAAA" if ":" in address else "A"].add(address)
    return found


def dns_records(s, name, kind, expected=frozenset()):
    """Returns the records of one response, or of several while they are a balanced subset of `expected`."""
    seen = set()
    for _ in range(ROUNDS_MAX):
        seen |= set(s.query_records(f"{name}.{DOMAIN}", kind, use_edns=0, payload=1232))
        if not seen or not seen < expected:
            break
    return seen


def primary_and_standby(s):
    register(s, "db", "a", "10.0.0.1")
    register(s, "db", "b", "10.0.0.2", "PRIORITY", 5, "TAG", "replica")


def test_standby_is_not_under_the_name_of_its_service(server):
    s = server()
    primary_and_standby(s)
    zone = parse_zone(export(s, "zone"))
    assert zone_records(zone, "db", "A") == dns_records(s, "db", "A") == {"10.0.0.1"}
    assert zone_records(zone, "all.db", "A") == {"10.0.0.1", "10.0.0.2"}
    assert export(s, "hosts").splitlines()[1:] == [f"10.0.0.1\ta.db.{DOMAIN} db.{DOMAIN}", f"10.0.0.2\tb.db.{DOMAIN}"]
    assert parse_hosts(export(s, "hosts", "--tag", "replica"))["db", "A"] == {"10.0.0.2"}
    assert parse_hosts(export(s, "hosts", "--all"))["db", "A"] == {"10.0.0.1", "10.0.0.2"}
    assert "passing, standby" in s.cli("ls", "db").stdout


def test_warning_weight_is_exported(server):
    s = server()
    for one, status in ("a", "passing"), ("b", "warning"):
        register_with_consul(s, "web", ID=one, Weights={"Passing": 10, "Warning": 1},
                             Check={"TTL": "1h", "Status": status})
    expected = {f"0 2560 80 a.web.{DOMAIN}.", f"0 256 80 b.web.{DOMAIN}."}
    assert zone_records(parse_zone(export(s, "zone")), "web", "SRV") == dns_records(s, "web", "SRV") == expected
    assert "server a 10.0.0.1:80 weight 10 check\n    server b 10.0.0.1:80 weight 1 check\n" in export(s, "haproxy")
    assert "weight=10;\n    server 10.0.0.1:80 weight=1;" in export(s, "nginx")


def test_service_that_the_zone_file_hides_is_only_in_the_balancers(server):
    s = server(files={"zone": "$TTL 5\nother A 10.9.9.9\n"}, options={"dns.zone_file": "{directory}/zone"})
    register(s, "db", "a", "10.0.0.1")
    s.write("zone", "$TTL 5\ndb A 10.9.9.9\n")
    s.signal(signal.SIGHUP)
    s.wait_log("event=service_hidden")
    for form in "zone", "hosts":
        done = s.cli("export", "--format", form)
        assert "10.0.0.1" not in done.stdout and "db: the service is omitted" in done.stderr
    assert "server 10.0.0.1:80 weight=1;" in export(s, "nginx") and "passing, hidden" in s.cli("ls", "db").stdout


def test_watch_follows_what_other_instances_and_options_change(server):
    s = server(config="[service db]\n")
    primary_and_standby(s)
    path = s.path("hosts")

    def wait_for(*addresses):
        def exported():
            with open(path, encoding="utf-8") as f:
                return parse_hosts(f.read())["db", "A"]
        wait_until(lambda: exported() == set(addresses))

    with CliProcess(s, "export", "--watch", "--interval", "50ms", "--timeout", "500ms", "--format", "hosts", "-o", path,
                    "db") as p:
        p.wait_line("wrote")
        s.call("DRAIN", "db", "a")
        wait_for("10.0.0.2")
        s.call("DRAIN", "db", "a", "OFF")
        wait_for("10.0.0.1")
        s.call("OVERRIDE", "db", "ANSWER", "all")
        wait_for("10.0.0.1", "10.0.0.2")
        s.call("OVERRIDE", "db", "RESET")
        wait_for("10.0.0.1")
        s.write("rollcalld.conf", "[service db]\nanswer = all\n")
        s.signal(signal.SIGHUP)
        wait_for("10.0.0.1", "10.0.0.2")
        assert p.terminate() == 0


# ── static records ──

STATIC = r"""$TTL 60
@ SOA ns admin 1 1h 1h 1w 5
@ TXT "apex"
WWW 300 CNAME web
*.apps CNAME web
mail MX 10 smtp.example.org.
_sip._udp SRV 1 2 5060 web
odd\.\032name TXT "a \"b\" \\ \200;" ""
six AAAA 2001:db8::6
caa CAA 0 issue "ca.example"
empty TYPE65280 \# 0
blue.web CNAME six
_web._udp TXT "beside"
_web._tcp SRV 0 0 1 six
web TXT "beside"
a.web TXT "instead"
all.gone.web TXT "no CNAME"
lab NS ns.lab
ns.lab A 192.0.2.53
_gone DNAME example.org.
"""


def test_static_records_are_exported_and_hide_registered_names(server):
    many = "".join(f"host{n} A 10.1.{n // 256}.{n % 256}\n" for n in range(1800))  # two pages
    s = server(files={"zone": ""}, options={"dns.zone_file": "{directory}/zone"})
    register(s, "web", "a", "10.0.0.1", "TAG", "blue", "TAG", "gone")
    s.write("zone", STATIC + many)
    s.signal(signal.SIGHUP)
    wait_until(lambda: s.query_records(f"host0.{DOMAIN}"))
    text = export(s, "zone")
    zone = parse_zone(text)
    for name, rdataset in parse_zone(STATIC + many + "@ NS localhost.\n").iterate_rdatasets():
        if rdataset.rdtype not in (dns.rdatatype.SOA, dns.rdatatype.NS) or name != zone.origin:
            exported = zone.get_rdataset(name, rdataset.rdtype)
            assert (exported, exported.ttl) == (rdataset, rdataset.ttl), name
    for name, kind in ("_web._udp", "SRV"), ("_web._blue", "SRV"), ("all.blue.web", "A"), ("ns", "A"):
        assert zone_records(zone, name, kind) == dns_records(s, name, kind), name
    for name in "web", "all.web", "a.web", "all.gone.web", "_web._tcp":
        for kind in "A", "SRV", "TXT":
            assert zone_records(zone, name, kind) == dns_records(s, name, kind), (name, kind)
    assert "_web._gone" not in text and "host0" not in export(s, "zone", "web")


def test_cursor_ends_with_a_change_of_the_zone(server):
    many = "".join(f"host{n} A 10.1.0.1\n" for n in range(2500))
    s = server(files={"zone": many}, options={"dns.zone_file": "{directory}/zone"})
    cursor = s.call("ZONE", DOMAIN)[3]
    assert cursor != 0 and s.call("ZONE", DOMAIN.upper(), cursor)[3] == 0
    s.write("zone", "first A 10.1.0.1\n" + many)
    s.signal(signal.SIGHUP)
    wait_until(lambda: s.query_records(f"first.{DOMAIN}"))
    with pytest.raises(redis.ResponseError, match="UNAVAILABLE the zone has changed"):
        s.call("ZONE", DOMAIN, cursor)


def test_name_servers_come_from_the_command_line_or_the_zone_file(server):
    s = server(files={"zone": "@ NS a.example.org.\n"}, options={"dns.zone_file": "{directory}/zone"})
    for args, expected in ((), {"a.example.org."}), (("--ns", "b.test", "--ns", "c.test"), {"b.test.", "c.test."}):
        assert {r.to_text() for r in parse_zone(export(s, "zone", *args)).get_rdataset(f"{DOMAIN}.", "NS")} == expected


def test_reverse_zone_has_only_hosts_and_static_records(server):
    reverse = {"10.0.0.1": "0.10.in-addr.arpa", "2001:db8::1": "8.b.d.0.1.0.0.2.ip6.arpa"}
    s = server(files={"zone": "2.0 PTR static.example.org.\n"},
               options={"dns.domain": ",".join([DOMAIN, *reverse.values()]), "dns.zone_file": ",{directory}/zone,"})
    for name, address in ("a", "10.0.0.1"), ("six", "2001:db8::1"), ("b", "10.0.0.2"), ("c", "110.0.0.3"):
        s.register_host(name, address)
    register(s, "web", "a", "10.0.0.4,2001:db8::4")
    for address, domain in *reverse.items(), ("10.0.0.2", reverse["10.0.0.1"]):
        name = dns.reversename.from_address(address)
        text = export(s, "zone", "--domain", domain)
        exported = dns.zone.from_text(text, origin=domain, relativize=False).get_rdataset(name, "PTR")
        assert {r.to_text() for r in exported} == set(s.query_records(name.to_text(), "PTR"))
        assert "c.node" not in text and "web" not in text


def test_export_without_static_records_warns(server):
    s = server()
    primary_and_standby(s)
    done = s.cli("export", "--format", "zone", "--domain", "other.test")
    assert "10.0.0.1" in done.stdout and 'static records: BADARG this server has no domain "other.test"' in done.stderr


def test_watch_follows_the_nodes(cluster):
    c = cluster(nodes=1)
    primary_and_standby(c[0])
    path = pathlib.Path(c[0].path("exported"))
    with CliProcess(c[0], "export", "--watch", "--interval", "50ms", "--timeout", "500ms", "-f", "zone",
                    "-o", path) as p:
        p.wait_line("wrote")
        c.add("late")
        wait_until(lambda: zone_records(parse_zone(path.read_text()), "late.node", "A") == {"127.0.0.1"})
        assert p.terminate() == 0


# ── random registries ──

def random_section(service):
    return (f"[service {service}]\nanswer = {random.choice(['auto', 'auto', 'all', 'one', 'balanced'])}\n"
            f"on_empty = {random.choice(['nodata', 'nxdomain', 'all', 'all'])}\n")


def random_address(earlier_services):
    n = random.randrange(1, 30)  # Some instances share an address.
    if earlier_services and random.random() < 0.15:
        return f"{random.choice(['', 'all.'])}{random.choice(earlier_services)}.{DOMAIN}"
    return random.choice([f"10.0.0.{n}", f"10.0.0.{n}", f"2001:db8::{n}", f"10.0.0.{n},2001:db8::{n}"])


def add_random_instance(s, service, one, earlier_services):
    options = ["PRIORITY", random.choice([0, 0, 1, 5]), "WEIGHT", random.choice([1, 1, 2, 3]),
               "CHECK", "ttl 1h", "CHECK", "ttl 1h tag=primary"]
    for tag in random.sample([t for t in TAGS if t != "primary"], random.randrange(3)):
        options += ["TAG", tag]
    if random.random() < 0.4:
        options += ["PORT", "admin", 81]
    if random.random() < 0.4:
        options += ["META", "consul-warning-weight", random.choice([0, 1, 7])]
    register(s, service, one, random_address(earlier_services), *options)
    for status in random.choice([[], ["PASSING"], ["PASSING"], ["WARNING"], ["CRITICAL"], ["PASSING", "CRITICAL"]]):
        s.call("REPORT", service, one, status)
    if random.random() < 0.3:
        s.call("REPORT", service, one, "PASSING", "CHECK", 2)
    if random.random() < 0.1:
        s.call("DRAIN", service, one)
    if random.random() < 0.2:
        s.call("OVERRIDE", service, one, "WEIGHT", random.choice([1, 4]), "PRIORITY", random.choice([0, 2]))


def names_of(service, ids):
    labels = [f"{tag}." for tag in TAGS] + [f"{prefix}.{tag}." for tag in TAGS if tag not in ids
                                            for prefix in ("all", "peers")]
    labels += ["", "peers.", "_admin._tcp.", "_admin._tcp.peers.", *(f"{one}." for one in ids)]
    return [*(f"_{service}._{tag}" for tag in ("tcp", *TAGS)), *(label + service for label in labels)]


@pytest.mark.extended
def test_random_registry_is_exported_as_dns_serves_it(server):
    services = {f"s{n}": [f"i{k}" for k in random.sample(range(9), random.randrange(1, 7))] for n in range(20)}
    s = server(config="".join(map(random_section, services)))
    for n, (service, ids) in enumerate(services.items()):
        for one in ids:
            add_random_instance(s, service, one, list(services)[:n])
        if random.random() < 0.2:
            s.call("OVERRIDE", service, "ANSWER", random.choice(["auto", "all", "one", "balanced"]))
    s.call("HOST", f"10.0.0.{random.randrange(1, 30)}", "DRAIN")

    def first_difference():
        zone, hosts = parse_zone(export(s, "zone")), parse_hosts(export(s, "hosts"))
        exported = [("hosts", *key, hosts[key]) for key in {*hosts, *((x, k) for x in services for k in ("A", "AAAA"))}]
        exported += [("zone", name, kind, zone_records(zone, name, kind)) for service, ids in services.items()
                     for name in names_of(service, ids) for kind in ("A", "AAAA", "SRV")]
        return next(((form, name, kind, records, served) for form, name, kind, records in exported
                     if (served := dns_records(s, name, kind, records)) != records), None)

    assert first_difference() is None or first_difference() is None  # Aliases may still be resolving at first.
