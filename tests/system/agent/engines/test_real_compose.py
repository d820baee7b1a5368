"""`rollcall agent` with Compose: scaling and rolling updates under traffic, and the example in contrib/container.

The rolling updates have two clients. curl tries the next address, which would hide an instance that is served too
early or too long, so the other client uses only the first. The application accepts its queued connections before it
closes its port. Otherwise some would be reset, which no registry can prevent: the application gets the signal no
later than the agent gets the event."""

import contextlib
import json
import os
import re
import shutil
import subprocess

import pytest

import tools
from application_host import ENGINES, HTTPD, ApplicationHost, repeating
from engine_host import IMAGE, SOCKETS
from source_tree import source_path
from waiting import wait_until

pytestmark = [pytest.mark.engines, pytest.mark.seconds(900)]

COMPOSES = {"debian": "/usr/bin/docker-compose"}
if "ROLLCALL_TEST_PEERS" in os.environ and tools.find("docker-compose") not in (None, COMPOSES["debian"]):
    COMPOSES["conda"] = tools.find("docker-compose")

REQUESTS_PER_STEP = 30
CURL = "curl -fsS --max-time 30"
EXAMPLE = source_path("contrib/container/compose.yaml")

# Copies the programs in the arguments and their libraries to /run/root, which starts as a copy of the small image.
MAKE_ROOT = """
rm -rf /run/root; cp -a /run/image /run/root; cd /run/root
mkdir -p usr/bin usr/lib usr/lib64 etc var; ln -s ../run var/run; mkdir -m 1777 tmp run
for applet in chmod cp; do ln -s busybox bin/$applet; done
cp "$@" usr/bin
for library in $(ldd "$@" | grep -o '[[:space:]]/[^ ]*' | sort -u); do
    install -D "$library" "usr${library#/usr}"
done
"""
# The parts of contrib/container/Dockerfile that the example depends on.
ROLLCALL_IMAGE = """
install -D -m 644 /etc/ssl/openssl.cnf usr/lib/ssl/openssl.cnf
install -d -o 5380 -g 0 -m 0770 var/lib/rollcall run/rollcall
printf 'root:x:0:0::/:/bin/sh\\nrollcall:x:5380:5380::/:/bin/false\\nnobody:x:65534:65534::/:/bin/false\\n' >etc/passwd
echo rollcall:x:5380: >etc/group
mkdir -p etc/rollcall/services.d
printf '[dns]\\nlisten = 0.0.0.0:5300\\n[registry]\\nlisten = 127.0.0.1:5380\\n' >etc/rollcall/rollcalld.conf
"""
# Like the official image, which is also based on Debian and also has curl.
NGINX_IMAGE = """
mkdir -p etc/nginx var/lib/nginx var/log/nginx
echo 'root:x:0:0::/:/bin/sh' >etc/passwd; echo 'root:x:0:' >etc/group
echo 'daemon off; user root; events {} http { server { listen 80; root /www; } }' >etc/nginx/nginx.conf
"""


@pytest.fixture(params=ENGINES)
def host(request, server, tmp_path):
    with contextlib.closing(ApplicationHost(tmp_path, request.param, server)) as host:
        host.start_engine(host.engine)
        yield host


@pytest.fixture(params=COMPOSES)
def compose(request, host):
    """Returns a function that runs Compose for the project `shop`, whose file is /run/compose.yaml."""
    def run(arguments, check=True):
        text = host.path("/run/compose.yaml").read_text()
        services = re.findall(r"^  (\w+):", text.partition("\nnetworks:")[0], re.M)
        # The harness removes only the cgroups below its own.
        overrides = {"services": {name: {"cgroup_parent": host.cgroup} for name in services}}
        host.path("/run/cgroups.yaml").write_text(json.dumps(overrides))
        return host.shell(f"DOCKER_HOST=unix://{SOCKETS[host.engine]} COMPOSE_HTTP_TIMEOUT=300 "
                          f"{COMPOSES[request.param]} -p shop -f /run/compose.yaml -f /run/cgroups.yaml {arguments}",
                          check)

    return run


def write_project(host, **services):
    lines = [f"  {name}: {json.dumps(service)}\n" for name, service in services.items()]
    host.path("/run/compose.yaml").write_text("".join(["services:\n", *lines]))


def replicas(host):
    return [name for name in host.running() if re.fullmatch(r"shop.web.\d+", name)]


def test_an_option_registers_all_compose_services(host, compose):
    service = {"image": IMAGE, "command": HTTPD, "expose": [80]}
    write_project(host, web=service, db={**service, "labels": {"rollcall.ignore": "true"}})
    compose("run -d web")  # A one-off container is not a replica.
    compose("up -d --scale web=2")
    host.start_agent("--compose")
    host.wait_served(*map(host.endpoint, replicas(host)))
    assert len(host.served()) == 2 and host.instances("db") == []


def request(host, command):
    """Returns the client's error message, or "" after a success."""
    done = subprocess.run([*host.wrapper, "sh", "-c", command], capture_output=True, text=True, check=False)
    return "" if done.returncode == 0 else f"status {done.returncode}: {done.stderr}"


def test_scaling_and_replacing_loses_no_request(host, compose):
    """curl tries the next address if a replica refuses the connection, so the replica may close its port at once."""
    scale_and_replace(host, compose, f"{CURL} web.service.local", accepting_s=0)


