"""The check of Docker and Podman in `rollcall doctor`. Files under --root and a bridge stand in for the engines;
test_engines.py runs the real ones."""

import json
import re

import pytest

import hosts
from container_fix import apply_fix, assert_documented, container_findings
from dns_client import DnsClient
from resolver_host import EXTERNAL, SERVICE, SERVICE_ADDRESS, UPSTREAM, public_dns
from upstream import ADDRESS, Upstream
from waiting import wait_until

pytestmark = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))

DOCKER, PODMAN = "172.17.0.1", "10.88.0.1"
PROGRAMS = {"docker": "usr/sbin/dockerd", "podman": "usr/bin/podman"}
RESOLVED = {"etc/resolv.conf": "nameserver 127.0.0.53\n", "run/systemd/resolve/resolv.conf": f"nameserver {UPSTREAM}\n"}


class Host:
    """A host after the README's switch. Its neighbour can act as a container."""

    def __init__(self, root, network, make_server):
        self.root, self.network, self.make_server = root, network, make_server
        self.write({"etc/resolv.conf": "nameserver 127.0.0.1\n"})

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def install(self, *engines):
        for engine in engines:
            self.write({PROGRAMS[engine]: ""})
            (self.root / PROGRAMS[engine]).chmod(0o755)

    def add_bridge(self, name, address):
        """Links the host to the container, which gets the next address."""
        container = self.network[1]
        self.network[0].run("ip", "link", "add", name, "up", "type", "veth", "peer", "name", name, "netns",
                            f"/proc/self/fd/{container.fd}", pass_fds=[container.fd])
        self.network[0].run("ip", "address", "add", f"{address}/16", "dev", name)
        container.run("ip", "address", "add", f"{address[:-1]}2/16", "dev", name)
        container.run("ip", "link", "set", name, "up")

    def start(self, *gateways, options=None):
        listen = ", ".join(f"{address}:53" for address in ("127.0.0.1", *gateways))
        self.server = self.make_server(config=f"[dns]\nlisten = {listen}\n", dev=False, dns=None,
                                       options={"forward.upstreams": UPSTREAM, **(options or {})})

    def doctor(self, *args):
        return self.server.cli("doctor", "--root", self.root, *args, check=False)

    def findings(self, *args):
        return container_findings(json.loads(self.doctor("--json", *args).stdout))

    def settings(self, *args):
        """Returns the advice without its comments, by file."""
        return {f["file"].rsplit("/", 1)[1]: [line for line in f["lines"].splitlines() if not line.startswith("#")]
                for f in self.findings(*args) if "file" in f}

    def assert_no_findings(self):
        findings = json.loads(self.doctor("--json").stdout)
        assert container_findings(findings) and {f["state"] for f in findings} == {"ok"}, findings


@pytest.fixture
def host(server, tmp_path):
    network = hosts.Hosts(2)
    network[0].run("ip", "address", "add", f"{UPSTREAM}/32", "dev", "lo")
    with network[0], Upstream(public_dns, UPSTREAM, 53):
        yield Host(tmp_path, network, server)
    network.close()


def host_fix(*gateways):
    return {"rollcalld.conf": ["[dns]", "listen = " + ", ".join(f"{a}:53" for a in ("127.0.0.1", *gateways))],
            "resolv.conf": [f"nameserver {a}" for a in ("127.0.0.1", *gateways)]}


def test_host_without_an_engine_has_no_finding(host):
    host.write({"usr/bin/docker": "", "etc/docker/daemon.json": "{}"})  # a client, and a removed engine's file
    host.start()
    assert host.findings() == []


@pytest.mark.parametrize("engine, bridge, gateway", [("docker", "docker0", DOCKER), ("podman", "podman0", PODMAN)])
def test_documented_fix_serves_containers(host, engine, bridge, gateway):
    host.install(engine)
    host.start()
    done = host.doctor()
    assert done.returncode == 1 and f"{engine.title()} containers get 8.8.8.8" in done.stdout
    assert_documented(done.stdout, host.server, gateway)
    apply_fix(host.findings(), host.server, host.root / "etc/resolv.conf")
    host.assert_no_findings()

    host.add_bridge(bridge, gateway)
    host.server.call("REGISTER", "web", SERVICE_ADDRESS, 80)
    with host.network[1]:
        client = DnsClient(f"{gateway}:53")
        assert client.query_records(SERVICE) == [SERVICE_ADDRESS]
        wait_until(lambda: client.query_records(EXTERNAL) == [ADDRESS], what="the new network may use forwarding")
    assert [f["state"] for f in host.findings()] == ["ok"]


def test_both_engines_need_one_bridge_if_docker_runs(host):
    host.install("docker", "podman")
    host.start()
    assert host.settings() == host_fix(PODMAN, DOCKER)
    apply_fix(host.findings(), host.server, host.root / "etc/resolv.conf")
    host.assert_no_findings()

    host.add_bridge("docker0", DOCKER)
    assert host.findings()[0]["message"] == \
        f"Docker containers get the name server {PODMAN}, which depends on the other engine"
    assert host.settings() == {"resolv.conf": host_fix(DOCKER)["resolv.conf"]}


