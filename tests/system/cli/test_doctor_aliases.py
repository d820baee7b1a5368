"""`rollcall doctor NAME` for a name that a CNAME record in the site's DNS leads to a service, with BIND as that DNS."""

import pytest

import hosts
from resolver_host import SERVICE, SERVICE_ADDRESS, ResolverHost
from waiting import wait_until

pytestmark = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))

APEX = "$TTL 1\n@ SOA ns root 1 60 60 60 1\n@ NS ns\nns A 127.0.0.2\n"
ZONE = APEX + """
legacy   CNAME web.service.local.
older    CNAME legacy
second   CNAME web.service.internal.
drained  CNAME idle.service.local.
dangling CNAME gone.service.local.
idle     CNAME web.service.local.
loop     CNAME loop
machine  A     192.0.2.7
outside  CNAME machine
"""
ZONES = """zone "corp.example" {{ type primary; file "{}"; }};
zone "wild.example" {{ type primary; file "{}"; }};
zone "service.local" {{ type forward; forward only; forwarders {{ 127.0.0.1; }}; }};
zone "service.internal" {{ type forward; forward only; forwarders {{ 127.0.0.1; }}; }};
"""


@pytest.fixture(scope="module")
def site(module_server, tmp_path_factory):
    h = ResolverHost(tmp_path_factory.mktemp("host"), module_server,
                     options={"forward.upstreams": "127.0.0.2", "dns.domain": "service.local, service.internal"})
    h.server.call("REGISTER", "idle", "10.77.0.98", 80, "ID", "only", "TTL", 0)
    h.server.call("DRAIN", "idle", "only")
    zones = ZONES.format(h.write("corp.zone", ZONE), h.write("wild.zone", APEX + "* CNAME web.service.local.\n"))
    h.start_resolver("named", zones, '"service.local"; "service.internal";')
    wait_until(lambda: h.resolve("legacy.corp.example") == [SERVICE_ADDRESS], what="BIND has loaded the zone")
    yield h
    h.close()


@pytest.fixture(params=["127.0.0.1", "127.0.0.2"], ids=["rollcalld", "bind"])
def host(site, request):
    """The host asks either of the two name servers."""
    site.write("resolv.conf", f"nameserver {request.param}\nsearch corp.example\n")
    return site


def errors(host, name):
    status, findings = host.doctor(name)
    found = [f["message"] for f in findings if f["state"] == "error"]
    assert status == bool(found), findings
    return found


@pytest.mark.parametrize("name", ["legacy.corp.example", "LEGACY.corp.example.", "older.corp.example",
                                  "second.corp.example", "legacy"])
def test_alias_of_a_working_service_is_no_error(host, name):
    assert host.resolve(name) == [SERVICE_ADDRESS]
    status, findings = host.doctor(name)
    assert status == 0, findings
    assert f"the system resolver resolves {name.rstrip('.')}: {SERVICE_ADDRESS}" in [f["message"] for f in findings]


@pytest.mark.parametrize("name, reported", [
    ("drained.corp.example", "idle.service.local"),
    ("dangling.corp.example", "gone.service.local"),
    ("idle", "idle.service.local"),  # The service counts, and not the site's working record of that name.
    *((f"{label}.corp.example", f"{label}.corp.example") for label in ("missing", "loop", "machine", "outside")),
])
def test_name_that_leads_to_no_instance_is_an_error(host, name, reported):
    [error] = errors(host, name)
    assert error.startswith(f"rollcalld has no address for {reported}")


def test_wildcard_in_a_search_domain_does_not_hide_a_missing_service(site):
    site.write("resolv.conf", "nameserver 127.0.0.1\nsearch wild.example\n")
    assert site.resolve("gone") == [SERVICE_ADDRESS]
    assert "rollcalld has no address for gone.service.local" in " ".join(errors(site, "gone"))


def test_alias_that_the_host_resolves_to_another_address_is_an_error(host):
    host.write("hosts", "192.0.2.9 legacy.corp.example\n")
    try:
        assert errors(host, SERVICE) == []
        assert errors(host, "legacy.corp.example") == [
            "the system resolver resolves legacy.corp.example to 192.0.2.9, an address that rollcalld does not serve "
            "for it"]
    finally:
        host.write("hosts", "127.0.0.1 localhost\n")
