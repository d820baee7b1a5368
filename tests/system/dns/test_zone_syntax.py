"""rollcalld serves the same records from a zone file as BIND and NSD, and rejects a file that both reject. Where the
two disagree, either result is correct. Only rollcalld takes a comma in a name for a typo, unless it is escaped."""

import os
import random
import re
import signal
import struct

import dns.message
import dns.name
import pytest

import zone_corpus as corpus
from tools import Tool
from waiting import wait_until

DOMAIN = "service.local"
SOA, RRSIG = 6, 46
# The types of RFC 1035, whose names may be compressed: (offset of the first name, number of names).
NAMES = {**dict.fromkeys((2, 3, 4, 5, 7, 8, 9, 12), (0, 1)), SOA: (0, 2), 14: (0, 2), 15: (2, 1)}


def zone(fragment, soa="ns.example. admin 1 1h 10m 7d 60"):
    return f"$TTL 300\n@ SOA {soa}\n@ NS ns.example.\n{fragment}\n"


def comparable(rdtype, rdata):
    """Removes the SOA serial, which rollcalld maintains."""
    return rdata[:-20] + rdata[-16:] if rdtype == SOA else rdata


def decompress(rdtype, message, at, end):
    offset, count = NAMES.get(rdtype, (0, 0))
    rdata, at = message[at:at + offset], at + offset
    for _ in range(count):
        name, length = dns.name.from_wire(message, at)
        rdata, at = rdata + name.to_wire(), at + length
    return rdata + message[at:end]


def read_raw(data):
    """Decodes BIND's raw zone format, version 0, into {(owner, type): {(TTL, RDATA)}}."""
    rrsets, at = {}, 12
    while at < len(data):
        _, _, rdtype, _, ttl, count, length = struct.unpack_from("!IHHHIIH", data, at)
        records = rrsets.setdefault((dns.name.from_wire(data, at + 20)[0], rdtype), set())
        at += 20 + length
        for _ in range(count):
            length, = struct.unpack_from("!H", data, at)
            records.add((ttl, comparable(rdtype, data[at + 2:at + 2 + length])))
            at += 2 + length
    return rrsets


class Loaders:
    """Loads the file "zone" with each program."""

    def __init__(self, server):
        self.server = server
        self.directory = server.directory

    def bind(self, file="zone"):
        done = Tool("named-compilezone").run(*"-q -i none -k ignore -n ignore -r ignore -F raw=0 -o raw".split(),
                                             DOMAIN, file, cwd=self.directory)
        if done.returncode != 0:
            return None
        with open(self.server.path("raw"), "rb") as f:
            return read_raw(f.read())

    def nsd(self):
        done = Tool("nsd-checkzone").run("-p", DOMAIN, "zone", cwd=self.directory, errors="replace")
        return re.sub(r"^\[.*\n", "", done.stdout, flags=re.M) if done.returncode == 0 else None

    def reload(self):
        """Returns rollcalld's error message, or None."""
        with open(self.server.stderr_path, "rb") as log:
            start = log.seek(0, os.SEEK_END)
            self.server.signal(signal.SIGHUP)

            def result():
                assert self.server.is_running()
                log.seek(start)
                return re.search(r"\breload(?:ed\b.*|_failed(.*))\n", log.read().decode(errors="replace"))
            return wait_until(result)[1]

    def served(self, owner, rdtype):
        """Decodes the response itself, because dnspython rejects some RDATA that name servers accept."""
        query = dns.message.make_query(owner, rdtype, flags=0).to_wire()
        with self.server.dns.tcp() as connection:
            connection.send(query)
            data = connection.receive()
        records, at = set(), len(query)
        for _ in range(sum(struct.unpack_from("!HH", data, 6))):
            name, length = dns.name.from_wire(data, at)
            found, _, ttl, size = struct.unpack_from("!HHIH", data, at + length)
            at += length + 10 + size
            if (name, found) == (owner, rdtype):
                rdata = decompress(rdtype, data, at - size, at)
                records.add((ttl, comparable(rdtype, rdata)))
        return records

    def mismatches(self, rrsets):
        return [(key, served, records) for key, records in rrsets.items() if (served := self.served(*key)) != records]

    def difference(self, text):
        """Describes how rollcalld differs from both peers, or returns None. A peer runs only if its result matters."""
        self.server.write("zone", text)
        error = self.reload()
        if error is not None and not re.search(r"/(zone|hosts):\d+: ", error):
            return f"no file and line: {error}"
        if error is not None and r'unexpected character \",\" in the name' in error:
            return self.difference(text.replace(",", r"\044", 1))
        if error is not None and self.nsd() is None:
            return None
        rrsets = self.bind()
        if rrsets is None:
            return "accepted" if error is None and self.nsd() is None else None
        problem = error or self.mismatches(rrsets)
        if not problem or (printed := self.nsd()) is None:
            return None
        self.server.write("printed", printed)
        return problem if self.bind("printed") in (rrsets, None) else None

    def compare(self, texts):
        differences = [f"{text.removeprefix(zone('')[:-1])[:150]!r}: {str(found)[:300]}"
                       for text in texts if not re.search(corpus.EXEMPT, text) and (found := self.difference(text))
                       and not (found == "accepted" and text.rstrip().endswith(corpus.TOLERATED))]
        assert not differences, "\n".join(differences)


