"""Real Ansible runs the guide's play, with good and bad releases, while a client sends requests."""

import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

import hosts
from agent_process import server_list
from agent_site import put, served, wait_served
from fake_engine import FakeEngine
from listing import listed
from source_tree import source_path
from waiting import wait_until
from web_site import CHECKS, PORT, WebSite, responds

pytestmark = [pytest.mark.interop, pytest.mark.seconds(300)]

SERVER, A, B, C, D = (f"{hosts.NETWORK}{n}" for n in range(1, 6))
NEVER_S = 3600
# Takes the place of ssh: Ansible starts each module with this interpreter.
INTERPRETER = """#!/bin/sh
export PATH={bin}:$PATH ROLLCALL_SERVER={server} REQUEST={request}
exec nsenter --net={namespace} python3 "$@"
"""
# The test restarts the program, and then removes the file.
SYSTEMCTL = """#!/bin/sh
[ "$1" != show ] || printf 'LoadState=loaded\\nActiveState=active\\n'
[ "$1" != restart ] || touch "$REQUEST"
while [ -e "$REQUEST" ]; do sleep 0.05; done
"""


class Play:
    """`changes` are pairs of a text in the guide's play and its replacement."""

    def __init__(self, site, addresses, *changes):
        self.directory, self.addresses = site.directory, addresses
        guide = Path(source_path("docs/registering.md")).read_text(encoding="utf-8")
        text = re.search(r"```yaml\n(- name: Restart.*?)```", guide, re.S)[1]
        for old, new in changes:
            assert old in text
            text = text.replace(old, new)
        (self.directory / "play.yml").write_text(text)

        (self.directory / "inventory").write_text("[web]\n" + "".join(
            f"{host} ansible_python_interpreter={self.directory}/python-{host} ansible_become=false\n"
            for host in addresses))
        self.write_program("systemctl", SYSTEMCTL)
        for host in addresses:
            self.write_program(f"python-{host}", INTERPRETER.format(
                bin=f"{self.directory}:{os.path.dirname(os.environ['ROLLCALL'])}", server=server_list(site.servers),
                request=self.directory / f"restart-{host}", namespace=f"/proc/{os.getpid()}/fd/{site.hosts[host].fd}"))

    def write_program(self, name, text):
        (self.directory / name).write_text(text)
        (self.directory / name).chmod(0o755)

    def run(self, restart):
        """Calls `restart` with each host whose program the play restarts. Returns its success, and those hosts."""
        def has_ended():
            for host in self.addresses:
                if (request := self.directory / f"restart-{host}").exists():
                    restart(host)
                    restarted.append(host)
                    request.unlink()
            return play.poll() is not None

        ansible = Path(os.environ["ROLLCALL_TEST_PEERS"], "applications/bin/ansible-playbook")
        restarted = []
        with subprocess.Popen([ansible, "-c", "local", "-i", "inventory", "play.yml"], cwd=self.directory,
                              stdin=subprocess.DEVNULL,
                              env={**os.environ, "ANSIBLE_HOME": str(self.directory), "LC_ALL": "C.UTF-8"}) as play:
            wait_until(has_ended, deadline=250)
        return play.returncode == 0, restarted


IMPATIENT = "--wait", "--wait --max-wait 15s"


@pytest.fixture
def site(start_network, server, start_agent, tmp_path):
    network = start_network(5)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes"})
    with WebSite(network, [s], start_agent, tmp_path) as site:
        yield site


@pytest.mark.parametrize("serial", ["1", "2", '"50%"'])
def test_a_good_release(site, serial):
    site.start_web([A, B, C, D], CHECKS)
    with site.without_failed_requests():
        play = Play(site, [A, B, C, D], ("serial: 1", f"serial: {serial}"))
        is_done, restarted = play.run(lambda host: site.restart(host, 4))
    assert is_done and sorted(restarted) == [A, B, C, D]


def test_a_bad_release_stops_and_is_rolled_back(site):
    site.start_web([A, B, C, D], CHECKS)
    with site.without_failed_requests():
        assert Play(site, [A, B, C, D], IMPATIENT).run(lambda host: site.restart(host, NEVER_S)) == (False, [A])
        assert Play(site, [A, B, C, D]).run(lambda host: site.restart(host, 0)) == (True, [A, B, C, D])


