"""Forwarding of out-of-zone queries to upstreams."""

import itertools
import os
import socket
import struct
import subprocess
import threading
import time

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rrset
import pytest

from dns_client import extended_error, flags, records
from tools import Tool
from upstream import ADDRESS, Upstream, drop, failed, found
from waiting import TIMEOUT_S, sometimes, wait_until

NAME = "www.example.org"


def counter(s, name, section="forward"):
    info = s.call("INFO", section)
    lines = info.items() if isinstance(info, dict) else (line.split(":", 1)
                                                         for line in info.splitlines() if ":" in line)
    return int(dict(lines)[name])


def forwarding(server, *upstreams, **options):
    """Starts a forwarder with a generous timeout. Pass `forward__tries=1` to count upstream queries reliably."""
    options = {key.replace("__", "."): value for key, value in options.items()}
    return server(options={"forward.upstreams": ",".join(u.address for u in upstreams), "forward.timeout": "20s",
                           **options})


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
def test_upstream_response_is_passed_on(server, tcp):
    def everything(query):
        answer = found(query)
        answer.flags |= dns.flags.AD
        answer.use_edns(0, query.ednsflags, 1232, options=[dns.edns.GenericOption(65001, b"kept")])
        answer.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "TYPE65280", r"\# 3 010203"))
        return answer

    with Upstream(everything) as u:
        s = forwarding(server, u, forward__tries=1)
        answer = s.query(NAME, "TYPE65280", tcp=tcp, use_edns=0, want_dnssec=True, payload=1232)
        assert flags(answer) == {"qr", "rd", "ra", "ad"} and answer.ednsflags & dns.flags.DO
        assert [str(r) for r in answer.answer] == [f"{NAME}. 300 IN A {ADDRESS}",
                                                   rf"{NAME}. 60 IN TYPE65280 \# 3 010203"]
        assert [o.otype for o in answer.options] == [65001]
        (query, transport, _), = u.queries
        assert transport == ("tcp" if tcp else "udp")
        assert query.ednsflags & dns.flags.DO and query.flags & dns.flags.RD


def test_query_flags_are_forwarded_but_edns_options_are_not(server):
    with Upstream() as u:
        s = forwarding(server, u, forward__tries=1)
        cookie = dns.edns.GenericOption(10, b"12345678")
        query = dns.message.make_query(NAME, "A", use_edns=0, options=[cookie])
        query.flags = dns.flags.CD | dns.flags.AD
        s.dns.exchange(query)
        s.dns.exchange(dns.message.make_query(NAME, "A"))
        with_edns, plain = (q for q, _, _ in u.queries)
        assert with_edns.flags == dns.flags.CD | dns.flags.AD and with_edns.edns == 0 and not with_edns.options
        assert plain.edns == -1


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
@pytest.mark.parametrize("reaction", ["ignores-opt", "formerr", "bare-formerr"])
def test_upstream_without_edns(server, reaction, tcp):
    """A client that has a server cookie drops responses without one."""
    def respond(query):
        is_rejected = query.edns >= 0 and reaction != "ignores-opt"
        response = failed("FORMERR")(query) if is_rejected else found(query)
        response.use_edns(False)
        if is_rejected and reaction == "bare-formerr":
            response.question = []
        return response

    with Upstream(respond) as u:
        s = forwarding(server, u)
        assert s.query_records("plain.example.org", tcp=tcp, use_edns=0) == [ADDRESS]
        for _ in range(2):  # the second response comes from the cache
            response = s.query(NAME, tcp=tcp, use_edns=0, options=[dns.edns.GenericOption(10, bytes(24))])
            assert response.answer[0][0].address == ADDRESS and [o.otype for o in response.options] == [10]


def test_failure_of_all_upstreams_is_logged(server):
    with Upstream(failed("REFUSED")) as refusing, Upstream(drop) as dead:
        dead.close()
        s = forwarding(server, refusing, dead)
        for i in range(8):
            assert s.dns.rcode(f"n{i}.example.org") in ("REFUSED", "SERVFAIL")
        wait_until(lambda: "upstreams_failing" in s.log())
        assert f"{refusing.address} refusing, {dead.address} unresponsive" in s.log()
        refusing.handler = found
        assert s.query_records(NAME) == [ADDRESS]
        wait_until(lambda: "upstreams_recovered" in s.log())


def test_forwarding_loop_is_detected(server):
    names = (f"n{i}.example.org" for i in itertools.count())
    with Upstream() as u:
        s = forwarding(server, u, forward__timeout="1s")
        u.handler = s.dns.exchange
        # A loop probe that times out on a busy machine is retried after 30 seconds.
        wait_until(lambda: s.dns.rcode(next(names)) == "REFUSED", deadline=90)
        assert "forwarding_loop" in str(s.call("INFO", "forward"))


