"""A host with the local resolver follows changes as it would without, also after an upgrade."""

import re
import shutil
from pathlib import Path

import dns.rrset
import pytest

import tools
from resolver_site import (DISABLE, ENABLE, INTERNAL, OPEN_DNS, RESOLV_CONF, ROUTER, WEB, WEB_ADDRESS, ResolverSite,
                           serve)
from source_tree import source_path
from upstream import drop, failed
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

NEW, OLD_ADDRESS, NEW_ADDRESS = "new.corp.example", "10.99.0.7", "10.99.0.8"
DROP_IN = "/etc/systemd/resolved.conf.d/zz-rollcall_resolver.conf"
HOOK = "/etc/dhcp/dhclient-enter-hooks.d/00rollcall"


@pytest.fixture
def site(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        yield site


def for_an_hour(records):
    """Returns a handler whose records and denials may be cached for an hour."""
    def answer(query):
        response = serve(records)(query)
        for rrset in response.answer:
            rrset.ttl = 3600
        if not response.answer:
            response.authority.append(dns.rrset.from_text(".", 3600, "IN", "SOA", ". . 1 3600 3600 3600 3600"))
        return response
    return answer


def publish(site, address):
    site.name_servers[ROUTER].handler = for_an_hour(INTERNAL | ({NEW: f"A {address}"} if address else {}))


def follows_a_change(site):
    """Returns false if the host has kept the old address."""
    publish(site, OLD_ADDRESS)
    assert site.resolves(NEW, OLD_ADDRESS)
    publish(site, NEW_ADDRESS)
    is_current = site.resolves(NEW, NEW_ADDRESS)
    assert is_current or site.resolves(NEW, OLD_ADDRESS)
    return is_current


def cure(case):
    """Returns the command in that row of "If a name is stale" in the guide."""
    guide = Path(source_path("docs/hosts.md")).read_text(encoding="utf-8")
    return re.search(rf"^\| [^|]*{case}[^|]* \| `sudo ([^`]*)`", guide, re.MULTILINE)[1]


def assert_services_are_not_cached(site):
    for address in "10.99.0.90", "10.99.0.91", "10.99.0.92":
        site.server.call("REGISTER", "moving", address, 80, "ID", "only", "TTL", 0)
        assert site.resolves("moving.service.local", address)
        site.server.call("DEREGISTER", "moving", "only")


# ── caches ──

def test_a_plain_host_sees_a_new_or_changed_name_at_once(site):
    site.host.run(ENABLE)
    publish(site, None)
    assert site.resolves(NEW)
    assert follows_a_change(site)
    assert site.host.run(f"dig +noall +answer {WEB}").split()[1] == "1"


def test_systemd_resolved_caches_other_names_but_no_services(site):
    site.start_server("[dns]\nttl = 1h\n")
    site.start_resolved()
    site.host.run(ENABLE)
    publish(site, None)
    assert site.resolves(NEW)
    assert not follows_a_change(site)
    site.host.run(cure("systemd-resolved"))
    assert site.resolves(NEW, NEW_ADDRESS)
    assert_services_are_not_cached(site)

    site.name_servers[ROUTER].handler = failed("SERVFAIL")
    assert site.host.run(f"dig +short {NEW}; dig +short wiki.corp.example") == f"{NEW_ADDRESS}\n"
    publish(site, NEW_ADDRESS)
    assert site.resolves("wiki.corp.example", "10.99.0.1")

    assert site.resolves(WEB, WEB_ADDRESS)
    site.server.stop()
    assert site.resolves(WEB, WEB_ADDRESS)


def test_known_names_outlast_an_outage_behind_systemd_resolved(site):
    """An unanswered query moves systemd-resolved to our next address, and that empties its cache."""
    site.start_resolved()
    site.host.run(ENABLE)
    publish(site, OLD_ADDRESS)
    assert site.resolves(NEW, OLD_ADDRESS)
    site.name_servers[ROUTER].handler = drop
    site.host.run("dig +tries=1 +time=8 unknown.corp.example || :")
    assert site.resolves(NEW, OLD_ADDRESS)


@pytest.mark.parametrize("settings", ["Cache=no", pytest.param("DNS=127.0.0.1\nDomains=~.", marks=pytest.mark.soak)],
                         ids=["turned off", "on loopback"])
def test_systemd_resolved_gains_no_cache(site, settings):
    site.start_dnsmasq(f"--no-resolv --server={ROUTER} --cache-size=0")
    site.start_resolved(settings)
    site.host.run(ENABLE)
    assert follows_a_change(site)
    assert site.complaints() == ""

    site.configure_resolved(f"{settings}\nCache=yes\nCacheFromLocalhost=yes")
    assert "cache settings" in site.complaints()
    site.host.run(ENABLE)
    assert not follows_a_change(site)


@pytest.mark.parametrize("setting", ["cache = 8m", "serve_stale = 1h"])
def test_the_operators_cache_stays_and_can_be_flushed(site, setting):
    site.write(f"{site.host.etc}/resolver/conf.d/own.conf", f"[forward]\n{setting}\n")
    site.host.run(ENABLE)
    assert not follows_a_change(site)
    site.host.run(cure("resolver/conf.d"))
    assert site.resolves(NEW, NEW_ADDRESS)
    assert site.complaints() == ""


def test_a_server_keeps_its_cache_which_can_be_flushed(site):
    """Each worker has a cache of its own."""
    site.write(f"{site.host.etc}/rollcalld.conf",
               f"[server]\nworkers = 1\n[forward corp.example]\nupstreams = {ROUTER}\n")
    site.host.run("id rollcall || useradd --system --no-log-init rollcall; systemctl start rollcalld")
    site.host.run("rollcall resolver enable")
    assert not follows_a_change(site)
    site.host.run(cure("forward DOMAIN").replace("NAME", NEW))
    assert site.resolves(NEW, NEW_ADDRESS)


def test_a_name_server_on_the_host_counts_once_it_has_booted(site):
    """A unit looks the name up before dnsmasq starts, so that the spare denies it."""
    site.name_servers[OPEN_DNS].handler = for_an_hour({})
    site.start_dnsmasq("--no-resolv")
    site.list_servers("127.0.0.1", OPEN_DNS)
    site.host.run(ENABLE)
    site.start_unit("early", "sh -c 'for _ in 1 2 3 4 5 6; do getent ahosts printer.lan || :; done'", "oneshot",
                    "rollcall-resolver.service")
    site.write("/etc/systemd/system/dnsmasq.service.d/late.conf", "[Unit]\nAfter=early.service\n")
    site.name_servers[OPEN_DNS].queries.clear()
    site.host.power_cycle()
    assert "printer.lan." in site.name_servers[OPEN_DNS].names()
    assert site.resolves("printer.lan", "10.97.0.1")


# ── DHCPv6 ──

def announce(site, variables):
    shutil.copy(tools.Tool("dhclient-script").program, site.host.path("/usr/local/bin"))
    site.host.run(f"reason=RENEW6 interface=eth0 {variables} dhclient-script")


@pytest.mark.ipv6
@pytest.mark.parametrize("address", ["fe80::53", pytest.param("fd00::53", marks=pytest.mark.soak)])
def test_dhclient_passes_on_the_name_servers_of_dhcpv6(site, address):
    site.host.run(f"ip address add {address}/64 dev eth0 nodad")
    site.start_dnsmasq("--no-resolv --interface=eth0")
    site.host.run(ENABLE)
    announce(site, f"new_dhcp6_name_servers={address}")
    wait_until(lambda: site.resolves("printer.lan", "10.97.0.1"))

    announce(site, "new_dhcp6_domain_search=lan.")
    announce(site, "old_dhcp6_domain_search=lan.")  # A lease that names nothing changes nothing.
    site.host.power_cycle()
    site.wait_for_services()
    assert site.resolves("printer", "10.97.0.1")

    site.host.run(DISABLE)
    assert site.host.run(f"grep -c ^nameserver {RESOLV_CONF}") == "1\n"
    site.host.run("getent hosts printer")


# ── upgrades ──

def test_an_upgrade_replaces_the_hook_of_dhclient(site):
    assert site.host.run("rollcall resolver upgrade 2>&1") == "" and not site.host.path(HOOK).exists()
    site.host.run(ENABLE)
    hook = site.host.path(HOOK).read_text()
    site.write(HOOK, hook.replace("dhcp6", "domain"))
    assert "the hook of dhclient differs" in site.complaints()
    site.server.stop()
    assert "warning" not in site.host.run("rollcall resolver upgrade 2>&1")
    assert site.host.path(HOOK).read_text() == hook


def test_an_upgrade_leaves_systemd_resolved_running(site):
    site.start_resolved()
    site.host.run(f"""{ENABLE}
        sed -i '/^CacheFromLocalhost/d; /^#rollcall: cache/d; s/^Cache=.*/Cache=no/' {DROP_IN}
        systemctl restart systemd-resolved rollcall-resolver""")
    show_pid = "systemctl show -P MainPID systemd-resolved"
    pid = site.host.run(show_pid)
    for text in site.host.run("rollcall resolver upgrade 2>&1"), site.complaints():
        assert re.match("warning: .* cache settings of systemd-resolved\n.*rollcall resolver enable", text)
    assert site.host.run(show_pid) == pid

    site.host.run(ENABLE)
    assert site.complaints() == ""
    assert not follows_a_change(site)
    site.host.run(cure("systemd-resolved"))
    assert site.resolves(NEW, NEW_ADDRESS)