def test_a_wrong_image_tag_beside_an_exporter(site):
    def run_container(host):
        site.restart(host, 0)
        wait_until(lambda: responds(host))
        with site.hosts[host]:
            containers[host] = engines[host].run("web", {"rollcall.service": "web"}, published=("0.0.0.0", PORT))

    def remove_container(host):
        if container := containers.pop(host, None):
            container.kill(signal.SIGTERM)
            container.exit()
            container.remove()
            site.stop(host)

    def replace_container(host):
        remove_container(host)
        run_container(host)

    engines, containers = {}, {}
    for host in A, B:
        engines[host] = site.enter_context(FakeEngine(site.directory / f"engine-{host}"))
        run_container(host)
        site.listen(host, 9100)
        site.agent(host, {"name": "exporter", "port": 9100}, options=("--engine", engines[host].path))
    wait_served(site.servers[0], "web", A, B)
    with site.without_failed_requests():
        assert Play(site, [A, B], IMPATIENT).run(remove_container) == (False, [A])
        assert Play(site, [A, B]).run(replace_container) == (True, [A, B])


def test_the_only_redis_stays(site):
    def restart(host):
        assert served(site.servers[0], "redis") == [A]
        site.restart(host, 0)

    site.start_web([A, B], CHECKS)
    site.listen(A, 6379)
    put(site.directory / A, "redis.json", {"name": "redis", "port": 6379})
    wait_served(site.servers[0], "redis", A)
    with site.without_failed_requests():
        assert Play(site, [A, B]).run(restart) == (True, [A, B])


def test_without_serial_only_one_of_two_hosts_proceeds(site):
    site.start_web([A, B], CHECKS)
    with site.without_failed_requests():
        is_done, restarted = Play(site, [A, B], ("  serial: 1\n", ""), IMPATIENT).run(lambda h: site.restart(h, 4))
    assert not is_done and len(restarted) == 1


@pytest.mark.parametrize("absence", ["interrupted play", "reboot"])
def test_the_play_waits_for_the_other_host(site, absence):
    site.start_web([A, B], CHECKS)
    with site.without_failed_requests():
        site.drain(B, "--wait")
        if absence == "reboot":
            site.agents[B].stop(signal.SIGINT)
            site.stop(B)
        assert Play(site, [A], IMPATIENT).run(lambda host: site.restart(host, 4)) == (False, [])

        if absence == "reboot":
            site.restart(B, 2)
            with site.hosts[B]:
                site.agents[B].start()
        site.drain(B, "--off", "--wait")
        assert Play(site, [A]).run(lambda host: site.restart(host, 0)) == (True, [A])


def test_a_release_that_changes_a_tag_and_crashes(site):
    def release(host):
        site.stop(host)
        put(site.directory / host, "all.json", {"name": "web", "port": PORT, "tags": ["v2"]})

    site.start_web([A, B], checks=[])
    with site.without_failed_requests():
        assert Play(site, [A, B], IMPATIENT).run(release) == (False, [A])


@pytest.mark.parametrize("checks", [CHECKS, []], ids=["HTTP check", "no check"])
def test_a_release_that_crashes_a_few_seconds_after_each_start(site, checks):
    site.start_web([A, B], checks)
    assert Play(site, [A, B]).run(lambda host: site.start_crash_loop(host, 4)) == (False, [A])
    with site.without_failed_requests(any):
        assert Play(site, [A, B]).run(lambda host: site.restart(host, 0)) == (True, [A, B])


def test_a_dead_release_with_a_new_port(site):
    def release(host):
        site.stop(host)
        put(site.directory / host, "all.json", {"name": "web", "port": PORT + 1})
        wait_until(lambda: any(i["port"] == PORT + 1 and i["address"] == host for i in listed(site.servers[0], "web")))

    site.start_web([A, B], checks=[])
    with site.without_failed_requests(any):
        assert Play(site, [A, B], IMPATIENT).run(release) == (False, [A])
        assert Play(site, [B], IMPATIENT).run(release) == (False, [])


def test_the_first_deployment(site):
    for host in A, B:
        site.agent(host, {"name": "web", "port": PORT})
    wait_served(site.servers[0], "web", A, B)
    assert Play(site, [A, B]).run(lambda host: site.restart(host, 0)) == (True, [A, B])
