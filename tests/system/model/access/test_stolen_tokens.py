"""Revoking or replacing a token ends what it has taken, and rotating one costs an honest client nothing."""

import contextlib
import json
import os
import socket
import subprocess

import pytest

import store_file
from access_fixture import private_file
from cli_process import CliProcess
from listing import pairs
from resp_client import Error
from stored_tokens import Admin, digest, is_valid, login
from waiting import stays, wait_until

pytestmark = [pytest.mark.invariant, pytest.mark.extended]

HONEST, THIEF = "127.0.0.2", "127.0.0.66"


class ServerWithTokens:
    """A server with the tokens `boss` and `app`, and a file from which an agent registers the service web."""

    def __init__(self, s, directory):
        self.s, self.directory = s, directory
        self.admin = Admin(s, directory)
        self.token_file = private_file(directory / "app.token", self.create("app", "write=web"))
        (directory / "services.d").mkdir()
        (directory / "services.d" / "web.json").write_text(json.dumps({"services": {"web": [f"{HONEST}:80"]}}))

    def create(self, name, *args):
        secret = self.admin.create(self.s, name, *args)
        wait_until(lambda: is_valid(self.s, secret))
        return secret

    def cli(self, *args, **kw):
        return self.admin.cli(self.s, *args, **kw)

    def rows(self):
        return json.loads(self.cli("ls", "web", "--json", check=False).stdout or "[]")

    def addresses(self):
        return self.s.query_records("all.web.service.local", "A")

    def wait_for(self, *addresses):
        wait_until(lambda: self.addresses() == list(addresses), what=f"web is {addresses}")

    def send(self, secret, line):
        with login(self.s, secret) as c:
            return c.line(line)


@pytest.fixture
def site(server, tmp_path):
    return ServerWithTokens(server(options={"registry.lease_default": None}), tmp_path)


@pytest.mark.parametrize("rights", ["write=web", "admin"])
@pytest.mark.parametrize("options", ["", "TTL 30", "TTL 0", "TTL 30 AUTHOR local:app"])
def test_holder_counts_only_with_its_token(site, rights, options):
    app, stolen = site.token_file.read_text(), site.create("stolen", rights)
    site.send(app, f"REGISTER web {HONEST} 80 ID a HOLDER h")
    assert site.send(app, "RENEW web a HOLDER h") == 30
    site.send(stolen, f"REGISTER web {THIEF} 80 ID a HOLDER h {options}")
    assert site.send(app, "RENEW web a HOLDER h").startswith("NOLEASE another token")
    assert not isinstance(site.send(app, "RENEW web a"), Error), "a script may renew for a valid token"
    site.cli("token", "revoke", "stolen")
    assert site.send(app, "RENEW web a").startswith("NOLEASE")


def steal_and_revoke(site, rights, holder):
    site.wait_for(HONEST)
    stolen = site.create("stolen", rights)
    row, = site.rows()
    site.send(stolen, f"REGISTER web {THIEF} 80 ID {row['id']} {holder.format(**row)}")
    site.cli("token", "revoke", "stolen")
    site.wait_for(HONEST)


@pytest.mark.parametrize("rights", ["write=web", "admin"])
@pytest.mark.parametrize("holder", ["HOLDER {holder}", "HOLDER other TTL 0", "TTL 1h"])
def test_agent_takes_its_instance_back(site, start_agent, rights, holder):
    start_agent(site.s, "--token-file", site.token_file)
    steal_and_revoke(site, rights, holder)


def test_agent_takes_its_instance_back_in_a_cluster(cluster, start_agent, tmp_path):
    first, second = cluster(nodes=2).nodes
    site = ServerWithTokens(first, tmp_path)
    wait_until(lambda: is_valid(second, site.token_file.read_text()))
    start_agent(second, "--token-file", site.token_file)
    steal_and_revoke(site, "admin", "HOLDER {holder} TTL 0")


def test_agent_undoes_a_change_that_keeps_its_address(site, start_agent):
    start_agent(site.s, "--token-file", site.token_file)
    site.wait_for(HONEST)
    site.send(site.create("stolen", "write=web"), f"REGISTER web {HONEST} 80 ID {site.rows()[0]['id']} TAG primary")
    wait_until(lambda: site.rows()[0]["tags"] == [])


