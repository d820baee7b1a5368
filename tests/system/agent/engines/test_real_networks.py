"""The networks of real engines that keep clients from a container, or let a container reach too much."""

import contextlib
import json
import os
import re
from pathlib import Path

import pytest

from application_host import CLIENT_ENVIRONMENT, HOST_ADDRESS, HTTPD, IMAGE, SERVER_ADDRESS, ApplicationHost
from waiting import lasts, wait_until

pytestmark = [pytest.mark.engines, pytest.mark.seconds(300)]


@pytest.fixture
def host(engine, server, tmp_path):
    with contextlib.closing(ApplicationHost(tmp_path, engine, server)) as host:
        host.start_engine(engine)
        yield host


def skipped(host):
    return [dict(zip(row[::2], row[1::2])) for listed in host.rows("HOSTS") for row in listed["skipped"]]


def pretend_that_the_resolver_is_enabled(host):
    """`rollcall resolver enable` needs systemd, so this writes what it records. Lookups go straight to the server."""
    script = Path(os.environ["ROLLCALL"]).with_name("rollcall-resolver").read_text()
    directory = host.path(re.search(r"^etc=(.*)", script, re.M)[1]) / "resolver"
    directory.mkdir(parents=True)
    files = {"verified": "file", "owner": "file", "loopback": "#", "name-servers": "127.0.0.80 169.254.80.53",
             "routes": f"server {SERVER_ADDRESS} 53\ndomain service.local"}
    for name, text in files.items():
        (directory / name).write_text(f"{text}\n")
    systemctl = host.path("/usr/bin/systemctl")
    systemctl.unlink(missing_ok=True)
    active = f"*is-active*rollcall-agent | *is-active*{host.engine}"
    systemctl.write_text(f'#!/bin/sh\ncase "$*" in {active}) ;; *) exit 3 ;; esac\n')
    systemctl.chmod(0o755)


def findings(host, word):
    """Runs the doctor among the engine's processes, because it enters their namespaces."""
    command = f"ROLLCALL_CONFIG={CLIENT_ENVIRONMENT['ROLLCALL_CONFIG']} {os.environ['ROLLCALL']} doctor --json"
    found = [f for f in json.loads(host.shell(command, check=False)) if f["check"] == "resolver"]
    assert not any("cannot repeat" in f["message"] for f in found), found
    return [f for f in found if word in f["message"]]


@pytest.mark.parametrize("engine", ["docker"])
def test_only_the_reachable_tasks_of_a_swarm_are_served(host):
    host.cli(f"swarm init --advertise-addr {HOST_ADDRESS}")
    host.cli("network create -d overlay back")
    host.start_agent()
    services = {"mesh": "-p 8080:80", "direct": "-p mode=host,published=8081,target=80", "back": "--network back"}
    for name, options in services.items():
        host.cli(f"service create -d --no-resolve-image --name {name} --container-label rollcall.service=web-{name} "
                 f"--container-label rollcall.port=80 {options} {IMAGE} {HTTPD}")

    host.wait_served((HOST_ADDRESS, 8081), name="web-direct")
    assert host.hosts[0].run("curl", "-sS", f"http://{HOST_ADDRESS}:8081/") == "ok\n"
    wait_until(lambda: host.served("web-back"))
    row, = wait_until(lambda: skipped(host))
    assert row["service"] == "web-mesh" and "mode=host" in row["reason"] and host.instances("web-mesh") == []


@pytest.mark.parametrize("engine", ["docker"])
def test_a_later_internal_network_raises_an_alert_if_it_leaks(host):
    """Whether it does depends on the revision of Debian's package."""
    def states():
        return [listed["resolver"] for listed in host.rows("HOSTS")]

    host.use_local_server()
    pretend_that_the_resolver_is_enabled(host)
    host.cli("network create --internal closed")
    leaks = "Name:" in host.container("docker", "nslookup -type=a ns.service.local || :", "--network closed")
    host.start_agent()
    host.start_container("own-dns", "--network closed --dns 169.254.80.53")
    wait_until(lambda: states() == ["fresh"])
    host.start_container("db", "--network closed")
    if not leaks:
        assert lasts(lambda: states() == ["fresh"], 15) and not findings(host, "internal network")
        return
    alert, = wait_until(lambda: host.rows("ALERTS"), 90)
    assert "internal network" in alert["reason"] and findings(host, "internal network closed")
    host.cli("rm -f db")
    wait_until(lambda: states() == ["fresh"])


@pytest.mark.parametrize("engine", ["podman"])
@pytest.mark.parametrize("isolate", ["true", "false"])
def test_doctor_finds_podmans_isolated_networks(host, isolate):
    """Podman 6 isolates them without an option."""
    pretend_that_the_resolver_is_enabled(host)
    for network in "front", "back":
        host.cli(f"network create -o isolate={isolate} {network}")
    host.start_container("web1", "--network back -p 8080:80 -l rollcall.service=web")
    host.start_container("client", "--network front")

    page = host.shell(f"podman exec client busybox timeout 2 wget -qO- http://{HOST_ADDRESS}:8080/", check=False)
    found = findings(host, "cannot connect")
    if isolate == "false":
        assert page == "ok\n" and found == []
    else:
        finding, = found
        assert page == "" and re.search(f"front .* {HOST_ADDRESS}:8080.* back", finding["message"])
        assert "isolate=false" in finding["advice"]