def test_podman_cannot_rely_on_a_stopped_docker(host):
    host.install("docker", "podman")
    host.write({"etc/resolv.conf": f"nameserver 127.0.0.1\nnameserver {DOCKER}\n"})
    host.start(DOCKER)
    assert [f["state"] for f in host.findings()] == ["ok", "warning", "error"]
    assert host.settings()["resolv.conf"] == host_fix(PODMAN, DOCKER)["resolv.conf"]


@pytest.mark.parametrize("engine, files, gateway", [
    ("docker", {"etc/docker/daemon.json": '{"bip": "192.168.9.7/24", "dns": []}'}, "192.168.9.7"),
    ("docker", {"etc/docker/daemon.json": '{"bip": '}, DOCKER),
    ("docker", {"etc/docker/daemon.json": '{"bridge": "own0"}'}, "172.30.0.1"),
    ("podman", {"etc/containers/containers.conf": '#dns_servers = ["8.8.8.8"]\n default_subnet = "10.99.0.0/16"'},
     "10.99.0.1"),
])
def test_gateway_follows_the_engine(host, engine, files, gateway):
    host.install(engine)
    host.write(files)
    host.add_bridge("own0", "172.30.0.1")
    host.start()
    assert host.settings() == host_fix(gateway)


def test_half_of_the_fix_is_completed(host):
    host.install("docker")
    host.add_bridge("docker0", DOCKER)
    host.start(DOCKER)
    assert host.settings() == {"resolv.conf": host_fix(DOCKER)["resolv.conf"]}
    host.server.stop()
    host.write({"etc/resolv.conf": f"nameserver 127.0.0.1\nnameserver {DOCKER}\n"})
    host.start()
    assert host.settings() == host.settings("--dns", "127.0.0.1") == host_fix(DOCKER)
    assert re.findall(r"^ +nameserver (.*)", host.doctor().stdout, re.M) == ["127.0.0.1", DOCKER]  # in all findings


def test_network_manager_gets_the_address(host):
    host.install("docker")
    host.write({"etc/resolv.conf": "# Generated by NetworkManager\nnameserver 127.0.0.1\n"})
    host.start(DOCKER)
    assert host.settings() == {"rollcall.conf": ["[global-dns-domain-*]", f"servers=127.0.0.1,{DOCKER}"]}


@pytest.mark.parametrize("files", [RESOLVED, {
    "etc/docker/daemon.json": json.dumps({"dns": [UPSTREAM]}),
    "etc/containers/containers.conf.d/rollcall.conf": f'[containers]\ndns_servers = [\n  # ours\n  "{UPSTREAM}",\n]\n',
}], ids=["systemd-resolved", "settings"])
def test_engine_gets_a_setting_if_it_ignores_resolv_conf(host, files):
    host.install("docker", "podman")
    host.add_bridge("docker0", DOCKER)
    host.write(files)
    host.start(DOCKER)
    assert [f["message"] for f in host.findings()] == \
        [f"{name} containers get the name server {UPSTREAM}, which cannot resolve service.local: NXDOMAIN"
         for name in ("Docker", "Podman")]
    host.write({f["file"][1:]: f["lines"] for f in host.findings()})
    assert [f["state"] for f in host.findings()] == ["ok", "ok"]


def test_podman_gets_no_setting_that_needs_its_bridge(host):
    host.install("podman")
    host.write(RESOLVED)
    host.start(PODMAN)
    assert [f["advice"] for f in host.findings()] == \
        [f"As root, start containers on the default network with --dns {PODMAN}.\n"]


def test_client_of_a_remote_server_gets_its_lan_address(host):
    lan_address = host.network[0].address
    host.install("docker")
    host.add_bridge("docker0", DOCKER)
    host.start(DOCKER, lan_address, options={"registry.listen": f"{lan_address}:0", "registry.insecure": "yes"})
    with host.network[1]:
        assert host.settings() == {"daemon.json": [f'{{"dns": ["{lan_address}"]}}']}


def test_fault_of_resolv_conf_comes_first(host):
    host.install("docker")
    host.write({"etc/resolv.conf": f"nameserver {UPSTREAM}\n"})
    host.start()
    assert [f["advice"] for f in host.findings()] == \
        ["Fix resolv.conf as shown above, and run `rollcall doctor` again.\n"]


@pytest.mark.parametrize("section", ["dns", "forward"])
def test_access_list_without_the_containers_is_reported(host, section):
    host.install("docker")
    host.add_bridge("docker0", DOCKER)
    host.write({"etc/resolv.conf": f"nameserver 127.0.0.1\nnameserver {DOCKER}\n"})
    host.start(DOCKER, options={f"{section}.allow": "127.0.0.0/8"})
    (finding,) = host.findings()
    assert finding["state"] == "error" and f"[{section}] allow" in finding["advice"]
