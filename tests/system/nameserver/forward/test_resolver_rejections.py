"""The host's name server decides all names but those of services, although the servers' upstream resolves them all."""

import contextlib
import subprocess
import types

import dns.edns
import dns.message
import dns.rdatatype
import dns.reversename
import dns.rrset
import pytest

from dns_client import DnsClient, extended_error
from forwarding_host import UPSTREAM, host_with_upstream
from hosts import NETWORK
from local_resolver import LocalResolver
from upstream import ADDRESS, Upstream, failed, found
from waiting import wait_until

SERVER = f"{NETWORK}11"
HOST = "one.node.service.local."
PRIVATE = ("10.2.0.1", "100.64.0.1", "fd00::1")
FILTER, PUBLIC = "9.9.9.9", "8.8.8.8"


def naming(target):
    """Returns a query handler that resolves all names, and gives all addresses the name `target`."""
    def respond(query):
        if query.question[0].rdtype != dns.rdatatype.PTR:
            return found(query)
        response = dns.message.make_response(query, recursion_available=True)
        response.answer.append(dns.rrset.from_text(query.question[0].name, 0, "IN", "PTR", target))
        return response
    return respond


def blocking(rcode):
    def respond(query):
        response = failed(rcode)(query)
        if query.edns == 0:
            response.use_edns(options=[dns.edns.EDEOption(dns.edns.EDECode.BLOCKED)])
        return response
    return respond


def reverse(address):
    return dns.reversename.from_address(address).to_text(), "PTR"


@pytest.fixture(params=["0.0.0.0/0", "192.168.0.0/24"], ids=["same subnet", "other subnet"])
def site(server, tmp_path, request):
    with contextlib.ExitStack() as stack:
        stack.enter_context(host_with_upstream(tmp_path))
        own = stack.enter_context(Upstream(failed("NXDOMAIN"), UPSTREAM, 53))
        lenient = stack.enter_context(Upstream(naming("elsewhere.example.")))
        s = server(dns=f"{SERVER}:53", options={"forward.upstreams": lenient.address, "forward.allow": request.param})
        stack.enter_context(LocalResolver(tmp_path, [SERVER], UPSTREAM))
        yield types.SimpleNamespace(server=s, local=DnsClient("127.0.0.80:53"), own=own)


def test_rejection_reaches_the_client(site):
    for rcode in "NXDOMAIN", "REFUSED", "SERVFAIL":
        site.own.handler = blocking(rcode)
        for tcp in False, True:
            name = f"{rcode}.{tcp}.example"
            assert site.local.rcode(name, tcp=tcp) == rcode
            assert extended_error(site.local.query(name, tcp=tcp, use_edns=0))[0] == dns.edns.EDECode.BLOCKED
    site.own.handler = lambda query: found(query, "0.0.0.0")
    assert site.local.query_records("ads.example") == ["0.0.0.0"]


def test_newly_rejected_name_ends_with_its_ttl(site):
    site.own.handler = lambda query: found(query, ttl=1)
    assert site.local.query_records("ads.example") == [ADDRESS]
    site.own.handler = failed("REFUSED")
    wait_until(lambda: site.local.rcode("ads.example") == "REFUSED")


@pytest.mark.parametrize("denial", ["NXDOMAIN", "NOERROR"])
def test_private_address_has_a_name_while_its_host_has_one(site, denial):
    def is_denied(address):
        return site.local.rcode(*reverse(address)) == denial and not site.local.query_records(*reverse(address))

    site.own.handler = failed(denial)
    for address in PRIVATE:
        site.server.call("REGISTER", "web", address, 80)
        assert is_denied(address)
        site.server.register_host("one", address)
        for tcp in False, True:
            wait_until(lambda: site.local.query_records(*reverse(address), tcp=tcp) == [HOST])
        site.server.call("DEREGISTER", "agent", "one")
        wait_until(lambda: is_denied(address))
    site.server.stop()
    assert all(is_denied(address) for address in PRIVATE)


def test_host_does_not_change_other_reverse_lookups(site):
    for n, address in enumerate([*PRIVATE, "198.41.0.4"]):
        site.server.register_host(f"app{n}", address)
    assert site.local.rcode(*reverse("198.41.0.4")) == "NXDOMAIN"
    site.own.handler = naming("host.corp.")
    for address in *PRIVATE, "198.41.0.4", "10.2.0.2":
        assert site.local.query_records(*reverse(address)) == ["host.corp."]
    for address, rcode in zip(PRIVATE, ("REFUSED", "SERVFAIL")):
        site.own.handler = failed(rcode)
        assert site.local.rcode(*reverse(address)) == rcode


def test_service_with_an_outside_name_resolves(site):
    site.own.handler = found
    site.server.call("REGISTER", "db", "db.cloud.example", 5432)
    wait_until(lambda: ADDRESS in site.local.query_records("db.service.local"))


def test_public_resolvers_keep_their_order(site, tmp_path):
    for address in FILTER, PUBLIC:
        subprocess.run(["ip", "address", "replace", address, "dev", "lo"], check=True)
    with Upstream(lambda query: found(query, "0.0.0.0"), FILTER, 53), Upstream(found, PUBLIC, 53) as second:
        (tmp_path / "resolv.conf").write_text(f"nameserver {FILTER}\nnameserver {PUBLIC}\n")
        assert wait_until(lambda: site.local.query_records("ads.example")) == ["0.0.0.0"]
        site.server.register_host("one", PRIVATE[0])
        wait_until(lambda: site.local.query_records(*reverse(PRIVATE[0])) == [HOST])
        assert "ads.example." not in second.names()
