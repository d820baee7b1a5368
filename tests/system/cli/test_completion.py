"""The shell completion, in an interactive bash and zsh on a terminal."""

import contextlib
import os
import pty
import re
import select
import shutil
import subprocess

import pytest

from source_tree import source_path
from tools import Tool
from waiting import TIMEOUT_S

SCRIPT = source_path("contrib/completions/rollcall")
TAB, START_OF_LINE = "\t", "\x01"

# The text in brackets is what the shell must add. Empty brackets mean that it must add nothing.
LINES = [
    "dereg[ister]", "help sil[ence]", "--js[on]", "drain --wa[it]", "drain --except we[b]",
    "run --drain[-wait]",
    "run --auth[]", "ls we[b]", "drain web [blue]", "drain --wait web [blue]", "deregister --hold 1m web [blue]",
    "report web blue cr[itical]", "renew web blue []", "register web bl[]", "run --service we[b]", "explain we[b]",
    "export api we[b]", "export -f ng[inx]", "set --answer ba[lanced]", "import sample[.json]", "config di[ff]",
    "config apply sample[.json]", "config show sample[]", "token create ci read=web adm[in]", "notify t[est]",
    "doctor --root fol[der]", "run --port 1 -- rollcall-clu[ster]", "cluster inv[ite]",
    "cluster invite --with[-ca-key]", "cluster invite --ho[st]", "cluster ca sw[itch]", "status regis[try]",
    "set web --answer=ba[lanced]", "run --service=we[b]", "cluster join sample[.json]", "cluster ca add []",
    "resolver en[able]", "status al[l]", "ls --checks we[b]", "drain we[b]", "ls web [blue]", "set web [blue]",
    "events we[b]", "drain web --ta[g]", "drain web --tag can[ary]", "set web --tag can[ary]", "ls web --tag=st[able]",
    "set web --tag canary --sh[are]", "drain web --region [eu]", "ls --reg[ion]",
]


def bash(directory):
    (directory / "bashrc").write_text(f". {SCRIPT}")
    return ["bash", "--rcfile", directory / "bashrc", "-i"], os.environ


def zsh(directory):
    tool = Tool("zsh")
    root = re.sub(r"(/usr)?/bin/zsh$", "", tool.program)  # It is empty unless zsh is unpacked.
    shutil.copy(SCRIPT, directory / "_rollcall")
    (directory / ".zshrc").write_text(f"module_path=({root}$^module_path); fpath=({directory} {root}$^fpath)\n"
                                      "autoload compinit; compinit -u -D; bindkey -e")
    return [tool.program, "-d", "-i"], {**tool.env, "ZDOTDIR": str(directory)}


@contextlib.contextmanager
def terminal(shell, directory):
    """Starts the shell, and yields a function that returns what a command line becomes when Tab is pressed."""
    argv, env = shell(directory)
    path = os.path.dirname(os.environ["ROLLCALL"]) + os.pathsep + os.environ["PATH"]
    env = {**env, "PATH": path, "HOME": str(directory), "TERM": "dumb", "INPUTRC": os.devnull}
    keyboard, tty = pty.openpty()
    process = subprocess.Popen(["setsid", "--ctty", *argv], stdin=tty, stdout=tty, stderr=tty, cwd=directory, env=env)
    os.close(tty)

    def complete(line):
        # The arithmetic distinguishes the output of echo from the typed keys.
        os.write(keyboard, f"{line}{TAB}{START_OF_LINE}echo line$((1+1)) \n".encode())
        screen = ""
        while not (found := re.search(r"line2 (.*)\r\n", screen)):
            assert select.select([keyboard], [], [], TIMEOUT_S)[0], screen
            screen += os.read(keyboard, 4096).decode(errors="replace")
        return found[1].rstrip("/")

    try:
        yield complete
    finally:
        process.kill()
        process.wait()
        os.close(keyboard)


@pytest.mark.parametrize("shell", [bash, pytest.param(zsh, marks=pytest.mark.extended)])
def test_completion(server, tmp_path, shell):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "blue", "TTL", 0, "TAG", "canary", "TAG", "stable", "REGION", "eu")
    (tmp_path / "sample.json").touch()
    (tmp_path / "folder").mkdir()
    # With the completion's own timeout, a slow machine would lose the names from the server.
    client = f"rollcall -s {s.registry_host}:{s.registry_port} --timeout {TIMEOUT_S:.0f}s"
    with terminal(shell, tmp_path) as complete:
        for line in LINES:
            typed, added = line.rstrip("]").split("[")
            assert complete(f"{client} {typed}") == f"{client} {typed}{added}".strip()