@pytest.mark.parametrize("rights", ["write=web", "admin"])
def test_replacing_a_secret_ends_its_leases(server, tmp_path, rights):
    options = {"registry.lease_default": "3s", "registry.lease_min": "1s", "store.type": "sqlite",
               "store.path": "{directory}/registry.db"}
    site = ServerWithTokens(server(options=options), tmp_path)
    with socket.create_server(("0.0.0.0", 0), backlog=1000) as backend:
        port = backend.getsockname()[1]
        site.send(site.token_file.read_text(), f"REGISTER web {HONEST} {port} ID honest HOLDER h CHECK tcp://")
        site.send(site.create("stolen", rights), f"REGISTER web {THIEF} {port} ID thief HOLDER t CHECK tcp://")
        wait_until(lambda: [row["silent"] for row in site.rows()] == ["checked"] * 2)
        site.s.restart()
        asked = site.cli("token", "create", "stolen", rights, "--replace", check=False, stdin="")
        assert asked.returncode == 1 and asked.stdout == "" and "--yes" in asked.stderr
        assert f"instance web thief address={THIEF}" in asked.stderr and "honest" not in asked.stderr
        site.cli("token", "create", "stolen", rights, "--replace", stdin="y\n")
        site.wait_for(HONEST)
        stays(lambda: site.addresses() == [HONEST], 1, "the silent instance of another token is served")
    assert site.cli("token", "create", "stolen", rights, "--replace", stdin="").stdout != "", "nothing is at stake"


def test_replacing_a_secret_ends_a_lease_of_1_1(server, tmp_path):
    options = {"registry.lease_default": "3s", "registry.lease_min": "1s", "store.type": "sqlite",
               "store.path": "{directory}/registry.db"}
    site = ServerWithTokens(server(options=options), tmp_path)
    with socket.create_server(("0.0.0.0", 0), backlog=1000) as backend:
        port = backend.getsockname()[1]
        site.send(site.token_file.read_text(), f"REGISTER web {HONEST} {port} ID honest HOLDER h CHECK tcp://")
        site.send(site.create("stolen", "write=web"), f"REGISTER web {THIEF} {port} ID thief HOLDER t CHECK tcp://")
        wait_until(lambda: [row["silent"] for row in site.rows()] == ["checked"] * 2)
        site.s.stop()
        store_file.omit_additions_of_1_2(site.s.path("registry.db"))
        site.s.start()
        site.create("stolen", "write=web", "--replace", "--yes")
        site.wait_for(HONEST)
        stays(lambda: site.addresses() == [HONEST], 1, "the silent instance of another token is served")


@pytest.mark.parametrize("client", ["agent", "restarted agent", "keep"])
def test_rotation_leaves_no_gap(site, start_agent, client):
    def rotate(restart=lambda: None):
        site.wait_for(HONEST)
        private_file(site.token_file, site.create("app2", "write=web"))
        restart()
        site.cli("token", "revoke", "app", "--purge")
        wait_until(lambda: site.rows()[0]["author"] == "local:app2" and site.rows()[0]["silent"] is None)

    if client == "keep":
        with CliProcess(site.s, "--token-file", site.token_file, "register", "--keep", "web", HONEST, 80):
            rotate()
            events = site.cli("events", "--json").stdout
    else:
        agent = start_agent(site.s, "--token-file", site.token_file)
        rotate(lambda: client == "restarted agent" and (agent.kill(), agent.start()))
        events = site.cli("events", "--json").stdout
    changes = [event for event in map(json.loads, events.splitlines()) if event.get("service") == "web"]
    assert changes and all(change.get("new", "passing") == "passing" for change in changes), changes


def revoke_at_terminal(site, answer):
    """Returns the exit status and the output of `token revoke app`."""
    master, terminal = os.openpty()
    os.write(master, answer.encode())
    done = subprocess.run([site.s.client, "-s", f"{site.s.registry_host}:{site.s.registry_port}", "--token-file",
                           site.admin.path, "token", "revoke", "app"], stdin=terminal, stdout=terminal, stderr=terminal,
                          check=False)
    os.close(terminal)

    output = b""
    with contextlib.suppress(OSError):  # The kernel passes the output on in pieces, and reports its end as EIO.
        while piece := os.read(master, 65536):
            output += piece
    os.close(master)
    return done.returncode, output.decode()


