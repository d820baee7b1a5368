"""`rollcall drain --self` drains what a host has registered, with its own token, and nothing else."""

import json
import signal
import subprocess

import pytest

import hosts
from agent_site import UNWATCHED, AgentSite, put
from certificates import write_secret
from listing import pairs
from resp_client import RespClient
from waiting import stays, wait_until

SERVER, A, B = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))
CONTAINER = "172.17.0.2"  # Each host has a container with this address.
RIGHTS = {"admin": "admin", "app": "write=web", "other": "write=db", "reader": "read=*"}


class ScopedTokenSite(AgentSite):
    """A server with a token for each entry of RIGHTS. The agents and background clients have the token `app`."""

    def __init__(self, network, make_server, start_agent, directory):
        super().__init__(network, start_agent, directory)
        self.tokens = {name: write_secret(directory / name, f"{name}-secret") for name in RIGHTS}
        lines = "".join(f"{name} {name}-secret {rights}\n" for name, rights in RIGHTS.items())
        self.server = make_server(registry=f"{SERVER}:7400", options={
            "store.type": "sqlite", "access.tokens": write_secret(directory / "tokens", lines)})
        self.servers, self.client_options = [self.server], ["--token-file", self.tokens["app"]]

    def cli(self, host, token, *words, **kw):
        with self.hosts[host]:
            return self.server.cli("--token-file", self.tokens[token], *words, **kw)

    def ports(self, service, state):
        rows = json.loads(self.cli(SERVER, "admin", "ls", service, "--json", check=False).stdout or "[]")
        return sorted(row["port"] for row in rows if row["state"] == state)


@pytest.fixture
def site(server, start_agent, tmp_path, start_network):
    with ScopedTokenSite(start_network(3), server, start_agent, tmp_path) as site:
        yield site


def test_the_drain_covers_only_this_host_and_outlasts_restarts(site):
    agents = {host: site.agent(host, {"name": "web", "address": CONTAINER, "port": port, **UNWATCHED})
              for host, port in ((A, 1), (B, 2))}
    site.cli(A, "app", "register", "web", A, 3, "--ttl", 0)
    site.cli(A, "other", "register", "db", A, 4, "--ttl", 0)
    with site.hosts[A], site.keep(A, "web", A, 5, "--meta", "rollcall-port-check=no"):
        wait_until(lambda: site.ports("web", "passing") == [1, 2, 3, 5])
        assert site.cli(A, "app", "drain", "--self").stdout == "draining, safe to stop in 5s\n"
        assert site.ports("web", "maintenance") == [1, 3, 5] and site.ports("db", "passing") == [4]
        with site.server.redis(password="admin-secret") as admin:
            assert sorted(int(pairs(row)["port"]) for row in admin.execute_command("HOST", f"app@{A}")) == [1, 3, 5]

    agents[A].stop()
    site.server.restart()
    with site.hosts[A]:
        agents[A].start()
    wait_until(lambda: 1 in site.ports("web", "maintenance"))
    assert site.ports("web", "passing") == [2]
    assert "was not drained" in site.cli(B, "app", "drain", "--self", "--off").stderr
    site.cli(A, "app", "drain", "--self", "--off")
    assert site.ports("web", "maintenance") == []


def test_who_may_start_and_end_it(site):
    def is_refused(host, token, *words):
        return "NOPERM" in site.cli(host, token, "drain", *words, check=False).stderr

    assert is_refused(A, "reader", "--self") and is_refused(A, "app", "--host", A, "--force")
    assert all(is_refused(*client, "--host", f"app@{A}", "--force") for client in ((B, "app"), (A, "other")))
    with site.hosts[A], RespClient((SERVER, 7400)) as c:  # as from behind NAT
        c.call("AUTH", "app-secret")
        assert f"use --host app@{A}" in c.call("HOST", "@192.168.0.9", "DRAIN")
    assert "has no instances" in site.cli(A, "app", "drain", "--host", f"app@{A}", "--force").stderr
    assert f"app@{A}" in site.cli(SERVER, "admin", "ls", "--overrides").stdout
    assert site.cli(SERVER, "admin", "drain", "--host", f"app@{A}", "--off", "--json").stdout == '{"removed":true}\n'


