"""Applies the advice of `rollcall doctor` to real resolvers and checks that services and public names then resolve.
This also tests the files in contrib/resolver."""

import os
import re

import pytest

import hosts
from resolver_host import EXTERNAL, SERVICE, SERVICE_ADDRESS, UPSTREAM, ResolverHost
from source_tree import source_path
from tools import Tool
from upstream import ADDRESS
from waiting import wait_until

SNIPPETS = source_path("contrib/resolver")
pytestmark = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))


def snippet(name):
    """Returns a snippet as `rollcall doctor` prints it, without the installation comments."""
    with open(os.path.join(SNIPPETS, name), encoding="utf-8") as f:
        return re.sub(r"^(#|//) (File|With|Then): .*\n", "", f.read(), flags=re.M)


@pytest.fixture
def host(server, tmp_path):
    made = []

    def make(port=53, **more):
        made.append(ResolverHost(tmp_path, server, port, **more))
        return made[0]

    yield make
    for h in made:
        h.close()


def advice(host):
    """Returns the finding that contains the fix for the name server configuration."""
    status, findings = host.doctor()
    wrong = {f["check"]: f for f in findings if f["state"] == "error"}
    assert status == 1 and set(wrong) == {"resolv.conf", "lookup"}, findings
    return wrong["resolv.conf"]


def assert_resolves(host):
    status, findings = host.doctor()
    assert status == 0 and {f["state"] for f in findings} == {"ok"}, findings
    assert findings[-1]["message"] == f"the system resolver resolves {SERVICE}: {SERVICE_ADDRESS}"
    assert host.resolve(SERVICE) == [SERVICE_ADDRESS]
    assert host.resolve(EXTERNAL) == [ADDRESS]


@pytest.mark.parametrize("program, file",
                         [("unbound", "unbound.conf"), ("dnsmasq", "dnsmasq.conf"), ("named", "bind.conf")])
def test_advice_fixes_a_local_resolver(host, program, file):
    Tool(program)
    h = host(port=5300)
    process = h.start_resolver(program)
    lines = advice(h)["lines"]
    assert lines == snippet(file)
    process.kill()
    process.wait()
    lines += lines.replace("service.local", "10.in-addr.arpa")  # reverse lookups; see docs/dns.md
    if program == "unbound":
        lines += 'server:\n  local-zone: "10.in-addr.arpa." nodefault\n'
    h.start_resolver(program, lines, " ".join(re.findall(r"validate-except { (.*?) };", lines)))
    assert_resolves(h)
    h.server.register_host("app1", SERVICE_ADDRESS)
    assert h.output("getent", "hosts", SERVICE_ADDRESS).split() == [SERVICE_ADDRESS, "app1.node.service.local"]


@pytest.mark.parametrize("has_dhcp", [False, True], ids=["static", "dhcp"])
def test_systemd_resolved(host, has_dhcp):
    """With DHCP, rollcalld uses the system's upstreams, and resolv.conf points to systemd-resolved. Because
    systemd-resolved tries every server for nonexistent names, this risks a forwarding loop."""
    Tool("systemd-resolved")
    h = host(options={"forward.upstreams": "/etc/resolv.conf"} if has_dhcp else None, dev=False)
    process = h.start_resolved(has_dhcp)
    assert "rollcall resolver enable" in advice(h)["advice"]
    process.kill()
    process.wait()
    h.write("run/systemd/resolved.conf.d/zz-rollcall.conf", snippet("resolved.conf"))
    h.start_resolved(has_dhcp)

    def forward():
        return h.server.call("INFO", "forward")

    wait_until(lambda: str(forward().get("upstream_0")).find(f"{UPSTREAM}:53") > 0, what="rollcalld has the upstream")
    assert_resolves(h)
    assert h.resolve("nobody.example.org") == [] and forward()["failed"] == 0, forward()


def test_nsswitch_conf(host):
    h = host()
    h.write("nsswitch.conf", "passwd: files\nhosts: files\n")
    _, findings = h.doctor()
    for finding in findings:
        if "file" in finding:
            h.write(os.path.basename(finding["file"]), finding["lines"])
            assert finding["lines"] == snippet(os.path.basename(finding["file"]))
    assert_resolves(h)
    assert SERVICE_ADDRESS not in h.resolve("web")