def test_local_names_are_not_forwarded(server):
    with Upstream() as u:
        s = forwarding(server, u)
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert s.query_records("web.service.local") == ["10.0.0.1"]
        assert s.dns.rcode("nobody.service.local") == "NXDOMAIN"
        assert s.query_records("localhost") == ["127.0.0.1"] and s.query_records("localhost", "AAAA") == ["::1"]
        assert "ra" in flags(s.query("web.service.local"))
        assert not u.queries


def test_per_domain_upstreams(server):
    with Upstream() as outside, Upstream(lambda q: found(q, "10.1.1.1")) as corp:
        s = forwarding(server, outside, **{"forward corp.example__upstreams": corp.address,
                                           "forward 10.in-addr.arpa__upstreams": corp.address,
                                           "forward secret.example__upstreams": "no"})
        assert s.query_records("www.corp.example") == ["10.1.1.1"] and s.query_records("corp.example") == ["10.1.1.1"]
        assert s.query_records("www.example") == [ADDRESS]
        assert s.query_records("1.0.0.10.in-addr.arpa") == ["10.1.1.1"]
        answer = s.query("a.secret.example", use_edns=0)
        assert answer.rcode() == dns.rcode.REFUSED and extended_error(answer)[0] == 20


def test_truncated_response_is_retried_over_tcp(server):
    def large(query):
        answer = found(query)
        for i in range(200):
            answer.answer[0].add(dns.rrset.from_text("x", 0, "IN", "A", f"10.0.0.{i}")[0])
        return answer

    def handler(query):
        if query.transport == "udp":
            return large(query).to_wire(max_size=65535)[:2] + b"\x83\x80" + query.to_wire()[4:]
        return large(query)

    with Upstream(handler) as u:
        s = forwarding(server, u, forward__tries=1)
        out = s.dns.dig(NAME, "+short")
        assert len(out.splitlines()) == 201
        assert [transport for _, transport, _ in u.queries] == ["udp", "tcp"]


def test_tcp_responses_may_be_out_of_order(server):
    """A slow query does not block later ones, and the client may half-close the connection."""
    gate = threading.Event()

    def handler(query):
        if query.question[0].name.to_text().startswith("slow"):
            gate.wait(TIMEOUT_S)
        return found(query)

    with Upstream(handler) as u:
        s = forwarding(server, u)
        s.call("REGISTER", "web", "10.0.0.1", 80)
        with s.dns.tcp() as tcp:
            for name in ("slow.example", "web.service.local"):
                tcp.send(dns.message.make_query(name, "A").to_wire())
            tcp.socket.shutdown(socket.SHUT_WR)
            assert dns.message.from_wire(tcp.receive()).question[0].name.to_text() == "web.service.local."
            gate.set()
            assert dns.message.from_wire(tcp.receive()).question[0].name.to_text() == "slow.example."
            assert tcp.receive() is None


def test_disconnect_cancels_pending_queries(server):
    with Upstream(drop) as u:
        s = forwarding(server, u)
        for i in range(20):
            with s.dns.tcp() as tcp:
                for k in range(20):
                    tcp.send(dns.message.make_query(f"n{k}.{i}.example", "A").to_wire())
                wait_until(lambda i=i: counter(s, "forward_queries") == 20 * (i + 1), what="the queries have arrived")
        wait_until(lambda: counter(s, "tcp_open", "dns") == 0, what="all connections are closed")
        u.handler = found
        assert s.query_records(NAME) == [ADDRESS]


def test_upstream_failure_is_servfail_with_ede(server):
    with Upstream(drop) as u:
        s = forwarding(server, u, forward__timeout="500ms")
        numbers = itertools.count()

        def fails_in_time():
            """SERVFAIL arrives after the 500 ms timeout"""
            begin = time.monotonic()
            answer = s.query(f"n{next(numbers)}.example.org", use_edns=0)
            assert answer.rcode() == dns.rcode.SERVFAIL and extended_error(answer)[0] == 22
            assert time.monotonic() - begin > 0.4
            return time.monotonic() - begin < 2

        sometimes(fails_in_time)
        u.close()
        answer = s.query("ftp.example.org", use_edns=0)
        assert answer.rcode() == dns.rcode.SERVFAIL and extended_error(answer)[0] == 23