@pytest.mark.parametrize("host", ["docker"], indirect=True)  # Podman sends no event when it signals a container.
def test_a_client_without_fallback_loses_no_request(host, compose):
    """This needs the agent to publish a replica only after its port is open, and to drain it at SIGTERM."""
    first_address = "$(getent ahostsv4 web.service.local | sed 's/ .*//; q')"
    scale_and_replace(host, compose, f"{CURL} {first_address}", accepting_s=2)


def drain_before_stop(host, names):
    """Follows docs/registering.md. Podman reports a container's end only when it removes its interface, and a
    connection to that address then hangs instead of being refused."""
    if host.engine != "podman":
        return
    for name in names:
        (instance,) = [row for row in host.instances() if row["source"].split()[1] == name]
        host.rollcall("drain", "web", instance["id"], "--wait")


def scale_and_replace(host, compose, client, accepting_s):
    shutil.copy(source_path("tests/system/agent/engines/graceful_server.py"), host.path("/run"))
    write_project(host, web={"image": IMAGE, "command": f"/usr/bin/python3 /server.py {accepting_s}",
                             "volumes": ["/usr:/usr:ro", "/run/graceful_server.py:/server.py:ro"],
                             "stop_grace_period": "10s",  # Through Podman 4.3's API, the default is 0.
                             "labels": {"rollcall.service": "web", "rollcall.port": "80"}})
    host.start_agent()
    compose("up -d")
    if host.engine == "podman":  # as in docs/registering.md
        bridge = host.shell("podman network inspect --format '{{.NetworkInterface}}' shop_default").strip()
        host.shell(f"ip link set {bridge} address 02:00:00:00:00:01")
    wait_until(lambda: request(host, client) == "")

    with repeating(lambda: request(host, client), threads=4) as errors:
        def settle(count):
            assert len(replicas(host)) == count
            host.wait_served(*map(host.endpoint, replicas(host)))
            wanted = len(errors) + REQUESTS_PER_STEP
            wait_until(lambda: len(errors) >= wanted)

        for count in (1, 5, 2):
            drain_before_stop(host, sorted(replicas(host))[count:])
            compose(f"up -d --no-recreate --scale web={count}")
            settle(count)
        for old in replicas(host):  # as in docs/registering.md
            compose("up -d --no-recreate --scale web=3")
            settle(3)
            drain_before_stop(host, [old])
            host.cli(f"stop {old}")
            host.cli(f"rm {old}")
            settle(2)
    print(f"{host.engine}: {len(errors)} requests")
    assert [error for error in errors if error] == []


def import_image(host, name, programs, script, *changes):
    options = " ".join(f"--change '{change}'" for change in ("ENV PATH=/usr/bin:/bin", *changes))
    host.shell(f"set -- {' '.join(programs)}\n{MAKE_ROOT}{script}\n"
               f"tar -c . | {host.engine} import {options} - docker.io/library/{name}")


def test_the_example(host, compose):
    build = os.path.dirname(os.environ["ROLLCALL"])
    programs = [f"{build}/{name}" for name in ("rollcalld", "rollcall", "rollcall-agent")]
    import_image(host, "rollcall", [*programs, "/usr/bin/openssl"], ROLLCALL_IMAGE, "USER 5380:5380",
                 'CMD ["rollcalld"]')
    import_image(host, "nginx", ["/usr/sbin/nginx", "/usr/bin/curl", "/usr/bin/getent"], NGINX_IMAGE, "EXPOSE 80",
                 'CMD ["nginx"]')
    shutil.copy(EXAMPLE, host.path("/run/compose.yaml"))
    if host.engine == "podman":  # as the package podman-docker does
        host.path(SOCKETS["docker"]).symlink_to(SOCKETS["podman"])

    def resolved(client):
        output = host.shell(f"{host.engine} exec {client} getent ahostsv4 web.service.local", False)
        return {line.split()[0] for line in output.splitlines()}

    def id_suffixes():
        """Returns the agent's part of the IDs. Scaling may replace the containers."""
        instances = json.loads(compose("exec -T server rollcall ls web --json"))
        return {instance["id"].split("-")[-1] for instance in instances}

    def client_reaches(count):
        """Waits until the client's latest requests have succeeded, and its responses have all running replicas."""
        assert len(replicas(host)) == count
        addresses = {host.endpoint(name)[0] for name in replicas(host)}
        successes = {f"200 from {address}" for address in addresses}  # glibc prefers some of them.
        client, = [name for name in host.running() if "client" in name]
        try:
            wait_until(lambda: resolved(client) == addresses)
            wait_until(lambda: sum(line in successes for line in host.cli(f"logs {client}").splitlines()[-3:]) == 3)
        except AssertionError:
            pytest.fail(compose("logs --no-color"))

    compose("up -d")
    client_reaches(3)
    assert compose("exec -T server rollcall ls web").count("passing") >= 3
    assert "token" in compose("exec -T agent rollcall register db 10.0.0.1 80 2>&1", check=False)
    first_suffixes = id_suffixes()
    if host.engine == "docker":  # With Podman, Compose 1 rejects a second `up`.
        compose("up -d --no-deps --force-recreate agent")
    compose("scale web=5")
    client_reaches(5)
    assert id_suffixes() == first_suffixes
    compose("down --volumes")
    assert host.running() == []
