"""`rollcall agent` with real Docker and Podman: labels, addresses, health, restarts and isolation."""

import contextlib
import json
import random
import signal
import statistics
import subprocess
import time

import pytest

from application_host import (ADMIN_TOKEN, ENGINES, HOST_ADDRESS, HTTPD, IMAGE, SERVER_ADDRESS, ApplicationHost,
                              repeating)
from deaf_socket import DeafSocket
from engine_host import SOCKETS
from waiting import TIMEOUT_S, sometimes, stays, wait_until

pytestmark = pytest.mark.engines

WEB = "-l rollcall.service=web --expose 80"
HEALTHCHECK = "--health-cmd 'test -e /well' --health-interval 1s --health-retries 1"
LONGER_THAN_RENEW_TIMEOUT_S = 13
RENEWAL_INTERVAL_S = 2.5
KILL_TO_DNS_S = 0.5
HTTPD_ON_THE_HOST = ("python3", "-m", "http.server", "--directory", "/run/image/www", "8080")


@pytest.fixture(params=ENGINES)
def bare_host(request, server, tmp_path):
    with contextlib.closing(ApplicationHost(tmp_path, request.param, server)) as host:
        yield host


@pytest.fixture
def host(bare_host):
    """The agent starts first, as it may at boot, and has to find the engine's socket later."""
    bare_host.start_agent()
    bare_host.start_engine(bare_host.engine)
    return bare_host


def fetch(host, endpoint):
    """Requests a page from the server's host."""
    return host.hosts[0].run("curl", "-sS", "--max-time", str(TIMEOUT_S), "http://%s:%d/" % endpoint)


def wait_log(host, *words):
    wait_until(lambda: any(all(word in line for word in words) for line in host.agent_log().splitlines()),
               what=f"{words} in the agent's log")


# ── labels ──

def test_one_label_is_enough(host):
    host.start_container("unlabelled", "--expose 80")
    web = host.start_container("web1")
    host.wait_served(web)
    assert host.shell("curl -sS web.service.local") == "ok\n"
    assert "container web1 on " in host.rollcall("ls", "web")
    assert "web1" in host.rollcall("agent", "--dry-run")

    host.cli("rm -f web1" if host.engine == "docker" else "rm -f -t 0 web1")
    wait_until(lambda: host.instances() == [])


def test_further_labels(host):
    labels = ("service=web", "port=80", "port.metrics=9090", "tags=blue,v2", "weight=7", "check=http://:80/index.html")
    web = host.start_container("web1", " ".join(f"-l rollcall.{label}" for label in labels))
    host.wait_served(web)
    host.wait_served(web, name="blue.web")
    host.wait_served((web[0], 9090), name="_metrics._tcp.web")
    assert int(host.instances()[0]["weight"]) == 7

    host.cli("exec web1 rm /www/index.html")
    host.wait_served()


def test_a_bad_label_affects_only_its_container(host):
    host.start_container("faulty", f"{WEB} -l rollcall.weight=heavy")
    host.wait_served(host.start_container("web1"))
    wait_log(host, "faulty", "rollcall.weight", "heavy")


def test_labels_of_an_image_need_an_option(host):
    host.cli("import --change 'LABEL rollcall.service=db' --change 'EXPOSE 80' /run/image.tar localhost/labelled")
    db = host.start_container("db1", "", image="localhost/labelled")
    host.wait_served(host.start_container("web1"))
    assert host.instances("db") == []

    host.stop_agent()
    host.start_agent("--image-labels")
    host.wait_served(db, name="db")


def test_a_variable_of_registrator_is_translated(host):
    host.start_container("old", "-e SERVICE_NAME=legacy")
    wait_log(host, "old", "rollcall.service=legacy")
    assert "rollcall.service=legacy" in host.rollcall("agent", "--dry-run")


# ── addresses ──

def test_a_published_port_is_reachable_from_another_host(host):
    host.start_container("web1", f"{WEB} -p 8081:80")
    host.wait_served((HOST_ADDRESS, 8081))
    assert fetch(host, (HOST_ADDRESS, 8081)) == "ok\n"

    host.start_container("web2", f"{WEB} -p 80")
    host.wait_served((HOST_ADDRESS, 8081), host.published("web2"))
    assert fetch(host, host.published("web2")) == "ok\n"
    wait_log(host, "replicas_share_address", "web1", "web2")

    host.cli("restart -t 0 web2")  # Docker chooses another port.
    host.wait_served((HOST_ADDRESS, 8081), host.published("web2"))