def test_another_upstream_takes_over(server):
    with Upstream() as a, Upstream() as b:
        s = forwarding(server, a, b)
        for i in range(50):
            if i == 10:
                a.close()
            if i == 30:
                b.handler = failed("SERVFAIL") if a.is_closed else found
            answer = s.query(f"n{i}.example")
            assert answer.rcode() == (dns.rcode.NOERROR if i < 30 else dns.rcode.SERVFAIL)


def test_identical_queries_are_coalesced(server):
    gate = threading.Event()

    def handler(query):
        gate.wait(TIMEOUT_S)
        return found(query)

    with Upstream(handler) as u:
        s = forwarding(server, u, forward__tries=1)
        sockets = [s.dns.udp_socket() for _ in range(200)]
        for i, sock in enumerate(sockets):
            query = dns.message.make_query(NAME, "A")
            query.id = i
            sock.send(query.to_wire())
        wait_until(lambda: counter(s, "forward_queries") == 200, what="all queries have arrived")
        gate.set()
        for i, sock in enumerate(sockets):
            answer = dns.message.from_wire(sock.recv(4096))
            assert answer.id == i and answer.answer
            sock.close()
        assert len(u.queries) == 1 and counter(s, "coalesced") == 199


@pytest.mark.invariant
def test_spoofed_responses_are_ignored(server):
    """The upstream simulates an attacker, using wrong IDs, questions, source ports and source addresses."""
    def forge(query):
        if query.transport == "tcp":  # the server switches to TCP after many unmatched responses
            return found(query)
        good = found(query, "198.51.100.66").to_wire()
        other = found(dns.message.make_query("other.example", "A", id=query.id), "198.51.100.66").to_wire()
        port = u.queries[-1][2]
        for source in ("127.0.0.1", "127.0.0.2"):
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as attacker:
                attacker.bind((source, 0))
                attacker.sendto(good, ("127.0.0.1", port))
        wrong_ids = [struct.pack("!H", (query.id + i) % 65536) + good[2:] for i in (1, 2, 256, 32768)]
        return [*wrong_ids, other, good[:20], b"", found(query)]

    with Upstream(forge) as u:
        s = forwarding(server, u)
        for i in range(20):
            assert s.query_records(f"n{i}.example") == [ADDRESS]
        assert counter(s, "unmatched_responses") > 50


@pytest.mark.invariant
def test_spoofing_flood_triggers_tcp(server):
    """Sends 100,000 forged responses from the upstream's address and port, trying all wrong IDs first."""
    def flood(query):
        if query.transport == "tcp":
            return found(query)
        forged = found(query, "198.51.100.66").to_wire()
        return [struct.pack("!H", (query.id + 1 + i) % 65536) + forged[2:] for i in range(100000)]

    with Upstream(flood) as u:
        s = forwarding(server, u, forward__tries=1)
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert s.query_records(NAME) == [ADDRESS]
        assert [transport for _, transport, _ in u.queries][:2] == ["udp", "tcp"]
        assert counter(s, "spoofing_suspected") >= 1
        assert s.query_records("web.service.local") == ["10.0.0.1"]


def test_names_in_random_case(server):
    with Upstream() as u:
        s = forwarding(server, u, forward__random_case="yes")
        answer = s.query("a-rather-long-name.example.org")
        assert answer.question[0].name.to_text() == "a-rather-long-name.example.org."
        assert u.names()[0] != "a-rather-long-name.example.org." and answer.answer


@pytest.mark.invariant
def test_denied_client_is_refused(server):
    with Upstream() as u:
        s = forwarding(server, u, forward__allow="10.0.0.0/8")
        s.call("REGISTER", "web", "10.0.0.1", 80)
        answer = s.query(NAME, use_edns=0)
        assert answer.rcode() == dns.rcode.REFUSED and extended_error(answer)[0] == 18
        assert "ra" not in flags(s.query("web.service.local")) and s.query_records("web.service.local") == ["10.0.0.1"]
        with s.dns.tcp() as tcp:
            assert tcp.query(NAME, use_edns=0).rcode() == dns.rcode.REFUSED
        assert not u.queries


def test_reload_changes_upstreams_without_losing_queries(server):
    with Upstream(drop) as a, Upstream() as b:
        s = server(config=f"[forward]\nupstreams = {a.address}\ntimeout = 20s\n")
        with s.dns.udp_socket() as sock:
            sock.send(dns.message.make_query(NAME, "A").to_wire())
            wait_until(lambda: a.queries, what="the upstream receives the query")
            s.write("rollcalld.conf", f"[forward]\nupstreams = {b.address}\ntimeout = 20s\n")
            s.call("PING")
            s.signal(1)
            assert dns.message.from_wire(sock.recv(4096)).answer


