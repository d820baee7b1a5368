"""rollcall-relay answers the queries that the local resolver leaves in their common sockets."""

import contextlib
import os
import signal
import subprocess
import time
from pathlib import Path

import dns.edns
import dns.flags
import dns.message
import dns.rrset
import pytest

import hosts
from capabilities import with_directory
from dns_client import DnsClient, flags
from lone_host import LoneHost
from tools import built_in_path
from upstream import Upstream, drop, failed, found
from waiting import sometimes
from with_sockets import activated, opened

pytestmark = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))

LISTEN = "127.0.0.80:53"
OWN, SERVERS = ("10.77.0.53", "10.77.0.54", "10.77.0.55"), ("10.77.0.11", "10.77.0.12")
WEB, EXTERNAL = "web.Service.local", "www.Example.org"
both_transports = pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])


def mount_routes(program, directory):
    """Returns a wrapper command under which the relay finds its routes in `directory`."""
    return with_directory(directory, Path(built_in_path(program, "/resolver/routes")).parent)


class Relay(DnsClient):
    """A host on which only the relay reads the sockets. Each upstream resolves all names to its own address."""

    def __init__(self, stack, directory, programs=None):
        super().__init__(LISTEN)
        host = stack.enter_context(contextlib.closing(LoneHost(str(directory))))
        stack.enter_context(host)
        self.upstreams = {address: stack.enter_context(Upstream(lambda q, a=address: found(q, a), address, 53))
                          for address in OWN + SERVERS}
        (directory / "resolv.conf").write_text("nameserver 127.0.0.80\nnameserver 169.254.80.53\n" +
                                               "".join(f"#rollcall: nameserver {address}\n" for address in OWN))
        self.routes = directory / "routes"
        self.routes.write_text("".join(f"server {address} 53\n" for address in SERVERS) + "domain service.local\n")
        self.sockets = [stack.enter_context(opened(f"{kind}:{LISTEN}")) for kind in ("udp", "tcp")]
        for s in self.sockets:
            s.setblocking(False)  # as NonBlocking= does in the units
        program = Path(programs or os.path.dirname(os.environ["ROLLCALLD"]), "rollcall-relay")
        start = activated(*self.sockets, through=[*mount_routes(program, directory), *host.wrapper])
        self.process = subprocess.Popen([*start["through"], program], pass_fds=start["pass_fds"],
                                        start_new_session=True)
        stack.callback(self.process.wait)
        stack.callback(os.killpg, self.process.pid, signal.SIGKILL)
        self.query("ready.example.org")

    def responds_within(self, seconds, name, address, tcp=False):
        start = time.monotonic()
        assert self.query_records(name, tcp=tcp) == [address]
        return time.monotonic() - start < seconds