@pytest.fixture
def loaders(server):
    return Loaders(server(files={"zone": "", "hosts": "h MX 1 @\n$TTL 77\n$ORIGIN b.service.local.\ni TXT a\n"},
                          options={"dns.zone_file": "{directory}/zone", "server.workers": 1}))


@pytest.mark.parametrize("layout", ["{}", "{} ; note", "( {}\r\n\t) \r"])
@pytest.mark.extended
def test_every_type(loaders, layout):
    loaders.server.write("zone", zone("\n".join(f"x{i} {layout.format(r)}" for i, r in enumerate(corpus.RECORDS))))
    assert loaders.reload() is None
    rrsets = loaders.bind()
    assert len(rrsets) == len(corpus.RECORDS) + 2 and loaders.mismatches(rrsets) == []


@pytest.mark.extended
def test_rdata(loaders):
    loaders.compare(zone(f"x {rdata}") for rdata in re.split(r"[|\n]", corpus.RDATA))


@pytest.mark.extended
def test_syntax(loaders):
    loaders.compare([*map(zone, corpus.SYNTAX), *(zone("", soa) for soa in corpus.SOA)])


@pytest.mark.parametrize("denial", [[], ["-3", "-"]], ids=["NSEC", "NSEC3"])
@pytest.mark.extended
def test_signed_zone_is_served_as_plain_data(loaders, denial):
    s = loaders.server
    s.write("unsigned", zone("a A 10.0.0.1\nwww CNAME a", soa="a b 1 1 1 1 300"))
    Tool("dnssec-keygen").accepts("-K", loaders.directory, "-a", "ED25519", "-f", "KSK", DOMAIN)
    Tool("dnssec-signzone").accepts("-Sz", *denial, "-K", loaders.directory, "-d", loaders.directory, "-o", DOMAIN,
                                    "-f", s.path("zone"), s.path("unsigned"))
    assert loaders.nsd() and loaders.reload() is None
    assert loaders.mismatches({key: records for key, records in loaders.bind().items() if key[1] != RRSIG}) == []
    assert s.query_records("www.service.local") == ["10.0.0.1"]
    assert "zone_served_unsigned" in s.log()


@pytest.mark.extended
def test_generate_error_gives_a_working_command(loaders):
    loaders.server.write("zone", zone("$GENERATE 1-9 host_$ A 10.0.0.$"))
    program, *args = re.search(r"zone:4: .* with: (.* ZONE_FILE)", loaders.reload())[1].split()
    os.rename(loaders.server.path("zone"), loaders.server.path("ZONE_FILE"))
    assert Tool(program).run(*args, cwd=loaders.directory).returncode == 0
    os.rename(loaders.server.path("NEW_FILE"), loaders.server.path("zone"))
    assert loaders.reload() is None and loaders.server.query_records("host_9.service.local") == ["10.0.0.9"]


def test_reload_reads_included_files(loaders):
    s = loaders.server
    os.mkdir(s.path("lab files"))
    s.write("zone", f'a TXT a\n$INCLUDE "lab files/all" lab\n A 10.0.0.7\nb A 10.0.0.8\n$INCLUDE {s.path("hosts")}\n')
    s.write("lab files/all", "$INCLUDE hosts\n$INCLUDE rack rack\n")
    for address in ("10.0.0.1", "10.0.0.2"):
        s.write("lab files/rack", f"db A {address}")
        assert loaders.reload() is None and s.query_records("db.rack.lab.service.local") == [address]
    assert s.query_records("a.service.local") + s.query_records("b.service.local") == ["10.0.0.7", "10.0.0.8"]
    assert s.query_records("h.lab.service.local", "MX") == ["1 lab.service.local."]


def test_include_errors_name_the_file_and_change_nothing(loaders):
    s = loaders.server
    os.mkfifo(s.path("fifo"))
    s.write("zone", "\n\n\na A 10.0.0.1\n$INCLUDE hosts\nb A 10.0.0.2\n")
    s.write("many", "$INCLUDE empty\n" * 101)
    s.write("empty", "")
    assert loaders.reload() is None
    for text, message in [("\nx A 1", "/hosts:2: invalid A"), ("a CNAME c", "/hosts:1: .* other data"),
                          ("b CNAME c", "/zone:6: .* other data"), ("x TXT (", "/hosts:1: a parenthesis"),
                          ("$INCLUDE ./zone", "forms a loop"), ("$INCLUDE absent", "/hosts:1: .*/absent: No such file"),
                          ("$INCLUDE fifo", "not a regular file"), ("$INCLUDE many\n" * 101, "10000 included files")]:
        s.write("hosts", text)
        assert re.search(message, loaders.reload())
        assert s.query_records("h.service.local", "MX") == ["1 service.local."]


@pytest.mark.soak
@pytest.mark.parametrize("record", corpus.RECORDS, ids=lambda record: record.split()[0])
def test_boundary_values_in_every_field(loaders, record):
    fields = [*re.finditer(r"(?<=[ =])[^ =]+|$", record + " ")]
    loaders.compare(zone(f"x {(record + ' ')[:field.start()]}{value}{record[field.end():]}")
                    for field in fields for value in ["", *corpus.FIELDS])


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(8))
def test_mutations(loaders, seed):
    rng = random.Random(seed)

    def mutate(line):
        at = rng.randrange(len(line) + 1)
        return line[:at] + rng.choice(["", *' \t\n"\\();.,:=-/@$*019afZ']) + line[at + rng.randrange(3):]

    loaders.compare(zone(mutate(f"x {rng.choice(corpus.RECORDS)}")) for _ in range(500))