def test_the_port_that_listens_is_served(host):
    host.start_container("web1", "-l rollcall.service=web -p 5044:5044 -p 9001:9000", f"{HTTPD} -p 9000")
    host.wait_served((HOST_ADDRESS, 9001))
    assert f"{HOST_ADDRESS}:9001" in host.rollcall("agent", "--dry-run")
    assert host.rows("EVENTS") == []


def test_a_loopback_port_is_not_advertised(host):
    host.wait_served(host.start_container("web1", f"{WEB} -p 127.0.0.1:8081:80"))


def test_a_label_overrides_the_address(host):
    own = host.start_container("web1", f"{WEB} -p 8081:80 -l rollcall.address=container")
    host.start_container("web2", f"{WEB} -p 8082:80 -l rollcall.address=10.77.0.200")
    host.wait_served(own, ("10.77.0.200", 8082))


def test_host_networking(host):
    host.start_container("web1", f"{WEB} --network host -l rollcall.port=80")
    host.wait_served((HOST_ADDRESS, 80))
    assert fetch(host, (HOST_ADDRESS, 80)) == "ok\n"


def test_a_label_chooses_the_network(host):
    for network in ("back", "front"):
        host.cli(f"network create {network}")
    host.start_container("web1", f"{WEB} --network back -l rollcall.network=front")
    host.cli("network connect front web1")
    host.wait_served(host.endpoint("web1", "front"))
    host.cli("network disconnect front web1")
    host.wait_served()


def test_only_routable_addresses(bare_host):
    host = bare_host
    host.start_engine(host.engine)
    host.shell("ip link add lan type veth peer name wire; ip link set lan up; ip link set wire up")
    networks = {"shop": "", "closed": "--internal", "lan": "-d macvlan -o parent=lan --subnet 10.77.1.0/24"}
    if host.engine == "docker" and int(host.api("docker", "GET", "/version")["Version"].split(".")[0]) < 28:
        networks["routed"] = "-o com.docker.network.bridge.enable_ip_masquerade=false"
    host.start_container("default")
    for name, options in networks.items():
        host.cli(f"network create {options} {name}")
        host.start_container(name, f"{WEB} --network {name}")
    host.start_container("both", f"{WEB} --network shop")
    host.cli("network connect lan both")
    host.start_container("published", f"{WEB} -p 8081:80")
    requested = host.start_container("requested", f"{WEB} -l rollcall.address=container")
    host.start_agent("--routable-only")
    routable = [host.endpoint(name) for name in networks.keys() & {"lan", "routed"}]
    host.wait_served(*routable, host.endpoint("both", "lan"), (HOST_ADDRESS, 8081), requested)
    for name in ("default", "shop", "closed"):
        wait_log(host, name, "is skipped", host.endpoint(name)[0])


# ── health ──

def test_healthcheck_decides(host):
    other = host.start_container("web0")
    web = host.start_container("web1", f"{WEB} {HEALTHCHECK}")
    wait_until(lambda: len(host.instances()) == 2)
    host.wait_served(other)
    for command, endpoints in (("touch", [other, web]), ("rm", [other]), ("touch", [other, web])):
        host.cli(f"exec web1 {command} /well")
        host.run_healthcheck("web1")
        host.wait_served(*endpoints)


def test_a_restart_of_the_owner_cuts_a_container_off(host):
    host.start_container("vpn", "-p 8081:80", "sleep 1000")
    options = "-l rollcall.service=web --network container:vpn --health-cmd 'test -e /www' --health-interval 1s"
    host.start_container("web1", options)
    host.run_healthcheck("web1")
    host.wait_served((HOST_ADDRESS, 8081))
    host.cli("restart -t 0 vpn")
    wait_until(lambda: [i["state"] for i in host.instances()] == ["critical"])
    assert "restart this container too" in host.rollcall("explain", "web")
    host.cli("restart -t 0 web1")
    host.run_healthcheck("web1")
    host.wait_served((HOST_ADDRESS, 8081))
    assert fetch(host, (HOST_ADDRESS, 8081)) == "ok\n"


