"""`rollcall resolver enable` changes no name outside the servers' domains. Where it would, it refuses or warns, and
`rollcall doctor` finds the same fault on a host that has changed since.

The site's name servers disagree, so that any detour changes a result."""

import concurrent.futures
import contextlib
import json
import re
import subprocess
import textwrap
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import pytest

import tools
from fake_engine import FakeEngine
from resolver_site import (BLOCKED, BRIDGE, DB_ADDRESS, DISABLE, ENABLE, HOST, INTERNAL, LAB, LAB_DNS, OPEN_DNS, PUBLIC,
                           ROUTER, SERVER, WEB, WEB_ADDRESS, ResolverSite)
from source_tree import source_path
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

MISSING = ["missing.example.com", "missing.corp.example", "10.99.0.200", "203.0.113.200"]
SHORT = ["wiki", "web", "app", "localhost"]
OTHER_NAMES = [*PUBLIC, *BLOCKED, *INTERNAL, *LAB, *MISSING, *SHORT, "printer.lan"]
UNBOUND = 'remote-control: control-enable: no server: username: "" do-ip6: no'
AGAIN = "Run `sudo rollcall resolver enable` again"


@pytest.fixture
def site(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        yield site


def outcomes(site):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:  # musl takes 5 s to believe a refusal.
        return dict(zip(OTHER_NAMES, pool.map(site.look_up, OTHER_NAMES)))


def refusal(site):
    before = site.settings()
    output = site.host.refusal(ENABLE)
    assert site.settings() == before
    return output


# ── kinds of host; a function may return the command that enables it ──

def static_file(site):
    pass


def other_subnet(site):
    """The server forwards the site's domain, but only for its own subnet."""
    site.start_server(f"[forward corp.example]\nupstreams = {ROUTER}\n")
    site.host.run(f"ip address add 10.88.0.1/24 dev eth0; ip route add {SERVER} dev eth0 src 10.88.0.1")
    site.lan[3].run("ip", "route", "add", "10.88.0.0/24", "via", HOST)


def own_server(site):
    site.write(f"{site.host.etc}/rollcalld.conf", f"[forward]\nupstreams = {OPEN_DNS}\n")
    site.host.run(f"""id rollcall || useradd --system --no-log-init rollcall
        systemctl add-wants default.target rollcalld; systemctl start rollcalld
        rollcall register web {WEB_ADDRESS} 80 --ttl 0
        redis-cli -p 5380 REGISTER db {DB_ADDRESS} 0 HOLDER db1 HOST_NAME db1 HOST_ADDRESS {DB_ADDRESS}""")
    return "rollcall resolver enable"


def own_dnsmasq(site):
    site.start_dnsmasq(f"--no-resolv --server={ROUTER}")
    site.list_servers("127.0.0.1")


def resolved_with_one_link(site):
    site.start_resolved()


def resolved_with_global_servers(site):
    site.start_resolved(f"DNS={ROUTER}:53#router.corp.example", link="")


def resolved_with_global_servers_and_a_link(site):
    site.start_resolved(f"DNS={LAB_DNS}")


def resolved_with_two_links(site):
    site.start_resolved(second_link=f"DNS={LAB_DNS}")


def resolved_with_a_link_for_one_domain(site):
    site.start_resolved(link=f"DNS={OPEN_DNS}\nDomains=~lab.example", second_link=f"DNS={ROUTER}")


def resolved_with_a_proxy_for_all_names(site):
    """Follows "Encrypted DNS" in the guide. A second unbound on the host plays the provider."""
    guide = Path(source_path("docs/hosts.md")).read_text(encoding="utf-8")
    for file, lines in re.findall(r"# (/etc/\S*unbound\S*)\n((?: {4}.*\n)+)", guide):
        site.write(file, textwrap.dedent(lines))
    site.host.run("""ip address add 9.9.9.9 dev lo
        openssl req -x509 -newkey ed25519 -nodes -subj /CN=dns.quad9.net -keyout /etc/tls.key -out /etc/tls.pem
        cp /etc/tls.pem /etc/ssl/certs/ca-certificates.crt""")
    site.write("/etc/provider.conf", f"""{UNBOUND} interface: 9.9.9.9@853 access-control: 0.0.0.0/0 allow
        module-config: iterator unblock-lan-zones: yes local-zone: home.arpa. nodefault local-zone: test. nodefault
        tls-service-key: /etc/tls.key tls-service-pem: /etc/tls.pem forward-zone: name: . forward-addr: {ROUTER}\n""")
    site.write("/etc/unbound.conf", f"{UNBOUND} include: /etc/unbound/unbound.conf.d/tls.conf\n")
    site.install("unbound")
    site.start_resolved("DNS=9.9.9.9\nDNSOverTLS=yes", link=f"DNS={OPEN_DNS}")
    for name in "provider", "unbound":
        site.start_unit(name, f"unbound -d -p -c /etc/{name}.conf", "notify", "online.service")
    assert all(any(site.look_up(name)) for name in INTERNAL)


ONE_SOURCE = [static_file, other_subnet, own_server, own_dnsmasq, resolved_with_one_link, resolved_with_global_servers,
              resolved_with_a_proxy_for_all_names]
SEVERAL_SOURCES = [resolved_with_global_servers_and_a_link, resolved_with_two_links,
                   resolved_with_a_link_for_one_domain]


@pytest.mark.parametrize("kind", ONE_SOURCE + SEVERAL_SOURCES)
def test_other_names_resolve_as_before(site, kind):
    enable = kind(site) or ENABLE
    with site.lan[3]:
        site.server.register_host("db1", DB_ADDRESS)
    before = outcomes(site)
    assert before["wiki"] == ({"10.99.0.1"}, {"10.99.0.1"}) and not before["bogus.example.com"][0]

    assert "warning" not in site.host.run(f"{enable} 2>&1")
    assert site.resolves(WEB, WEB_ADDRESS)
    assert outcomes(site) == before
    if kind not in SEVERAL_SOURCES:
        wait_until(lambda: "db1.node.service.local" in str(site.look_up(DB_ADDRESS)))
    assert site.complaints() == ""

    site.host.power_cycle()
    site.wait_for_services()
    assert outcomes(site) == before
    assert site.complaints("setpriv --reuid nobody") == ""

    site.host.run("systemctl kill --signal STOP rollcall-resolver")  # The relay takes over.
    assert outcomes(site) == before

    site.host.run(f"systemctl kill --signal CONT rollcall-resolver; {DISABLE}")
    assert outcomes(site) == before


def test_containers_pass_over_a_dead_global_server(site):
    site.start_resolved(f"DNS={HOST}\nDomains=~lab.example")
    site.host.run(ENABLE)
    assert site.host.run("dig +short @169.254.80.53 wiki.corp.example") == "10.99.0.1\n"


# ── refusals ──

@pytest.mark.parametrize("options", ["", f"--server={ROUTER}"], ids=["alone", "beside another upstream"])
def test_a_dnsmasq_that_reads_resolv_conf_is_refused(site, options):
    site.list_servers("127.0.0.1", ROUTER)
    site.start_dnsmasq(options)
    assert "no-resolv" in refusal(site)
    site.host.run("getent hosts printer.lan; getent hosts wiki")

    site.start_dnsmasq(f"--no-resolv --server={ROUTER}")
    site.host.run(ENABLE)
    site.start_dnsmasq(options)
    assert re.match("error: dnsmasq.*\n.*no-resolv", site.complaints())
    assert "stays enabled" in refusal(site)
    assert site.resolves(WEB, WEB_ADDRESS)

    site.list_servers("127.0.0.1", ROUTER)
    assert "no-resolv" in site.host.refusal(ENABLE)
    site.host.run("getent hosts printer.lan; getent hosts wiki")


def test_dns_over_tls_is_refused(site):
    site.start_resolved("DNSOverTLS = opportunistic")
    assert "DNSOverTLS" in refusal(site)
    site.configure_resolved("DNSOverTLS=yes\nDNSOverTLS=no")
    site.host.run(f"{ENABLE}; resolvectl dnsovertls eth0 yes")
    assert site.complaints().startswith("error: systemd-resolved uses DNSOverTLS")
    assert "stays enabled" in refusal(site)


def test_a_port_is_refused_with_a_remedy_that_works(site):
    site.add_name_server(2, LAB, port=8600)
    site.start_resolved(f"DNS={LAB_DNS}:8600\nDomains=~lab.example")
    before = outcomes(site)
    file, lines = re.search(r"into (\S+)\.\n.*\n((?: {4}.*\n)+)", refusal(site)).groups()
    site.configure_resolved("Domains=~lab.example")
    site.write(file, lines.replace("DOMAIN", "lab.example"))
    site.host.run(ENABLE)
    assert outcomes(site) == before


def test_a_refusal_after_a_change_of_manager_leaves_the_resolver_enabled(site):
    site.host.run(ENABLE)
    site.start_resolved()
    assert "another program now manages" in site.complaints()
    site.host.run(BRIDGE)
    assert "stays enabled" in refusal(site)
    site.host.run(f"ip link delete docker0; {ENABLE}")
    assert site.resolves(WEB, WEB_ADDRESS) and site.resolves("wiki", "10.99.0.1")
    assert site.complaints() == ""


def neighbour_gets_a_response(site):
    site.lan[2].run("ip", "route", "replace", "169.254.80.53", "via", HOST)
    try:
        with site.lan[2]:
            return bool(dns.query.udp(dns.message.make_query(WEB, "A"), "169.254.80.53", timeout=1))
    except dns.exception.Timeout:
        return False


@pytest.mark.parametrize("program, firewall", [
    ("iptables", "iptables -P FORWARD DROP"),
    ("nft", """nft 'table inet filter { chain forward { type filter hook forward priority 0; policy drop; }; }'
        nft 'table ip nat { chain postrouting { type nat hook postrouting priority 100; }; }'""")],
    ids=["iptables", "nft"])
def test_the_printed_firewall_rules_admit_only_containers(site, program, firewall):
    site.install("iptables", "iptables-nft")
    site.install("nft")
    site.host.run(f"{BRIDGE}\n{firewall}")
    site.host.run("\n".join(re.findall(f"^ +sudo ({program} .*)", refusal(site), re.MULTILINE)))
    site.host.run(ENABLE)
    assert not neighbour_gets_a_response(site)
    assert site.complaints() == ""

    site.host.run("nft flush ruleset")
    assert site.complaints().startswith("error: containers on docker0 cannot reach")
    site.host.run("iptables -t nat -I POSTROUTING -o veth-rollcall -j MASQUERADE")
    wait_until(lambda: neighbour_gets_a_response(site))
    assert "lets other hosts query" in site.complaints()


def test_connman_must_leave_the_interface_alone(site):
    config, key = "/etc/connman/main.conf", "NetworkInterfaceBlacklist"
    site.start_unit("connman", "sleep 1h")
    for line, kept in [(f"# {key} = veth", "vmnet,vboxnet,virbr,ifb,ve-,vb-,ham,"), (f"{key}=", ""),
                       (f"{key} = eth1, wlan0,", "eth1, wlan0,")]:
        site.write(config, f"[General]\n{line}\n")
        printed = re.search(f"{key} = .*", refusal(site))[0]
        assert printed == f"{key} = {kept}veth-rollcall"

    for line in printed, f"{key}=eth1, veth":
        site.write(config, f"[General]\n{line}\n")
        site.host.run(ENABLE)
    site.write(config, f"[General]\n{key} = wlan0\n")
    assert "ConnMan" in site.complaints() and "ConnMan" in site.host.run("rollcall resolver upgrade 2>&1")


# The arguments of `consul agent`, its files, and whether it starts on a host with two private addresses.
BIND = f'bind_addr = "{HOST}"'
CONSUL_AGENTS = [
    ("", {}, False),
    ("-dev -bind=0.0.0.0", {}, False),
    ("-config-dir /etc/consul.d", {"a.hcl": f'#{BIND}\n/*\n{BIND}\n*/ advertise_addr_wan = "{HOST}"',
                                   "b.bak": BIND}, False),
    ("-config-dir=/etc/consul.d", {"a.hcl": BIND, "b.json": '{"bind_addr": "0.0.0.0"}'}, False),
    ("-dev", {}, True),
    (f"--bind {HOST} -config-dir=/etc/consul.d", {"a.hcl": 'bind_addr = "0.0.0.0"'}, True),
    (f"-advertise={HOST}", {}, True),
    ("-config-dir=etc/consul.d", {"a.json": f'{{"node_meta": {{"a": "http://a"}}, "advertise_addr": "{HOST}"}}'}, True),
    ("-config-file /etc/consul.d/a.hcl", {"a.hcl": 'bind_addr = "{{ GetInterfaceIP \\"eth0\\" }}"'}, True),
]


def configure_consul(site, files):
    site.host.run("rm -rf /etc/consul.d /run/consul")
    for name, text in files.items():
        site.write(f"/etc/consul.d/{name}", text)


def test_consul_must_be_able_to_start_again(site):
    site.host.run("mkdir /opt/bin; cp /bin/sh /opt/bin/consul; echo 'sleep 1h; :' | tee /agent >/watch")
    for arguments, files, can_start in CONSUL_AGENTS:
        configure_consul(site, files)
        site.start_unit("consul", f"/opt/bin/consul agent {arguments}")
        site.host.run("systemctl reset-failed consul")
        for _state in "running", "stopped":
            done = site.host.attempt(f"{ENABLE} --dry-run")
            assert (done.returncode == 0, "bind_addr" not in done.stderr) == (can_start, can_start), arguments
            site.host.run("systemctl stop consul")

    for command in "unshare --net /opt/bin/consul agent", "/opt/bin/consul watch":
        site.start_unit("consul", command)
        site.host.run(f"{ENABLE} --dry-run")
    configure_consul(site, {})
    site.start_unit("consul", "/opt/bin/consul agent -config-dir=/etc/consul.d")
    assert "bind_addr" in refusal(site)
    configure_consul(site, {"a.hcl": BIND})
    assert "onsul" not in site.host.run(f"{ENABLE} 2>&1")
    configure_consul(site, {})
    assert "bind_addr" in site.complaints()


@pytest.mark.interop
def test_the_real_consul_needs_what_is_assumed(start_network, tmp_path):
    with start_network(1)[0] as host:
        assert host.address == HOST
        host.run("ip", "address", "add", "169.254.80.49/29", "dev", "eth0")
        for number, (arguments, files, can_start) in enumerate(CONSUL_AGENTS):
            root = tmp_path / str(number)
            (root / "etc/consul.d").mkdir(parents=True)
            for name, text in files.items():
                (root / "etc/consul.d" / name).write_text(text)
            command = [tools.find("consul"), "agent", "-data-dir=data", "-hcl=disable_update_check=true",
                       *arguments.replace("/etc", f"{root}/etc").split()]
            with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as consul:
                outcome = next(line for line in consul.stdout if re.search(b"agent running|Multiple private", line))
                consul.kill()
            assert (b"running" in outcome) == can_start, arguments


# ── warnings ──

# The replies of Docker to these four commands. /etc/docker.env has its version, the drivers of its networks "closed"
# and "lan" if they exist, and a container's number of --dns.
DOCKER = """#!/bin/sh
. /etc/docker.env
case "$1 $4" in
version*) echo $version ;;
'network {{.Driver}}') echo $lan ;;
'network {{.Internal}}'*) printf '%s\\n' "${closed:+true $closed closed}" "${lan:+false $lan lan}" ;;
ps*) echo "of-$5" ;;
'inspect of-network=lan') echo 0 ;;
inspect*) echo ${n_dns:-0} ;;
esac
"""


def test_enable_mentions_only_what_the_host_has(site):
    def notices():
        output = site.host.run(f"{ENABLE} 2>&1; rollcall resolver disable")
        return [word for word in ("Postfix", "containers", "macvlan") if word in output]

    site.host.run("rm -rf /var/spool/postfix /usr/*bin/{lxc-start,lxd,incus,systemd-nspawn}")
    assert notices() == []
    site.host.run("install -D /etc/resolv.conf /var/spool/postfix/etc/resolv.conf")
    assert notices() == ["Postfix"]
    site.host.run("rm -r /var/spool/postfix; install /bin/true /usr/bin/lxc-start")
    assert notices() == ["macvlan"]


def start_docker(site, settings):
    site.write("/usr/local/bin/docker", DOCKER).chmod(0o755)
    site.write("/etc/docker.env", settings)
    site.start_unit("docker", "sleep 1h")


def lists_loopback(site):
    """Docker before 26 then resolves outside names for an internal network. test_engines.py has the real one."""
    assert site.resolves(WEB, WEB_ADDRESS)
    return "nameserver 127.0.0.80" in site.host.run("cat /etc/resolv.conf")


def test_an_internal_network_of_an_old_docker_stays_closed(site):
    start_docker(site, "version=20.10.24+dfsg1 closed=bridge")
    assert "warning" not in site.host.run(f"{ENABLE} 2>&1")
    assert not lists_loopback(site) and site.complaints() == ""
    site.write("/etc/docker.env", "version=20.10.24")  # as after `compose down`
    assert "Nothing has changed" in site.host.run(f"{ENABLE} 2>&1")

    for settings, complaint, is_listed in [("version=25.0.3 lan=macvlan", "network lan cannot reach", True),
                                           ("version=25.0.3 closed=bridge", "internal network closed", False),
                                           ("version=26.1.5 lan=macvlan", "network lan cannot reach", True),
                                           ("version='20.10.24+dfsg1 2026-12-22T10:07:49Z' closed=bridge", "", True),
                                           ("version=26.1.5 closed=bridge", "", True)]:
        site.write("/etc/docker.env", settings)
        done = site.host.attempt("rollcall resolver check")
        assert complaint in done.stdout and bool(done.returncode) == bool(complaint)
        site.host.run(ENABLE)
        assert lists_loopback(site) == is_listed and site.complaints() == ""


def test_an_internal_network_beside_a_macvlan_needs_a_decision(site):
    start_docker(site, "version=20.10.24 closed=bridge lan=macvlan")
    assert re.search("error: .* network closed .*\n.*--dns 169.254.80.53", refusal(site))
    output = site.host.run(f"{ENABLE} --force 2>&1")
    assert re.search("macvlan.*--dns", output) and "Restart the running containers" in output
    assert lists_loopback(site) and "network closed" in site.complaints()
    for cured in "version=20.10.24 n_dns=1", "version=26.1.5":
        site.write("/etc/docker.env", f"{cured} closed=bridge lan=macvlan")
        site.host.run(ENABLE)
        assert lists_loopback(site) and site.complaints() == ""


def start_watched_docker(site, stack, flavor="docker-1.41"):
    """Starts an engine beside the script of start_docker, and prepares an agent that follows it."""
    engine = stack.enter_context(FakeEngine(site.host.path("/run/docker.sock"), flavor))
    engine.networks = [{"Name": "closed", "Driver": "bridge", "Internal": True}, {"Name": "lan", "Driver": "macvlan"}]
    site.write("/etc/systemd/system/rollcall-agent.service.d/test.conf",
               f"[Service]\nExecStart=\nExecStart=rollcall-agent -s {SERVER}:5380\n")
    site.host.run("systemctl daemon-reload")
    return engine


def state_after_scan(site, engine):
    """A restart spares the wait for the next listing."""
    def state():
        return [host["resolver"] for host in json.loads(site.host.run(f"rollcall -s {SERVER}:5380 hosts --json"))]

    site.host.run("systemctl stop rollcall-agent")
    n_listings = engine.requests["/containers/json"]
    site.host.run("systemctl start rollcall-agent")
    wait_until(lambda: engine.requests["/containers/json"] > n_listings and state() not in ([], ["unknown"]))
    return state()[0]


def test_the_agent_notices_a_later_network_of_an_old_docker(site):
    start_docker(site, "version=20.10.24")
    with contextlib.ExitStack() as stack:
        engine = start_watched_docker(site, stack)
        site.host.run(ENABLE)
        lan = engine.run("on-lan", {}, network="lan")
        engine.run("own-dns", {}, network="closed", dns=["169.254.80.53"])
        assert state_after_scan(site, engine) == "fresh"

        engine.run("db", {}, network="closed")
        assert state_after_scan(site, engine) == "leaking"
        site.write("/etc/docker.env", "version=20.10.24 closed=bridge lan=macvlan")
        site.host.run(f"{ENABLE} --force")
        assert state_after_scan(site, engine) == "fresh"

        site.write("/etc/docker.env", "version=20.10.24 closed=bridge")
        site.host.run(ENABLE)
        assert state_after_scan(site, engine) == "partial"
        lan.exit()
        assert state_after_scan(site, engine) == "fresh"


def test_the_agent_does_not_suspect_a_newer_docker(site):
    with contextlib.ExitStack() as stack:
        engine = start_watched_docker(site, stack, "docker-1.52")
        site.host.run(ENABLE)
        engine.run("db", {}, network="closed")
        assert state_after_scan(site, engine) == "fresh" and engine.requests["/networks"] == 0


def test_without_the_loopback_address_every_network_is_probed(site):
    site.write("/usr/local/bin/docker", "#!/bin/sh\necho false 0123456789ab\n").chmod(0o755)
    site.start_unit("docker", "sleep 1h")
    site.host.run(BRIDGE.replace("docker0", "br-0123456789ab"))
    site.install("dnsmasq")
    site.start_unit("dnsmasq", "dnsmasq --conf-file= --no-resolv", "forking")  # on 0.0.0.0
    assert "containers on br-0123456789ab cannot reach" in refusal(site)


def test_the_doctor_notices_a_missing_domain(site):
    site.host.run(ENABLE)
    site.start_server(f"[dns]\ndomain = service.local, Service.Internal\n[forward lab.example]\nupstreams = {LAB_DNS}")
    complaints = site.complaints()
    assert complaints.count(AGAIN) == 2
    assert all(word in complaints.lower() for word in ("service.internal", "lab.example"))
    site.host.run(ENABLE)
    assert site.complaints() == ""
    assert site.resolves("web.service.internal", WEB_ADDRESS) and site.resolves("scope.lab.example", "10.98.0.1")


def test_a_route_follows_the_servers_access_list(site):
    site.start_server(f"[forward refused.example.com]\nupstreams = {ROUTER}\n"
                      f"[forward corp.example]\nupstreams = {ROUTER}\n")
    assert "stays with" not in site.host.run(f"{ENABLE} 2>&1")
    other_subnet(site)
    assert "corp.example to servers that refuse it" in site.complaints()
    assert "corp.example stays with" in site.host.run(f"{ENABLE} 2>&1")
    assert site.resolves("wiki", "10.99.0.1")


def test_the_doctor_notices_a_new_source_of_name_servers(site):
    site.start_resolved()
    site.host.run(ENABLE)
    site.configure_resolved(f"DNS={LAB_DNS}")
    assert AGAIN in site.complaints()
    site.host.run(ENABLE)
    assert site.complaints() == ""
    assert site.resolves("wiki", "10.99.0.1") and site.resolves("scope.lab.example", "10.98.0.1")

    site.configure_resolved("")
    assert AGAIN in site.complaints()
    site.host.run(ENABLE)
    wait_until(lambda: site.resolves("wiki", "10.99.0.1") and site.resolves("scope.lab.example"))


# ── the rest of the host ──

@pytest.mark.parametrize("unit", ["rollcall-resolver", "rollcall-relay"])
def test_the_units_start_on_a_full_disk(site, unit):
    site.host.run(f"{ENABLE}; systemctl stop rollcall-{{resolver,containers}}.socket rollcall-{{resolver,relay,veth}}")
    if unit == "rollcall-relay":
        site.write(f"{site.host.etc}/resolver/conf.d/own.conf", "nonsense\n")
    with site.host.full_disk():
        site.host.run(f"systemctl start rollcall-{{resolver,containers}}.socket {unit}")
        assert site.resolves("wiki", "10.99.0.1") and site.resolves(WEB, WEB_ADDRESS)


def test_dhcpcd_leaves_the_interface_alone(site):
    """dhcpcd gives up on DHCP and takes a link-local address. A later interface shows when it would have done so."""
    site.install("dhcpcd")
    site.host.run("id dhcpcd || useradd --system --no-log-init --home-dir /mnt dhcpcd")
    site.write("/etc/dhcpcd.conf", "denyinterfaces eth0 peer\nscript /bin/true\nreboot 1\nnodelay\nnodev\n")
    site.start_unit("dhcpcd", "dhcpcd --nobackground")
    site.host.run(f"{ENABLE}; ip link add later up type veth peer name peer; ip link set peer up")
    wait_until(lambda: "169.254.0.0/16" in site.host.run("ip route show dev later"), deadline=60)
    assert "veth-rollcall: soliciting" not in site.host.run("cat /run/services.log")
    assert [line.split()[0] for line in site.host.run("ip route show dev veth-rollcall").splitlines()] == \
        ["169.254.80.48/28"]
    assert site.resolves(WEB, WEB_ADDRESS)
