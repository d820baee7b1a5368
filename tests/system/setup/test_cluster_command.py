"""The parts of `rollcall cluster` that need no systemd. `make check-cluster` tests the rest."""

import base64
import hashlib
import os
import pty
import re
import subprocess
from pathlib import Path

import pytest

from waiting import TIMEOUT_S

FAILED, USAGE = 1, 2
SECRET = "the-secret-of-the-host"
FIELDS = {"kind": "join", "cluster": "0123456789abcdef", "role": "host", "name": "app1", "address": "-",
          "version": "0 0", "servers": "10.0.0.1 10.0.0.2"}
FILES = {"ca.pem": "certificate", "host.token": SECRET}


@pytest.fixture
def cluster(tmp_path):
    """Runs copies of the scripts that have their directories in tmp_path, a client that always succeeds, and no DNS."""
    programs = {"rollcall": "#!/bin/sh\n", "getent": "#!/bin/sh\nexit 2\n"}
    for name in "rollcall-cluster", "rollcall-resolver":
        text = (Path(os.environ["ROLLCALL"]).parent / name).read_text()
        programs[name], count = re.subn(r"^(etc|units|run)=.*", rf"\1={tmp_path}/\1", text, flags=re.MULTILINE)
        assert count == 3
    for name, content in programs.items():
        (tmp_path / name).write_text(content)
        (tmp_path / name).chmod(0o755)

    def run(*args, input="", stdout=subprocess.PIPE):
        before = set(tmp_path.rglob("*"))
        done = subprocess.run([tmp_path / "rollcall-cluster", *args], input=input, stdout=stdout, text=True,
                              stderr=subprocess.PIPE, timeout=TIMEOUT_S, cwd=tmp_path)
        assert set(tmp_path.rglob("*")) <= before | {tmp_path / "run"}
        assert SECRET not in done.stderr and encode(SECRET) not in done.stderr
        return done

    return run


def encode(text):
    return base64.b64encode(text.encode()).decode()


def invitation(files=FILES, extra="", **fields):
    text = "rollcall-invitation 1\n"
    text += "".join(f"{key} {value}\n" for key, value in {**FIELDS, **fields}.items() if value is not None)
    text += "".join(f"file {name} {encode(content)}\n" for name, content in files.items()) + extra
    return f"{text}sha256 {hashlib.sha256(text.encode()).hexdigest()}\n"


@pytest.mark.parametrize("arguments, status, message", [
    ("", USAGE, "rollcall resolver: missing command"),
    ("on", USAGE, 'unknown command "on"'),
    ("enable now", USAGE, 'unexpected argument "now"'),
    ("enable --verify", USAGE, "--verify needs a value"),
    ("enable --help", 0, "usage: rollcall resolver"),
])
def test_command_line_of_resolver(arguments, status, message):
    done = subprocess.run([os.environ["ROLLCALL"], "resolver", *arguments.split()], capture_output=True, text=True)
    assert done.returncode == status and message in done.stdout + done.stderr