def test_a_paused_container_is_not_served(host):
    web = host.start_container("web1")
    host.wait_served(web)
    host.cli("pause web1")
    host.wait_served()
    host.cli("unpause web1")
    host.wait_served(web)


@pytest.mark.parametrize("options", ["", "--stop-signal SIGQUIT"])
def test_a_stopping_container_is_drained_and_then_removed(host, options):
    host.wait_served(host.start_container("web1", f"{WEB} {options}"))
    stop = subprocess.Popen([*host.inside, host.engine, "stop", "-t", "300", "web1"], stdout=subprocess.DEVNULL)
    try:
        if host.engine == "docker":  # Podman sends no event when it signals a container to stop.
            host.wait_served()
            assert [instance["state"] for instance in host.instances()] == ["draining"]
    finally:
        host.cli("kill web1")
        stop.wait(TIMEOUT_S)
    wait_until(lambda: host.instances() == [])


def test_a_drain_by_an_operator_outlasts_an_agent_restart(host):
    host.wait_served(host.start_container("web1"))
    host.rollcall("drain", "web", host.instances()[0]["id"], "--force")
    assert host.served() == []
    host.stop_agent()
    host.start_agent()
    host.wait_served(host.start_container("web2"))


def test_a_reload_signal_does_not_drain(host):
    web = host.start_container("web1")
    host.wait_served(web)
    host.cli("kill -s HUP web1")
    host.wait_served(web, host.start_container("web2"))


def test_a_crashed_container_is_removed(host):
    script = "sh -c 'httpd -h /www; until test -e /crash; do sleep 0.1; done; exit 1'"
    host.wait_served(host.start_container("web1", command=script))
    host.shell(f"{host.engine} exec web1 touch /crash", check=False)
    wait_until(lambda: host.instances() == [])


def test_only_a_crash_raises_an_alert(host):
    def crashed():
        return [event["reason"].split()[1] for event in host.rows("EVENTS", "web") if event["event"] == "crashed"]

    fails_on_hangup = "sh -c 'trap \"exit 3\" HUP; httpd -p 80; while sleep 0.1; do :; done'"
    ends = [("", "kill", True), ("--rm", "kill", True), ("", "kill --signal HUP", True), ("", "stop -t 1", False),
            ("--rm", "stop -t 1", False), ("", "rm --force", False)]
    options = "-l rollcall.service=web --expose 80 --stop-timeout 1"
    # Once the last one is served, the agent has read the start events of the others.
    host.wait_served(*(host.start_container(f"web{number}", f"{options} {option}", fails_on_hangup)
                       for number, (option, _, _) in enumerate(ends)))
    for number, (option, command, is_crash) in enumerate(ends):
        host.cli(f"{command} web{number}")
        wait_until(lambda: len(host.instances()) == len(ends) - number - 1)
        if is_crash:  # A removed container may leave DNS before the engine reports its exit.
            wait_until(lambda: f"web{number}" in crashed(), what=f"the crash by {command} {option}")
    assert set(crashed()) == {f"web{number}" for number, (_, _, is_crash) in enumerate(ends) if is_crash}


def test_a_crash_loop_keeps_its_alert(host):
    def crashes():
        return [event["reason"] for event in host.rows("EVENTS", "web") if event["event"] == "crashed"]

    script = "sh -c 'rm -f /crash; httpd -h /www; until test -e /crash; do sleep 0.1; done; exit 1'"
    host.start_container("web1", f"{WEB} --restart always", script)
    for count in (1, 2, 3):
        wait_until(lambda: host.served("web"))
        host.shell(f"{host.engine} exec web1 touch /crash", check=False)
        wait_until(lambda: len(crashes()) == count)
    assert crashes()[-1].endswith(", 3 times in a row")
    wait_until(lambda: host.served("web"))
    assert "it is in a crash loop" in host.rollcall("explain", "web")