def test_upstreams_track_resolv_conf(free_port_53, server, tmp_path):
    """Needs port 53, because resolv.conf cannot specify ports. The file is a symlink, as on many systems."""
    try:
        first, second = Upstream(host="127.0.0.61", port=53), \
            Upstream(lambda q: found(q, "10.9.9.9"), host="127.0.0.62", port=53)
    except PermissionError:
        pytest.skip("port 53 needs root")
    with first, second:
        (tmp_path / "written").write_text("# by hand\nsearch example.org\nnameserver 127.0.0.61\noptions edns0\n")
        (tmp_path / "resolv.conf").symlink_to("written")
        s = server(options={"forward.upstreams": tmp_path / "resolv.conf"}, dns="127.0.0.1:0")
        assert s.query_records(NAME) == [ADDRESS]
        (tmp_path / "new").write_text("nameserver 127.0.0.62\n")
        (tmp_path / "new").rename(tmp_path / "written")
        wait_until(lambda: s.query_records(NAME) == ["10.9.9.9"], what="the new upstream answers")


def test_server_never_forwards_to_itself(free_port_53, server):
    s = server(options={"forward.upstreams": "{directory}/resolv.conf"}, dns="127.0.0.63:53"
               if os.geteuid() == 0 else "127.0.0.1:0",
               files={"resolv.conf": "nameserver 127.0.0.63\n" if os.geteuid() == 0 else ""})
    s.wait_log("event=no_upstreams")
    assert s.dns.rcode(NAME) == "REFUSED" and s.query_records("localhost") == ["127.0.0.1"]


@pytest.mark.parametrize("dies", [False, True], ids=["unresponsive", "killed"])
def test_local_names_do_not_wait_for_dead_upstreams(server, dies):
    """Local names are answered promptly while a flood of forwarded queries is timing out."""
    with Upstream(found if dies else drop) as u:
        s = forwarding(server, u, forward__timeout="1s")
        s.call("REGISTER", "web", "10.0.0.1", 80)
        with s.dns.udp_socket() as flood, s.dns.udp_socket() as local:  # A later socket could get the upstream's port.
            flood.setblocking(False)
            local.setblocking(False)
            took, query = [], dns.message.make_query("n00000.example", "A").to_wire()
            for i in range(200):
                if dies and i == 100:
                    u.close()
                for k in range(50):
                    flood.send(bytes([i, k]) + query[2:].replace(b"00000", b"%03d%02d" % (i, k)))
                begin = time.monotonic()
                response = dns.query.udp(dns.message.make_query("web.service.local", "A"), s.dns.host,
                                         timeout=TIMEOUT_S, port=s.dns.port, sock=local)
                assert records(response, "A") == ["10.0.0.1"]
                took.append(time.monotonic() - begin)
            assert sorted(took)[len(took) // 2] < 0.3  # a busy machine may delay some
        outcomes = ("answered", "failed", "overload_rejected", "displaced")
        wait_until(lambda: sum(counter(s, name) for name in outcomes) == 10000, what="every query gets a response")
        assert (counter(s, "answered") > 0) == dies and counter(s, "failed") > 0


@pytest.mark.extended
def test_unbound_as_the_upstream(server):
    """Responses from a real resolver are relayed intact over UDP and TCP."""
    unbound = Tool("unbound")
    with Upstream() as port:  # only to find a free port
        address, number = port.address, port.address.split(":")[1]
    s = server(options={"forward.upstreams": address}, files={})
    many = "".join(f'  local-data: "many.example. 60 IN TXT \\"{i:03} {"x" * 100}\\""\n' for i in range(100))
    s.write("unbound.conf", f"""server:
  interface: 127.0.0.1
  port: {number}
  do-daemonize: no
  username: ""
  chroot: ""
  directory: "{s.directory}"
  pidfile: ""
  use-syslog: no
  module-config: "iterator"
  local-zone: "example." static
  local-data: "www.example. 60 IN A 192.0.2.80"
{many}remote-control:
  control-enable: no
""")
    process = subprocess.Popen([unbound.program, "-d", "-c", s.path("unbound.conf")], env=unbound.env,
                               stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: s.dns.rcode("www.example") == "NOERROR", what="unbound answers")
        assert s.query_records("www.example") == ["192.0.2.80"]
        assert s.dns.rcode("nobody.example") == "NXDOMAIN"
        assert len(s.dns.dig("many.example", "TXT", "+short").splitlines()) == 100
        assert "x" * 100 in s.dns.kdig("many.example", "TXT", "+tcp") \
            and "x" * 100 in s.dns.drill("-t", "many.example", "TXT")
    finally:
        process.terminate()
        process.wait()
