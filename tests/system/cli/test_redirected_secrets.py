"""A shell's redirection usually creates a file that all users can read, so a command that prints a secret hides it."""

import os
import subprocess

import pytest

from waiting import TIMEOUT_S

HOOK = "[notify chat]\ntype = webhook\nurl = http://127.0.0.1:9/hunter2\n"
NOBODY = 65534


@pytest.fixture
def s(server):
    return server(config=HOOK)


def client(s, *words):
    return [s.client, "-s", f"unix:{s.unix_path}", *words]


COMMANDS = {
    "token": lambda s: client(s, "token", "create", "ops", "admin", "--yes"),
    "token as JSON": lambda s: client(s, "token", "create", "ops", "admin", "--yes", "--json"),
    "token in a file": lambda s: client(s, "token", "create", "ops", "admin", "--file", s.path("tokens")),
    "backup": lambda s: client(s, "backup", "-"),
    "shared settings": lambda s: client(s, "config", "show"),
    "configuration": lambda s: [s.program, "--show-config", "-c", s.path("rollcalld.conf")],
}


def redirect(command, path, mode, **kw):
    with open(path, "w") as out:
        os.chmod(path, mode)
        return subprocess.run(command, stdout=out, stderr=subprocess.PIPE, text=True, timeout=TIMEOUT_S, **kw)


@pytest.mark.parametrize("before, after", [(0o644, 0o600), (0o640, 0o640)], ids=["public", "restricted"])
@pytest.mark.parametrize("name", COMMANDS)
def test_only_a_file_that_all_can_read_is_restricted(s, tmp_path, name, before, after):
    s.call("REGISTER", "web", "10.0.0.1", 80)
    done = redirect(COMMANDS[name](s), tmp_path / "out", before)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "out").read_text() and (tmp_path / "out").stat().st_mode & 0o777 == after


def test_output_without_a_secret_keeps_its_mode(s, tmp_path):
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for words in [("export",), ("backup", s.path("backup")),
                  ("token", "create", "ops", "admin", "--yes", "--json", "--output", s.path("token"))]:
        assert redirect(client(s, *words), tmp_path / "log", 0o644).returncode == 0
        assert (tmp_path / "log").stat().st_mode & 0o777 == 0o644


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_no_token_is_created_if_the_file_cannot_be_restricted(s, tmp_path):
    os.close(os.open(tmp_path / "out", os.O_CREAT))
    os.chown(tmp_path / "out", NOBODY, NOBODY)
    without_fowner = ["setpriv", "--bounding-set=-fowner", "--inh-caps=-fowner"]
    done = redirect(without_fowner + COMMANDS["token"](s), tmp_path / "out", 0o644)
    assert done.returncode == 1 and "give it mode 600" in done.stderr
    assert (tmp_path / "out").read_text() == "" and "ops" not in s.cli("token", "list").stdout