@pytest.mark.seconds(180)
def test_good_deployments_raise_no_alert(host):
    """Without an event, no notifier sends anything, whatever its group_wait."""
    slowly = f"sh -c 'sleep 2; touch /well; exec {HTTPD}'"
    patient = f"{WEB} {HEALTHCHECK} --health-start-period 30s"
    variants = [(WEB, HTTPD), (WEB, slowly), (f"{WEB} -l rollcall.check=http://:80/index.html", slowly)]
    if host.engine == "docker":  # Without systemd, Podman does not run a HEALTHCHECK by itself.
        variants.append((patient, slowly))
    stop = "stop -t 0" if host.engine == "docker" else "rm -f -t 0"
    host.wait_served(host.start_container("web0"))
    for number in range(1, 21):
        stops_first = number % 3 == 0
        if stops_first:
            host.cli(f"{stop} web{number - 1}")
        new = host.start_container(f"web{number}", *variants[number % len(variants)])
        if not stops_first:
            wait_until(lambda: new in host.served("web"))
            host.cli(f"{stop} web{number - 1}")
        host.wait_served(new)
    assert host.rows("EVENTS") == []


def test_programs_that_never_run_properly_page(host):
    deployments = {"web-missing": ("", "/missing"), "web-quits": ("--restart always", "sh -c 'exit 0'")}
    deployments.update({f"web-removed{number}": ("--rm", "sh -c 'exit 1'") for number in range(10)})
    host.wait_served(host.start_container("web1"))
    if host.engine != "docker":
        del deployments["web-missing"], deployments["web-quits"]
    for service, (options, command) in deployments.items():
        host.shell(f"{host.engine} run -d --cgroup-parent={host.cgroup} -l rollcall.service={service} --expose 80 "
                   f"{options} {IMAGE} {command}", check=False)

    def down():
        return {alert["service"] for alert in host.rows("ALERTS") if alert["event"] == "service_down"}

    with contextlib.suppress(AssertionError):
        wait_until(lambda: down() == set(deployments), 30)
    assert down() == set(deployments), host.agent_log()


def test_restarting_an_unhealthy_container_ends_with_a_recovery(host):
    def events():
        return [event["event"] for event in host.rows("EVENTS", "web") if event["id"] is None]

    host.start_container("web1", f"{WEB} {HEALTHCHECK}")
    host.run_healthcheck("web1")
    wait_until(lambda: events() == ["service_down"])
    host.cli("restart -t 0 web1")
    host.cli("exec web1 touch /well")
    host.run_healthcheck("web1")
    wait_until(lambda: len(events()) > 1)
    assert events() == ["service_down", "service_up"]


@pytest.mark.seconds(180)
def test_bad_deployments_each_page(host):
    deployments = {
        "web-exits": ("", "sh -c 'exit 1'"),
        "web-loops": ("--restart always", "sh -c 'sleep 0.3; exit 1'"),
        "web-unhealthy": (HEALTHCHECK, HTTPD),
        "web-deaf": ("", "sleep 1000"),
        "web-wrong": ("-l rollcall.check=http://:80/missing", HTTPD),
    }
    host.start_container("worker", "-l rollcall.service=web-worker --expose 80", "sleep 1000")  # It is no server.
    for service, (options, command) in deployments.items():
        labels = f"-l rollcall.service={service} --expose 80"
        host.wait_served(host.start_container(f"{service}-old", labels), name=service)
        host.cli(f"rm -f {service}-old" if host.engine == "docker" else f"rm -f -t 0 {service}-old")
        host.cli(f"run -d --name {service} --cgroup-parent={host.cgroup} {labels} {options} {IMAGE} {command}")

    def pages():
        return [event["service"] for event in host.rows("EVENTS", "COUNT", 1000) if event["severity"] == "critical"]

    wait_until(lambda: set(pages()) == set(deployments), 150, what="each service is down")
    wait_log(host, "worker", "listens on none of its exposed ports")
    assert sorted(pages()) == sorted(deployments)


