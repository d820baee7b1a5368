"""A host's agent notices that its lookups no longer reach a server, and tells both its log and the server."""

import json
import time

import pytest

from resolver_site import ENABLE, HOST, ROUTER, SERVER, WEB, WEB_ADDRESS, ResolverSite
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

LOG = "/run/agent.log"
LOCAL, REFUSING = "127.0.0.80", "127.0.0.99"


@pytest.fixture
def site(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        yield site


def start_agent(site):
    """Starts or restarts the shipped unit, with an empty log. Its first lookup comes after a second."""
    site.write("/etc/systemd/system/rollcall-agent.service.d/test.conf",
               f"[Service]\nExecStart=\nExecStart=rollcall-agent -s {SERVER}:5380\nStandardError=truncate:{LOG}\n")
    site.host.run("systemctl daemon-reload; systemctl restart rollcall-agent")


def ask(site, command):
    return json.loads(site.host.run(f"rollcall -s {SERVER}:5380 {command} --json"))


def wait_for_state(site, state):
    wait_until(lambda: [host["resolver"] for host in ask(site, "hosts")] == [state], what=f"the resolver is {state}")


def has_warned(site):
    return "event=resolver_failed" in site.host.path(LOG).read_text()


def cut_port_53(site):
    site.install("nft")
    site.host.run("nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; };"
                  f"add rule ip cut out ip daddr {SERVER} th dport 53 drop'")


def overwrite_resolv_conf(site):
    site.list_servers(ROUTER)


def test_a_running_agent_notices_enable_and_disable_before_its_next_lookup(site):
    start_agent(site)
    wait_for_state(site, "off")
    for command, state in (ENABLE, "fresh"), ("rollcall resolver disable", "off"):
        site.host.run(command)
        wait_until(lambda: ask(site, "hosts")[0]["resolver"] == state, deadline=8)  # Lookups are 20 s apart.


@pytest.mark.parametrize("has_resolved", [False, True], ids=["plain", "systemd-resolved"])
def test_faults_are_logged_and_reported(site, has_resolved):
    if has_resolved:
        site.start_resolved()
    site.host.run(ENABLE)
    with site.lan[3]:
        cursor = site.server.redis().execute_command("QUERIES", "*")[1]
    start_agent(site)
    wait_for_state(site, "fresh")
    report = site.host.run(f"LOCALDOMAIN=service.local rollcall -s {SERVER}:5380 doctor web || :")
    assert f"resolver resolves {WEB}:" in report and "resolver resolves web:" in report
    assert ask(site, "queries --callers web")["callers"] == []
    assert site.resolves(WEB, WEB_ADDRESS) and not has_warned(site)
    assert [caller["client"] for caller in ask(site, "queries --callers web")["callers"]] == [HOST]
    with site.lan[3]:
        logged = wait_until(lambda: WEB in (text := str(site.server.call("QUERIES", "*", "CURSOR", cursor))) and text)
    assert "probe" not in logged

    cut_port_53(site)
    start_agent(site)
    wait_for_state(site, "failing")
    assert site.resolves(WEB, WEB_ADDRESS) and has_warned(site)

    overwrite_resolv_conf(site)
    start_agent(site)
    wait_for_state(site, "bypassed")
    assert has_warned(site)

    site.host.run(f"nft flush ruleset; {ENABLE}")  # as the guide says
    start_agent(site)
    wait_for_state(site, "fresh")


def test_a_second_name_server_counts_only_if_programs_ask_it(site):
    site.host.run(ENABLE)
    for second, options, state in ((ROUTER, "rotate", "bypassed"), (ROUTER, "ndots:1", "fresh"),
                                   (ROUTER, "ndots:1 rotate", "bypassed"), (REFUSING, "rotate", "fresh")):
        site.write("/etc/resolv.conf", f"options {options}\nnameserver {LOCAL}\nnameserver {second}\n")
        start_agent(site)
        wait_for_state(site, state)
        assert (f"name_server={ROUTER}" in site.host.path(LOG).read_text()) == (state == "bypassed")


def test_only_the_stub_of_an_old_systemd_may_omit_the_soa(site):
    site.host.run(ENABLE)
    site.start_dnsmasq("--listen-address=127.0.0.53 --local=/local/")  # Its denials lack an SOA record.
    for address, state in ("127.0.0.53", "fresh"), ("127.0.0.1", "bypassed"):
        site.list_servers(address)
        start_agent(site)
        wait_for_state(site, state)


@pytest.mark.soak
@pytest.mark.parametrize("fault", [cut_port_53, overwrite_resolv_conf])
def test_a_fault_raises_an_alert(site, fault):
    site.host.run(ENABLE)
    start_agent(site)
    wait_for_state(site, "fresh")
    fault(site)
    wait_until(lambda: has_warned(site), deadline=30)
    alert, = wait_until(lambda: ask(site, "alerts"), deadline=60)
    assert alert["id"].startswith("resolver of app at ") and alert["severity"] == "warning"


@pytest.mark.soak
def test_a_server_that_was_down_hears_of_no_fault(site):
    site.host.run(ENABLE)
    start_agent(site)
    wait_for_state(site, "fresh")
    with site.lan[3]:
        site.server.stop()
    wait_until(lambda: has_warned(site), deadline=30)
    site.start_server()
    states = set()
    end = time.monotonic() + 60
    while "fresh" not in states and time.monotonic() < end:
        states |= {host["resolver"] for host in ask(site, "hosts")}
    assert states - {"unknown"} == {"fresh"}
