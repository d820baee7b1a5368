"""`rollcall config apply` replaces all shared settings, but loses none that the operator did not mean to."""

import os
import pty
import subprocess

import pytest

from waiting import TIMEOUT_S

CHAT = "[notify chat]\ntype = webhook\nurl = http://127.0.0.1:9/hunter2\n"
SETTINGS = "[dns]\nttl = 2s\norder = fixed\n" + CHAT
WEB = "[service web]\nttl = 5s\n"


@pytest.fixture
def s(server):
    s = server()
    s.cli("config", "apply", "-", stdin=SETTINGS)
    return s


def published(s):
    return s.call("SHARED", "SECRETS")[3]


# ── removing sections ──

@pytest.mark.parametrize("text, lost", [(WEB, "  [dns]\n  [notify chat]\n"), (CHAT, "  [dns]\n")])
def test_file_removes_sections_only_with_force(s, text, lost):
    before = published(s)
    path = s.write("new.conf", text)
    done = s.cli("config", "apply", path, stdin="y\n", check=False)
    assert done.returncode == 1 and lost in done.stderr and "--force" in done.stderr
    assert "- [dns] ttl = 2s\n" in s.cli("config", "apply", "--dry-run", path).stdout
    assert published(s) == before
    s.cli("config", "apply", "--force", path)
    assert published(s) == "# version 2\n\n" + text


def test_adding_sections_and_removing_options_needs_no_force(s):
    s.cli("config", "apply", "-", stdin="[dns]\n" + CHAT + WEB)
    assert "[dns]" not in published(s) and WEB in published(s)


def answer_at_terminal(s, text, answer, meanwhile=lambda: None):
    """Returns the exit status."""
    keyboard, terminal = pty.openpty()
    command = [s.client, "-s", f"unix:{s.unix_path}", "config", "apply", s.write("new.conf", text)]
    with open(keyboard, "w") as keys, open(terminal) as stdin, \
            subprocess.Popen(command, stdin=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        said = b""
        while b"[y/N]" not in said:
            more = os.read(process.stderr.fileno(), 4096)
            assert more, said
            said += more
        meanwhile()
        print(answer, file=keys, flush=True)
        return process.wait(TIMEOUT_S)


def test_terminal_asks_before_sections_are_removed(s):
    assert answer_at_terminal(s, WEB, "") == 1 and CHAT in published(s)
    assert answer_at_terminal(s, WEB, "y") == 0 and CHAT not in published(s)


def test_yes_does_not_cover_a_section_that_is_added_during_the_question(s):
    assert answer_at_terminal(s, CHAT, "y", lambda: s.cli("config", "apply", "-", stdin=SETTINGS + WEB)) == 1
    assert WEB in published(s)