def test_a_killed_container_leaves_dns_at_once(host):
    """The time runs from the request to the engine, so it includes the engine's own work."""
    other = host.start_container("web0")
    host.start_container("web1")

    def measure_once():
        host.api(host.engine, "POST", "/containers/web1/start")
        host.wait_served(other, host.endpoint("web1"))
        with repeating(lambda: (host.served(), time.monotonic()), pause_s=0.005) as samples:
            start = time.monotonic()
            host.api(host.engine, "POST", "/containers/web1/kill")
            end, = wait_until(lambda: [at for served, at in samples if served == [other]][:1])
        wait_until(lambda: host.inspect("web1")["State"]["Status"] == "exited")
        return end - start

    def all_are_fast():
        times = sorted(measure_once() for _ in range(20))
        print(f"{host.engine}: {len(times)} kills left DNS after at least {times[0]:.3f} s, at the median "
              f"{statistics.median(times):.3f} s, at most {times[-1]:.3f} s")
        return times[-1] <= KILL_TO_DNS_S

    sometimes(all_are_fast, attempts=3)


# ── convergence ──

@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_an_agent_restart_causes_no_gap(host, number):
    endpoints = sorted([host.start_container("plain"),
                        host.start_container("checked", f"{WEB} -l rollcall.check=http://:80/"),
                        host.start_container("healthy", f"{WEB} {HEALTHCHECK}")])
    host.cli("exec healthy touch /well")
    host.run_healthcheck("healthy")
    host.wait_served(*endpoints)
    with repeating(host.served, pause_s=0.002) as samples:
        host.stop_agent(number)
        host.start_agent()
        stays(lambda: host.agent.poll() is None, LONGER_THAN_RENEW_TIMEOUT_S)
    assert [sample for sample in samples if sample != endpoints] == []


def test_changes_while_the_agent_is_down(host):
    kept = host.start_container("kept")
    host.wait_served(kept, host.start_container("gone"))
    host.stop_agent(signal.SIGKILL)
    new = host.start_container("new")
    host.cli("kill gone")
    host.start_agent()
    host.wait_served(kept, new)
    wait_until(lambda: len(host.instances()) == 2)


@pytest.mark.parametrize("restarts_agent", [False, True])
def test_containers_stay_in_dns_while_their_engine_restarts(bare_host, restarts_agent):
    host = bare_host
    host.enable_live_restore()
    host.start_engine(host.engine)
    host.start_agent()
    web = host.start_container("web1")
    host.wait_served(web)
    with repeating(host.served, pause_s=0.01) as samples:
        host.stop_engine(host.engine)
        if restarts_agent:
            host.stop_agent()
            host.start_agent()
        stays(lambda: host.agent.poll() is None, LONGER_THAN_RENEW_TIMEOUT_S)
        host.start_engine(host.engine)
        host.wait_served(host.start_container("db1", "-l rollcall.service=db --expose 80"), name="db")
    assert [sample for sample in samples if sample != [web]] == []


def test_missed_events(bare_host):
    host = bare_host
    host.start_engine(host.engine)
    kept, gone = host.start_container("kept"), host.start_container("gone")
    with DeafSocket(host.path("/run/deaf.sock"), host.path(SOCKETS[host.engine])):
        host.start_agent("--engine", "/run/deaf.sock")
        host.wait_served(kept, gone)
        new = host.start_container("new")
        host.cli("kill gone")
        host.wait_served(kept, new)


def test_server_failover(bare_host):
    """The second server is independent, so it has only what the agent registers there."""
    host = bare_host
    second = host.start_server(54, 5381)
    host.use_servers(5380, 5381)
    host.start_engine(host.engine)
    host.start_agent()
    web = host.start_container("web1")
    host.wait_served(web)
    host.server.kill()
    host.server = second
    host.wait_served(web, host.start_container("web2"))


