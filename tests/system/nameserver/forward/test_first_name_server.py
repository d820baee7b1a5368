"""A host lists the site's name server and a public spare. Through rollcall, the site's responses count as before."""

import contextlib
import time

import dns.exception
import dns.rrset
import pytest

from forwarding_host import UPSTREAM, host_with_upstream
from hosts import NETWORK
from local_resolver import LocalResolver
from upstream import ADDRESS, Upstream, drop, failed, found

SPARE, PUBLIC_ADDRESS = f"{NETWORK}54", "198.51.100.1"
NAME = "wiki.example.com."


def public(query):
    return found(query, PUBLIC_ADDRESS)


class Site:
    def __init__(self, stack, directory):
        self.stack, self.directory = stack, directory
        self.host = stack.enter_context(host_with_upstream(directory))
        self.first = stack.enter_context(Upstream(found, UPSTREAM, 53))
        self.spare = stack.enter_context(Upstream(public, SPARE, 53))

    def start_resolver(self, options=""):
        local = LocalResolver(self.directory, [f"{NETWORK}11"], UPSTREAM)
        with open(self.directory / "resolv.conf", "a", encoding="ascii") as file:
            file.write(f"#rollcall: nameserver {SPARE}\n{options}")
        return self.stack.enter_context(local).server

    def start_server(self, server):
        (self.directory / "resolv.conf").write_text(f"nameserver {UPSTREAM}\nnameserver {SPARE}\n")
        server(dev=False, config="", dns="127.0.0.1:53", through=self.host.wrapper, options={"server.workers": 1})
        (self.directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")

    def start(self, forwarder, server):
        if forwarder == "resolver":
            self.start_resolver()
        else:
            self.start_server(server)

    def look_up(self, name):
        """Returns the first address that glibc finds, or ""."""
        return self.host.output("getent", "-A", "ahostsv4", name).split(" ")[0]


@pytest.fixture
def site(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Site(stack, tmp_path)


@pytest.mark.parametrize("forwarder", ["resolver", "server"])
def test_internal_names_return_with_the_name_server(site, server, forwarder):
    site.start(forwarder, server)
    site.first.handler, site.spare.handler = drop, failed("NXDOMAIN")
    for n in range(3):
        assert site.look_up(f"during{n}.example.com.") == ""
    assert "during2.example.com." in site.spare.names()
    site.first.handler = found
    assert [site.look_up(f"after{n}.example.com.") for n in range(3)] == [ADDRESS] * 3


@pytest.mark.parametrize("forwarder, delay_s", [("resolver", 1.3), ("server", 4),
                                                pytest.param("resolver", 4.4, marks=pytest.mark.soak)])
@pytest.mark.parametrize("handler, expected", [(found, ADDRESS), (failed("NXDOMAIN"), "")], ids=["split", "blocked"])
def test_response_of_a_slow_name_server_counts(site, server, forwarder, delay_s, handler, expected):
    def respond(query):
        if site.first.names().count(NAME) == 1:  # The copies wait in the socket meanwhile.
            time.sleep(delay_s)
        return handler(query)

    site.start(forwarder, server)
    site.first.handler = respond
    assert site.look_up(NAME) == expected
    assert NAME not in site.spare.names()


def test_dead_first_name_server_delays_only_the_first_lookups(site, server):
    site.start_server(server)
    site.first.handler = drop
    assert [site.look_up(f"early{n}.example.com.") for n in range(3)] == [PUBLIC_ADDRESS] * 3
    # A client that asks once, and gives up before a full turn has passed.
    (site.directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions attempts:1 timeout:3\n")
    assert site.look_up(NAME) == PUBLIC_ADDRESS
    assert site.first.names().count(NAME) == 1


def test_closed_port_of_the_first_name_server_needs_no_patience(site, server):
    (site.directory / "resolv.conf").write_text(f"nameserver {NETWORK}55\nnameserver {SPARE}\n")
    server(dev=False, config="", dns="127.0.0.1:53", through=site.host.wrapper)
    (site.directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions attempts:1 timeout:3\n")
    assert site.look_up(NAME) == PUBLIC_ADDRESS


def test_order_of_addresses_is_unchanged(site):
    def respond(query):
        response = failed("NOERROR")(query)
        response.answer = [dns.rrset.from_text(NAME, 300, "IN", "A", address) for address in addresses]
        return response

    addresses = [f"192.0.2.{n}" for n in (3, 1, 2)]
    resolver = site.start_resolver()
    site.first.handler = respond
    for _ in range(4):
        response = resolver.query(NAME)
        assert [record.address for rrset in response.answer for record in rrset] == addresses


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
def test_client_with_new_ids_reaches_the_spare(site, tcp):
    """Go uses a new ID and socket for each attempt, and makes four with the resolver's two addresses."""
    resolver = site.start_resolver("options timeout:1\n")
    site.first.handler = drop
    for _ in range(4):
        with contextlib.suppress(dns.exception.Timeout):
            assert resolver.query_records(NAME, tcp=tcp, timeout=1) == [PUBLIC_ADDRESS]
            return
    pytest.fail("no response")
