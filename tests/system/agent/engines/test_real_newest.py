"""What differs in Docker 28 and Podman 5; see tests/install/newest."""

import contextlib
import json
import signal

import pytest

from application_host import ENGINES, HOST_ADDRESS, HTTPD, IMAGE, ApplicationHost
from waiting import wait_until

pytestmark = [pytest.mark.newest, pytest.mark.seconds(300)]

WEB = "-l rollcall.service=web --expose 80"
BRIDGE = "com.docker.network.bridge"


@pytest.fixture
def engine():
    return "docker"


@pytest.fixture
def host(engine, server, tmp_path):
    with contextlib.closing(ApplicationHost(tmp_path, engine, server)) as host:
        host.use_containerd_image_store()
        yield host


def build(host, name, *instructions):
    host.path("/run/context").mkdir(exist_ok=True)
    host.path("/run/context/Dockerfile").write_text("\n".join([f"FROM {IMAGE}", *instructions]))
    host.cli(f"buildx build -t {name} /run/context")


def skipped(host):
    return sorted(dict(zip(row[::2], row[1::2]))["container"]
                  for listed in host.rows("HOSTS") for row in listed.get("skipped", []))


def test_a_container_outlasts_a_rebuild_of_its_image(host):
    host.start_docker()
    host.start_agent()
    build(host, "web", "ENV release=1")
    build(host, "impostor", "LABEL rollcall.service=db", "EXPOSE 80")
    host.start_container("impostor", "", image="impostor")
    host.wait_served(host.start_container("web1", image="web"))
    wait_until(lambda: "comes from the image" in host.agent_log())

    for name in ("web", "impostor"):
        build(host, name, "ENV release=2")
    for name in ("web1", "impostor"):
        with pytest.raises(AssertionError, match="No such image"):
            host.api("docker", "GET", f"/images/{host.inspect(name)['Image']}/json")

    host.cli("stop -t 0 web1")
    host.wait_served()
    host.cli("start web1")
    host.wait_served(host.endpoint("web1"))

    host.stop_agent(signal.SIGINT)  # as at a reboot
    host.cli("stop -t 0 web1 impostor")
    host.stop_engine("docker")
    host.start_docker()
    host.cli("start web1 impostor")
    host.start_agent()
    host.wait_served(host.endpoint("web1"))
    wait_until(lambda: skipped(host) == ["impostor"])
    assert host.instances("db") == []


@pytest.mark.parametrize("engine", ENGINES)
def test_the_hosts_network_on_a_host_of_a_cluster(host):
    host.start_agent("--routable-only")
    host.start_engine(host.engine)
    host.start_container("web1", f"{WEB} --network host -l rollcall.port=80")
    host.start_container("bridged")
    host.start_container("offline", f"{WEB} --network none")
    host.wait_served((HOST_ADDRESS, 80))
    wait_until(lambda: skipped(host) == ["bridged", "offline"])
    assert "skips the container offline: the container has neither an address" in host.rollcall("explain", "web")


def test_exactly_the_reachable_bridge_addresses_are_served(host):
    host.start_docker()
    routed, unprotected = (f"-o {BRIDGE}.gateway_mode_ipv4={mode}" for mode in ("routed", "nat-unprotected"))
    cases = {"nat": ("", ""), "unmasqueraded": (f"-o {BRIDGE}.enable_ip_masquerade=false", ""),
             "routed": (routed, ""), "routed-published": (routed, "-p 80"), "routed-mapped": (routed, "-p 8080:80"),
             "routed-other-port": (routed, "-p 81 -l rollcall.port=80"), "unprotected": (unprotected, "")}
    endpoints = {}
    for i, (name, (network, options)) in enumerate(cases.items()):
        host.cli(f"network create --subnet 10.78.{i}.0/24 {network} {name}")
        endpoints[name] = host.start_container(name, f"{WEB} --network {name} {options}")
    host.hosts[0].run("ip", "route", "add", "10.78.0.0/16", "via", HOST_ADDRESS)

    def is_reachable(name):
        command = "curl -s --max-time 3 http://%s:%d/ || :" % endpoints[name]
        return host.hosts[0].run("sh", "-c", command) == "ok\n"

    reachable = list(filter(is_reachable, cases))
    assert reachable == ["routed-published", "routed-mapped", "unprotected"]
    host.start_agent("--routable-only")
    host.wait_served(*(endpoints[name] for name in reachable))
    wait_until(lambda: skipped(host) == sorted(cases.keys() - reachable))


@pytest.mark.parametrize("engine", ["podman"])
@pytest.mark.parametrize("network", ["pasta", "own"])
def test_doctor_has_the_remedy_for_pasta(host, network):
    host.prepare_podman()
    host.cli(f"run -d --cgroup-parent={host.cgroup} --network host {IMAGE} {HTTPD}")
    podman = host.prepare_rootless_podman()
    host.shell(f"{podman} network create own")
    host.shell(f"{podman} run -d --name client --stop-timeout 0 --network {network} {IMAGE} sleep 300")

    def fetch():
        return host.shell(f"{podman} exec client wget -qO- http://{HOST_ADDRESS}/", check=False)

    def findings():
        return [f for f in json.loads(host.rollcall("doctor", "--json", check=False)) if "pasta" in f["message"]]

    assert fetch() == "" and [f["state"] for f in findings()] == ["warning"]
    remedy, = findings()
    host.path(remedy["file"]).parent.mkdir(exist_ok=True)
    host.path(remedy["file"]).write_text(remedy["lines"])
    host.shell(remedy["command"].replace("podman", podman))
    assert fetch() == "ok\n"
    wait_until(lambda: findings() == [], what="the earlier pasta has ended")


@pytest.mark.parametrize("engine", ["podman"])
@pytest.mark.parametrize("healthcheck", ["", "--health-cmd 'test -e /www'"], ids=["plain", "healthcheck"])
def test_a_slow_stop_by_podman_is_a_drain(host, healthcheck):
    host.start_agent()
    host.start_podman()
    endpoints = [host.start_container(name, f"{WEB} {healthcheck}") for name in ("web1", "web2")]
    for name in "web1", "web2":
        host.run_healthcheck(name)
    host.wait_served(*endpoints)
    host.shell("podman stop -t 60 web1 >/dev/null 2>&1 &")  # The program ignores SIGTERM.
    host.wait_served(endpoints[1])
    assert sorted(instance["state"] for instance in host.instances()) == ["draining", "passing"]