def test_a_dead_host_leaves_dns_as_fast_as_with_rollcall_run(host):
    with host.hosts[0]:
        for address in ("10.77.0.101", "10.77.0.102", "10.77.0.103"):  # Half of the service must remain.
            host.server.redis(password=ADMIN_TOKEN).execute_command("REGISTER", "web", address, 80, "TTL", 0)
    others = host.served()
    host.start_container("web1", "-l rollcall.service=web -p 80")  # The server has no route to the bridge.
    container, program = host.published("web1"), (HOST_ADDRESS, 8080)
    run = host.launch("run", "--service", "web", "--port", "8080", "--", *HTTPD_ON_THE_HOST)
    try:
        host.wait_served(*others, container, program)
        host.hosts.cut(host.number)
        start = time.monotonic()
        with repeating(lambda: (host.served(), time.monotonic() - start), pause_s=0.02) as samples:
            host.wait_served(*others)
        container_s, program_s = (max(at for served, at in samples if e in served) for e in (container, program))
        print(f"{host.engine}: the container left DNS after {container_s:.1f} s, the program after {program_s:.1f} s")
        assert container_s <= program_s + RENEWAL_INTERVAL_S

        host.hosts.plug(host.number)
        host.wait_served(*others, container, program)
    finally:
        run.terminate()
        run.wait(TIMEOUT_S)


class RandomEvents:
    """Applies random events to a few containers, to the engine and to the agent. ROLLCALL_SEED repeats a run."""

    NAMES = [f"web{n}" for n in range(6)]
    ACTIONS = {
        "absent": ["run"],
        "running": ["stop", "kill", "restart", "pause", "remove", "reload", "rename"],
        "paused": ["unpause"],
        "stopped": ["start", "start", "remove"],
    }

    def __init__(self, host):
        self.host = host

    def state(self, name):
        for container in self.host.api(self.host.engine, "GET", "/containers/json?all=true"):
            if container["Names"] == [f"/{name}"]:
                return container["State"] if container["State"] in self.ACTIONS else "stopped"
        return "absent"

    def change_container(self):
        name = random.choice(self.NAMES)
        action = random.choice(self.ACTIONS[self.state(name)])
        if action == "run":
            self.host.start_container(name, f"{WEB} --stop-timeout 0 --stop-signal KILL")
            return
        commands = {"remove": [f"rm -f {name}"], "reload": [f"kill -s HUP {name}"],
                    "rename": [f"rename {name} renamed", f"rename renamed {name}"]}
        for command in commands.get(action, [f"{action} {name}"]):
            self.host.cli(command)

    def restart_engine(self):
        self.host.stop_engine(self.host.engine)
        self.host.start_engine(self.host.engine)

    def toggle_agent(self):
        if self.host.agent.poll() is None:
            self.host.stop_agent(random.choice([signal.SIGTERM, signal.SIGKILL]))
        if random.random() < 0.6:
            self.host.start_agent()

    def step(self):
        random.choices([self.change_container, self.restart_engine, self.toggle_agent], [87, 3, 10])[0]()


@pytest.mark.seconds(1200)
def test_random_events_end_with_dns_equal_to_the_engine(host):
    events = RandomEvents(host)
    for _ in range(4):
        for _ in range(50):
            events.step()
        if host.agent.poll() is not None:
            assert host.agent.returncode in (0, -signal.SIGTERM, -signal.SIGKILL), host.agent_log()
            host.start_agent()
        host.wait_served(*map(host.endpoint, host.running()))


# ── isolation ──

@pytest.mark.parametrize("check", ["script:true", f"tcp://{SERVER_ADDRESS}:5380", "http://localhost:80/"])
def test_a_label_cannot_name_a_script_or_another_host(host, check):
    host.start_container("hostile", f"{WEB} -l rollcall.check={check}")
    web = host.start_container("web1")
    wait_log(host, "hostile", "rollcall.check")
    host.wait_served(web)
    assert len(host.instances()) == 1


def test_a_script_has_neither_the_socket_nor_the_token(bare_host):
    host = bare_host
    with host.path("/etc/passwd").open("a") as passwd:
        passwd.write("nobody:x:65534:65534::/:/bin/false\n")
    host.start_engine(host.engine)
    ping = f"curl -sf --unix-socket {SOCKETS[host.engine]} http://engine/_ping"
    assert host.shell(ping) == "OK"
    script = f"! {ping} && ! cat /etc/rollcall/agent.token"
    service = {"name": "db", "port": 5432, "check": {"args": ["/bin/sh", "-c", script], "interval": "1s"}}
    host.path("/etc/rollcall/services.d/db.json").write_text(json.dumps({"service": service}))
    host.start_agent()
    host.wait_served((HOST_ADDRESS, 5432), name="db")