@pytest.fixture
def relay(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Relay(stack, tmp_path)


@both_transports
def test_relay_answers_only_while_the_resolver_does_not(relay, server, tcp):
    def resolver_answers_alone():
        end = time.monotonic() + 1
        while time.monotonic() < end:
            if relay.query_records(WEB, tcp=tcp) != ["10.0.0.1"]:
                return False
        return True

    s = server(dns=LISTEN, **activated(*relay.sockets))
    s.call("REGISTER", "web", "10.0.0.1", 80)
    sometimes(resolver_answers_alone)
    s.signal(signal.SIGSTOP)
    assert relay.query_records(WEB, tcp=tcp) == [SERVERS[0]]
    s.signal(signal.SIGCONT)
    sometimes(resolver_answers_alone)
    s.kill()
    sometimes(lambda: relay.responds_within(1, WEB, SERVERS[0], tcp))


@both_transports
@pytest.mark.parametrize("handler", [drop, failed("REFUSED"), dns.message.make_response],
                         ids=["dead", "refusing", "lame"])
def test_next_upstream_takes_over(relay, handler, tcp):
    for name, upstreams, seconds in ((WEB, SERVERS, 1), (EXTERNAL, OWN, 4)):  # Docker's embedded DNS waits 4 s.
        assert relay.query_records(name, tcp=tcp) == [upstreams[0]]
        relay.upstreams[upstreams[0]].handler = handler
        sometimes(lambda: relay.responds_within(seconds, name, upstreams[1], tcp))


def from_registry(address, is_stale):
    """Returns a handler that responds as a rollcall server does."""
    def handler(query):
        response = found(query, address)
        response.flags |= dns.flags.AA
        if is_stale and query.edns == 0:
            response.use_edns(0, options=[dns.edns.GenericOption(dns.edns.OptionType.EDE, b"\0\3")])
        return response
    return handler


@both_transports
def test_stale_server_is_a_last_resort(relay, tcp):
    first, second = (relay.upstreams[address] for address in SERVERS)
    first.handler, second.handler = from_registry(SERVERS[0], True), from_registry(SERVERS[1], False)
    relay.upstreams[OWN[0]].handler = from_registry(OWN[0], True)
    assert relay.query_records(WEB, tcp=tcp) == [SERVERS[1]] and relay.query(WEB, tcp=tcp).edns == -1
    assert relay.query_records(EXTERNAL, tcp=tcp, use_edns=0) == [OWN[0]] and not relay.upstreams[OWN[1]].queries

    second.handler = from_registry(SERVERS[1], True)
    second.queries.clear()
    assert [relay.query_records(WEB, tcp=tcp) for _ in range(5)] == [[SERVERS[0]]] * 5
    assert len(second.queries) == 1


def test_service_names_go_only_to_the_servers(relay):
    for address in SERVERS:
        relay.upstreams[address].close()
    assert relay.rcode(WEB) == "SERVFAIL" and relay.query_records(EXTERNAL) == [OWN[0]]


@both_transports
def test_rejection_stays_a_rejection(relay, tcp):
    for rcode in "NXDOMAIN", "REFUSED", "SERVFAIL":
        for address in OWN:
            relay.upstreams[address].handler = failed(rcode)
        assert relay.rcode(EXTERNAL, tcp=tcp) == rcode
    assert not any(relay.upstreams[address].queries for address in SERVERS)


def test_servers_serve_a_host_without_name_servers(relay, tmp_path):
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.80\n")
    assert relay.query_records(EXTERNAL) == [SERVERS[0]]


@pytest.mark.parametrize("spare", [found, failed("NXDOMAIN")], ids=["public address", "denial"])
def test_slow_name_resolves(relay, spare):
    relay.upstreams[OWN[0]].handler = lambda query: time.sleep(2.2) or found(query, OWN[0])
    relay.upstreams[OWN[1]].handler = spare
    assert relay.query_records(EXTERNAL) == [OWN[0]]


def test_third_upstream_responds_within_the_timeout_of_the_clients(relay, tmp_path):
    with open(tmp_path / "resolv.conf", "a", encoding="ascii") as file:
        file.write("options timeout:2\n")
    relay.upstreams[OWN[0]].handler = relay.upstreams[OWN[1]].handler = drop
    sometimes(lambda: relay.responds_within(2, EXTERNAL, OWN[2]))


def test_large_response_is_truncated(relay):
    def respond(query):
        response = dns.message.make_response(query)
        response.answer.append(dns.rrset.from_text_list(query.question[0].name, 60, "IN", "A", addresses))
        return response

    addresses = [f"10.0.0.{n}" for n in range(60)]
    relay.upstreams[SERVERS[0]].handler = respond
    assert "tc" in flags(relay.query(WEB))
    assert len(relay.query_records(WEB, tcp=True)) == len(relay.query_records(WEB, use_edns=0, payload=1232)) == 60


def test_client_keeps_its_letter_case_and_gets_no_cookie(relay):
    def respond(query):
        response = found(query)
        response.use_edns(options=[cookie])
        return response

    cookie = dns.edns.GenericOption(10, bytes(24))
    relay.upstreams[OWN[0]].handler = respond
    response = relay.query(EXTERNAL, use_edns=0, options=[dns.edns.GenericOption(10, bytes(8))])
    assert response.question[0].name.to_text() == f"{EXTERNAL}." and response.answer and not response.options


def test_garbage_is_ignored(relay):
    query = dns.message.make_query("garbage.example.org", "A")
    with relay.udp_socket() as datagrams, relay.tcp() as silent:
        silent.send_raw(b"\xff")
        for packet in (b"", b"\1", b"\x7f" * 600, query.to_wire()[:-5], found(query).to_wire()):
            datagrams.send(packet)
            with relay.tcp() as stream:
                stream.send(packet)
                assert stream.is_closed()
        assert relay.query_records(EXTERNAL) == relay.query_records(EXTERNAL, tcp=True) == [OWN[0]]
    assert "garbage.example.org." not in relay.upstreams[OWN[0]].names()


def test_relay_does_not_wait_for_a_disabled_resolver(relay):
    relay.routes.unlink()
    sometimes(lambda: all(relay.responds_within(0.15, name, OWN[0]) for name in (EXTERNAL, WEB)))


def test_previous_release_reads_the_routes_of_several_domains(previous_release, tmp_path):
    with contextlib.ExitStack() as stack:
        relay = Relay(stack, tmp_path, previous_release)
        relay.routes.write_text(relay.routes.read_text() + "domain lab.internal\nserved lab.internal\n")
        assert relay.query_records(WEB) == relay.query_records("web.lab.internal") == [SERVERS[0]]
        assert relay.query_records(EXTERNAL) == [OWN[0]]
