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


# ── two copies ──

class Copy:
    """A file from `config show`. With the name -, it is applied through a pipe."""

    def __init__(self, s, name="shared.conf", text=None):
        self.s, self.name, self.text = s, name, text or s.cli("config", "show").stdout

    def edit(self, old, new):
        assert old in self.text
        self.text = self.text.replace(old, new) if old else self.text + new
        return self

    def apply(self, *flags, check=True):
        path = "-" if self.name == "-" else self.s.write(self.name, self.text)
        return self.s.cli("config", "apply", *flags, path, stdin=self.text, check=check)

    def assert_refused(self, subject):
        before = published(self.s)
        done = self.apply(check=False)
        assert done.returncode == 1 and f"would undo the change of {subject} in version" in done.stderr
        assert published(self.s) == before


@pytest.mark.parametrize("name", ["shared.conf", "-"])
@pytest.mark.parametrize("old, new, subject", [
    ("ttl = 2s", "ttl = 3s", "[dns] ttl"),
    ("ttl = 2s\n", "", "[dns] ttl"),
    ("ttl = 2s", "ttl = 2s\nnegative_ttl = 9s", "[dns] negative_ttl"),
    ("", "[service idle]\n", "[service idle]"),
], ids=["changed", "removed", "added", "section"])
def test_second_copy_does_not_undo_the_first(s, name, old, new, subject):
    first, second = Copy(s, name), Copy(s, name)
    first.edit(old, new).apply()
    second.edit("fixed", "random").assert_refused(subject)
    assert "+ [dns] order = random" in s.cli("config", "diff", "-", stdin=second.text).stdout
    second.apply("--force")
    first.assert_refused("[dns] order" if subject == "[service idle]" else subject)


@pytest.mark.parametrize("name", ["shared.conf", "-"])
def test_one_file_is_edited_and_applied_again_and_again(s, name):
    copy = Copy(s, name)
    for old, new in ("2s", "3s"), ("3s", "4s"), ("4s", "2s"), ("", WEB), ("", ""), ("5s", "6s"):
        copy.edit(old, new).apply()
    assert published(s) == f"# version 6\n\n[dns]\nttl = 2s\norder = fixed\n\n{CHAT}\n[service web]\nttl = 6s\n"


def test_copy_that_has_taken_over_the_other_change_is_accepted(s):
    first, second = Copy(s), Copy(s)
    first.edit("2s", "3s").apply()
    second.edit("2s", "3s").edit("fixed", "random").apply()
    second.edit("3s", "4s").apply()
    Copy(s).edit("4s", "5s").apply()
    assert "ttl = 5s\norder = random" in published(s)


def test_duplicate_of_a_file_is_another_copy_but_a_checkout_is_not(s):
    copy = Copy(s)
    duplicate = Copy(s, "other.conf", "\ufeff" + copy.text.replace("\n", " \r\n"))
    copy.edit("2s", "3s").apply()
    duplicate.assert_refused("[dns] ttl")
    os.mkdir(s.path("checkout"))
    Copy(s, "checkout/shared.conf", copy.text).edit("3s", "4s").apply()


def test_copies_of_no_settings_are_protected_too(server):
    s = server()
    first, second = Copy(s), Copy(s)
    first.edit("", "[dns]\nttl = 2s\n").apply()
    second.edit("", "[dns]\norder = fixed\n").assert_refused("[dns] ttl")


def test_file_without_a_version_line_is_accepted_and_protected(s):
    copy = Copy(s)
    Copy(s, text="# version 1 of our settings\n" + SETTINGS).edit("2s", "3s").apply()
    copy.assert_refused("[dns] ttl")


def test_history_reaches_other_nodes_and_never_takes_the_room_of_settings(cluster):
    a, b = cluster(nodes=2).nodes
    first, second = Copy(a), Copy(b)
    many = "".join(f"[service s{i}]\ncheck = http://:80/{'x' * 200}\n" for i in range(270))
    first.edit("", "[dns]\nttl = 2s\n" + many).apply()
    second.edit("", "[dns]\nttl = 3s\n" + many).assert_refused("[dns] ttl")
    assert "no changes\nversion 1 " in first.apply().stdout