def test_waiting_needs_no_further_rights(site):
    site.listen(A, 1)
    site.cli(A, "app", "register", "web", A, 1, "--ttl", 0)
    site.cli(B, "app", "register", "web", B, 2, "--ttl", 0, "--check", "ttl 1h")
    words = ("drain", "--self", "--wait", "--max-wait", 0)
    assert "nothing was drained" in site.cli(A, "app", *words, check=False).stderr
    assert "NOPERM" in site.cli(A, "reader", *words, check=False).stderr
    assert "back in service" in site.cli(A, "app", *words, "--off", "--min-healthy", "1s").stdout


def test_waiting_does_not_overlook_another_token_on_the_host(site):
    for host in A, B:
        site.listen(host, 1)
        site.cli(SERVER, "admin", "register", "web", host, 1, "--ttl", 0)
    words = ("drain", "--self", "--wait", "--max-wait", 0)
    assert f"use --host {A}" in site.cli(A, "app", *words, check=False).stderr
    site.cli(A, "app", *words, "--except", "web")
    site.cli(A, "app", *words, "--only", "web")
    assert "it is drained" in site.cli(B, "app", *words, "--only", "web", check=False).stderr


def test_waiting_does_not_overlook_another_tokens_instance_of_its_own_service(site):
    site.listen(A, 1), site.listen(A, 2), site.listen(B, 1)
    site.cli(A, "app", "register", "web", A, 1, "--ttl", 0)
    site.cli(B, "app", "register", "web", B, 1, "--ttl", 0)
    site.cli(SERVER, "admin", "register", "web", A, 2, "--ttl", 0)
    done = site.cli(A, "app", "drain", "--self", "--wait", "--max-wait", 0, check=False)
    assert done.returncode == 1 and f"use --host {A}" in done.stderr


def on_machine(directory, digit):
    """Returns a wrapper command under which the machine ID consists of this digit, or is empty."""
    path = directory / f"machine-{digit}"
    path.write_text(digit * 32 + "\n")
    script = ('mount -t tmpfs none /mnt && cp "$0" /mnt/machine-id && '
              'mount -t overlay none -o lowerdir=/mnt:/etc /etc && umount /mnt && exec "$@"')
    return ["unshare", "--mount", "sh", "-c", script, str(path)]


@pytest.mark.extended
def test_only_a_new_machine_ends_the_drain_of_its_predecessor(site, start_agent, tmp_path):
    token = ("--token-file", site.tokens["app"])

    def boot(digit, port):
        put(tmp_path / str(port), "web.json", {"name": "web", "port": port, **UNWATCHED})
        with site.hosts[A]:
            agent = start_agent(site.server, "--services", tmp_path / str(port), *token,
                                through=on_machine(tmp_path, digit))
        wait_until(lambda: port in site.ports("web", "maintenance"))
        stays(lambda: not site.ports("web", "passing"), 1)
        return agent

    def drain_self(digit):
        command = [site.server.client, "-s", f"{SERVER}:7400", *token, "drain", "--self"]
        with site.hosts[A]:
            subprocess.run(on_machine(tmp_path, digit) + command, check=True)

    drain_self("1")
    site.server.restart()
    boot("", 9).stop(signal.SIGINT)
    old = boot("1", 1)
    new = boot("2", 2)
    old.kill()
    wait_until(lambda: site.ports("web", "passing") == [2])

    site.cli(SERVER, "admin", "drain", "--host", f"app@{A}")
    drain_self("2")
    new.stop(signal.SIGINT)
    boot("3", 3)
