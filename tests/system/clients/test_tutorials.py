"""Runs the commands of the README and of the getting started guide, and compares their output with the documents.

In a `console` block, "$ " starts a command and the following lines are its output, where "..." matches any text. An
`sh` block may contain only the commands in NOT_RUN. Private network and mount namespaces provide the default ports and
a writable /etc/resolv.conf."""

import os
import re
from pathlib import Path

import pytest

import hosts
from lone_host import LoneHost
from source_tree import source_path
from waiting import wait_until

# These commands build, test or install rollcall.
NOT_RUN = {
    "contrib/try",
    "contrib/test",
    "contrib/package && sudo apt-get install ./rollcall-server_*.deb ./rollcall-client_*.deb",
    "autoreconf -i && mkdir -p build && cd build && ../configure && make",
    'export PATH="$PWD:$PATH"',
}
# Read-only commands are retried, because records rotate and health checks are asynchronous.
RETRIED = ("dig ", "getent ", "rollcall ls ")
# The test is already root, and redis-cli must format its output as it does on a terminal.
PRELUDE = 'set -o pipefail; sudo() { "$@"; }; redis-cli() { command redis-cli --no-raw "$@"; }'


def examples(document):
    """Yields each command of the document with its expected output."""
    text = Path(source_path(document)).read_text(encoding="utf-8")
    fenced = re.compile(r"^```(\w*)\n(.*?)^```$", re.M | re.S)
    assert "\n\n    " not in fenced.sub("", text), "indented code blocks are not tested; use a console block"
    for language, block in fenced.findall(text):
        assert language in ("console", "sh", "text")
        if language == "sh":
            assert {line.split("#")[0].strip() for line in block.splitlines()} <= NOT_RUN
        elif language == "console":
            assert block.startswith("$ ")
            for example in re.split(r"^\$ ", block.replace("\\\n", ""), flags=re.M)[1:]:
                yield example.split("\n", 1)


class Terminal:
    def __init__(self, host, directory):
        self.host = host
        programs = ":".join(os.path.dirname(os.environ[name]) for name in ("ROLLCALLD", "ROLLCALL"))
        self.prelude = f'{PRELUDE}; PATH="{programs}:$PATH"; cd "{directory}"'

    def start(self, command):
        # The PID namespace ensures that the children of the command exit with it.
        self.host.start(*hosts.PREFIX, "bash", "-c", f"{self.prelude}; {command}")
        wait_until(lambda: self.prints("redis-cli -p 5380 PING", "PONG"), what="the server is ready")

    def prints(self, command, expected):
        """Returns whether the command succeeds with the expected output, ignoring differences in white space."""
        output = self.host.output("bash", "-c", f'{self.prelude}; {command}; echo "status=$?"')
        print(f"$ {command}\n{output}")
        pattern = ".*".join(map(re.escape, " ".join([*expected.split(), "status=0"]).split("...")))
        return re.fullmatch(pattern, " ".join(output.split())) is not None

    def follow(self, document):
        steps = list(examples(document))
        assert steps
        for command, expected in steps:
            if command.endswith("&"):
                assert not expected
                self.start(command.removesuffix("&"))
            elif command.startswith(RETRIED):
                wait_until(lambda c=command, e=expected: self.prints(c, e), what=f"{command} prints {expected!r}")
            else:
                assert self.prints(command, expected)


@pytest.fixture
def terminal(tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    host = LoneHost(str(tmp_path))
    # The C library must not reach rollcalld until a document changes this file.
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.99\n")
    yield Terminal(host, tmp_path)
    host.close()


def test_readme(terminal):
    terminal.start("rollcalld --dev --dns 127.0.0.1:53")  # This replaces the server that the Debian package starts.
    terminal.follow("README.md")


def test_getting_started(terminal):
    terminal.follow("docs/getting-started.md")