def test_revocation_names_a_forgotten_host_but_no_finished_one(site, start_agent):
    def leases():
        return sorted(pairs(item)["service"] for item in boss.call("TOKEN", "LEASES", "app"))

    old = site.create("app", "write=*", "--replace")
    files = {name: private_file(site.directory / f"{name}.token", old) for name in ("web", "kept", "mistyped")}
    start_agent(site.s, "--token-file", files["web"])
    with login(site.s, site.admin.path.read_text()) as boss, \
            CliProcess(site.s, "--token-file", files["kept"], "register", "--keep", "kept", HONEST, 80), \
            CliProcess(site.s, "--token-file", files["mistyped"], "register", "--keep", "mistyped", HONEST, 80) as typo:
        wait_until(lambda: leases() == ["kept", "mistyped", "web"])
        new = site.create("app2", "write=*")
        for name, secret in ("mistyped", "wrong"), ("web", new), ("kept", new):
            private_file(files[name], secret)
        wait_until(lambda: leases() == ["mistyped"])
        status, output = revoke_at_terminal(site, "n\n")
        assert status == 1 and "instance mistyped" in output and is_valid(site.s, old)
        assert "retrying" not in typo.stderr()

        private_file(files["mistyped"], new)
        wait_until(lambda: leases() == [])
        status, output = revoke_at_terminal(site, "")
        assert status == 0 and "Continue" not in output and not is_valid(site.s, old)


def test_a_script_revokes_at_once(site):
    site.send(site.token_file.read_text(), f"REGISTER web {HONEST} 80 ID a HOLDER h")
    done = site.cli("token", "revoke", "app")
    assert done.stdout == "revoked app\n" and "instance web a" in done.stderr


def test_revocation_lists_what_an_admin_token_has_granted(site):
    def apply(token_file, text):
        site.s.cli("--token-file", token_file, "config", "apply", "--force", site.s.write("shared.conf", text))

    def grants(*args):
        done = site.cli("token", "revoke", "stolen", "--json", *args)
        result = json.loads(done.stdout)
        assert all(grant["author"] == "stolen" for grant in result["grants"])
        return sorted(grant.get("key") or grant["name"] for grant in result["grants"]), result["remains"], done.stderr

    stolen = private_file(site.directory / "stolen.token", site.create("stolen", "admin"))
    harmful = "[access]\nanonymous = write=*\n[consul]\nimport = http://127.0.0.1:9\n"
    apply(site.admin.path, "[dns]\nttl = 3\n")
    apply(stolen, "[dns]\nttl = 3\n# by boss\n" + harmful)
    apply(site.admin.path, "[dns]\nttl = 4\n" + harmful)  # The operator overlooks the thief's lines.
    site.s.cli("--token-file", stolen, "token", "create", "spare", "admin")
    site.send(stolen.read_text(), f"REGISTER web {THIEF} 80 ID thief TTL 0")
    site.send(site.admin.secret, f"REGISTER web {HONEST} 80 ID honest TTL 0")

    names, remains, text = grants("--purge")
    assert names == ["anonymous", "import", "spare"] and [item["id"] for item in remains] == ["thief"]
    assert "setting [access] anonymous = write=*" in text and "token spare: admin" in text
    assert site.addresses() == [HONEST]
    assert "stolen" in site.cli("config", "show", "--sources").stdout
    apply(site.admin.path, "[dns]\nttl = 4\n")
    site.cli("token", "revoke", "spare")
    assert grants() == ([], [], "")


@pytest.mark.parametrize("command", ["revoke stolen", "create stolen admin --replace"])
def test_listing_includes_the_work_of_a_discarded_token(site, command):
    stolen = private_file(site.directory / "stolen.token", site.create("stolen", "admin"))
    site.send(stolen.read_text(), f"REGISTER web {THIEF} 80 ID thief TTL 0")
    discarded = site.directory / "discarded.token"
    site.s.cli("--token-file", stolen, "token", "create", "discarded", "admin", "--output", discarded)
    site.s.cli("--token-file", discarded, "token", "create", "spare", "admin")
    site.s.cli("--token-file", stolen, "token", "revoke", "discarded")
    assert site.cli("token", "revoke", "app").stderr == "", "only an admin could have done that"
    text = site.cli("token", *command.split()).stderr
    assert "token spare: admin  # by discarded" in text and "instance web thief" in text and "boss" not in text


def test_restored_instance_is_still_listed(site):
    site.send(site.token_file.read_text(), f"REGISTER web {THIEF} 80 ID thief TTL 0")
    backup = site.directory / "backup.json"
    site.cli("backup", backup)
    site.cli("deregister", "web", "thief")
    site.cli("restore", "--deregistered", backup)
    assert "instance web thief" in site.cli("token", "revoke", "app").stderr


def test_no_interface_shows_the_credential(site):
    site.send(site.token_file.read_text(), f"REGISTER web {HONEST} 80 ID a HOLDER h")
    digits = digest(site.token_file.read_text())[:8]
    for args in ["ls", "web", "--json"], ["events", "--json"], ["export", "--format", "services"], ["explain", "web"]:
        assert digits not in site.cli(*args).stdout, args