@pytest.mark.parametrize("arguments, ending", [
    ("resolver enabel", 'unknown command "enabel"; did you mean "enable"?'),
    ("resolver dis", 'did you mean "disable"?'),
    ("resolver enable --verfy=a", "unknown option --verfy; did you mean --verify?"),
    ("resolver enable --token a", "did you mean --token-file?"),
    ("resolver --dryrun disable", "did you mean --dry-run?"),
    ("cluster invte", 'did you mean "invite"?'),
    ("cluster join -force", "did you mean --force?"),
    ("cluster --with-cakey renew", "did you mean --with-ca-key?"),
    ("cluster xyzzy", 'unknown command "xyzzy"; see rollcall cluster --help'),
    ("resolver jion", "see rollcall resolver --help"),  # a command of the other script
    ("cluster leave --purg", "see rollcall cluster --help"),  # an option of another command
    ("resolver enable --timout", "see rollcall resolver --help"),  # one that only the client has
])
def test_typing_errors_get_a_suggestion(arguments, ending):
    done = subprocess.run([os.environ["ROLLCALL"], *arguments.split()], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (USAGE, "") and done.stderr.endswith(f"{ending}\n")


def test_client_runs_the_script():
    done = subprocess.run([os.environ["ROLLCALL"], "help", "cluster"], capture_output=True, text=True, check=True)
    assert "invite --server NAME=ADDRESS" in done.stdout


@pytest.mark.parametrize("arguments, message", [
    ("", "missing command"),
    ("start", 'unknown command "start"'),
    ("init a", "expected NAME=ADDRESS"),
    ("init a=127.0.0.1", "invalid address"),
    ("init a=10.0.0.256", "invalid address"),
    ("init --write web", "--write does not apply to init"),
    ("invite", "expected --server"),
    ("invite --server", "--server needs a value"),
    ("invite --host app1", "name the services"),
    ("invite --host=../x --write web", "invalid name"),
    ("invite --host app1 --write web;admin", "invalid --write"),
    ("invite --host app1 --write web --with-ca-key", "only to a server"),
    ("invite --host app1 --server b=10.0.0.2", "for one host"),
    ("join --verify example.com", "needs --resolver"),
    ("join --max-wait soon", "invalid --max-wait"),
    ("join --max-wait 1m30", "invalid --max-wait"),
    ("join --max-wait 1.0005s", "invalid --max-wait"),
    ("remove", "expected NAME"),
    ("renew a b", 'unexpected argument "b"'),
    ("ca new", "expected add, switch or retire"),
])
def test_usage_errors(cluster, arguments, message):
    done = cluster(*arguments.split())
    assert (done.returncode, done.stdout) == (USAGE, "") and message in done.stderr


@pytest.mark.parametrize("arguments", ["invite --server b=10.0.0.2", "replace b=fd00::2", "renew b"])
def test_secrets_are_not_printed_to_a_terminal(cluster, arguments):
    terminal = pty.openpty()
    done = cluster(*arguments.split(), stdout=terminal[1])
    for fd in terminal:
        os.close(fd)
    assert done.returncode == FAILED and "contains secrets" in done.stderr


@pytest.mark.parametrize("duration", ["1d", "1m30s", "1.5h", "500ms", "090"])
def test_max_wait_has_the_usual_syntax(cluster, duration):
    done = cluster("join", "--dry-run", "--max-wait", duration, input=invitation())
    assert done.returncode == 0, done.stderr


def test_dry_run_lists_the_steps(cluster):
    done = cluster("join", "--dry-run", input=invitation().replace("\n", "\r\n"))
    assert done.returncode == 0, done.stderr
    assert [line.split()[:2] for line in done.stderr.splitlines()] == [
        ["would", "install"], ["would", "write"], ["would", "start"]]


@pytest.mark.parametrize("text", [
    "\n" + invitation(), invitation() + "\n \n", "\ufeff" + invitation(), invitation().rstrip("\n"),
    "    " + invitation().replace("\n", "\u00a0\r\n\r\n\t")], ids=["before", "after", "mark", "no newline", "pasted"])
def test_invitation_survives_pasting(cluster, text):
    done = cluster("join", "--dry-run", input=text)
    assert done.returncode == 0 and "would install" in done.stderr, done.stderr


def test_invitation_in_utf_16_names_the_cause(cluster, tmp_path):
    (tmp_path / "saved").write_text(invitation(), encoding="utf-16")
    done = cluster("join", "--dry-run", "saved")
    assert done.returncode == FAILED and "save the file as UTF-8" in done.stderr


def test_names_are_verified_before_any_step(cluster):
    done = cluster("join", "--dry-run", "--resolver", "--verify", "nosuch.corp", input=invitation())
    assert done.returncode == FAILED and "nosuch.corp" in done.stderr and "would" not in done.stderr


def test_a_signal_also_ends_the_step_of_the_resolver(cluster, tmp_path):
    (tmp_path / "saved").write_text(invitation())
    arguments = "join saved --dry-run --resolver --verify nosuch.corp --max-wait 1m".split()
    join = subprocess.Popen([tmp_path / "rollcall-cluster", *arguments], cwd=tmp_path, stderr=subprocess.PIPE)
    assert b"waiting to resolve" in join.stderr.readline()
    join.terminate()
    assert join.communicate(timeout=TIMEOUT_S)[1] == b"" and join.returncode == FAILED


@pytest.mark.parametrize("version, options, is_accepted", [
    ("2 100", [], True),
    ("2 101", [], True),
    ("10 5", [], True),
    ("2 99", [], False),
    ("1 200", [], False),
    ("1 200", ["--force"], True),
])
def test_older_renewals_are_refused(cluster, tmp_path, version, options, is_accepted):
    state = tmp_path / "etc/cluster"
    state.mkdir(parents=True)
    (state / "identity").write_text(f"{FIELDS['cluster']} app1 host -\n")
    (state / "servers").write_text("10.0.0.1 0\n")
    (state / "version").write_text("2 100\n")
    done = cluster("join", "--dry-run", *options, input=invitation({"ca.pem": "x"}, kind="renew", version=version))
    assert (done.returncode == 0) == is_accepted and ("is older" in done.stderr) != is_accepted


INVALID = {
    "command in the version": (invitation(version="x[$(touch${IFS}executed)] 1"), "invalid version"),
    "empty": ("", "it is empty"),
    "other text": (f"{SECRET}\n", "unknown format"),
    "cut short": (invitation()[:-20], "incomplete"),
    "changed": (invitation().replace("app1", "app2"), "incomplete or was changed"),
    "command in a value": (invitation(name="$(touch executed)"), "invalid name"),
    "command in a key": (invitation(extra="x[$(touch${IFS}executed)] 1\n"), "malformed"),
    "option in a value": (invitation(servers="10.0.0.1 --tls"), "invalid servers"),
    "path": (invitation({**FILES, "../../../escaped.pem": "x"}), "malformed"),
    "missing field": (invitation(servers=None), "lacks the field servers"),
    "missing file": (invitation({"host.token": SECRET}), "lacks ca.pem"),
    "file of a server": (invitation({**FILES, "admin.token": SECRET}), "another role"),
    "renewal before joining": (invitation({"ca.pem": "x"}, kind="renew"), "has not joined"),
}


@pytest.mark.parametrize("case", INVALID)
def test_invalid_invitations_change_nothing(cluster, case):
    text, message = INVALID[case]
    done = cluster("join", "--dry-run", input=text)
    assert done.returncode == FAILED and message in done.stderr
