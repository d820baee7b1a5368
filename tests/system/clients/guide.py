"""Follows a guide in a shell on a private host. guides.txt lists the steps that are not run.

    guide = Guide("docs/operations.md", terminal)
    guide.run("rollcall drain")                   # performs all steps up to the one that starts with these words
    terminal.wait("rollcall ls web", "... maintenance ...")
    terminal.start(guide.take("rollcall watch"))  # performs the steps before that one, and returns its text
    guide.finish()                                # performs the remaining steps

- Every command must succeed. After `$ `, it must also print the lines that follow, in which `...` matches any text.
- A configuration sample must pass `rollcalld -t`, or is given to the server that the test uses.
- The guide's test handles any other block, such as a file, a sample of output or a command that does not end. Put a
  sample of output into a `text` block.
- systemctl only reloads rollcalld. vi, nginx and knotc are stand-ins too.
- Without sudo, the clients connect as an ordinary user, except in the steps of an upgrade, which are for root.

Commands inside sentences and tables are not run. tests/tree/guides checks that the programs still have what those
quote, but nothing checks the defaults and times in prose."""

import os
import re
import select
import shutil
import subprocess
import textwrap
from pathlib import Path

import hosts
from lone_host import LoneHost
from source_tree import source_path
from waiting import TIMEOUT_S, wait_until

# Read-only commands are retried, because records rotate and health checks are asynchronous.
RETRIED = ("dig ", "getent ", "curl -sS ", "rollcall ls ", "rollcall explain ")
# The shell is root, and its namespaces might not contain these.
STOPS_HOST = re.compile(r"(?<![\w-])(reboot|shutdown|poweroff|halt|kexec)(?![\w-])")
# Gives the shell its own /etc, /var/lib, /var/backups and /usr/local/bin, laid out as by the Debian packages.
INSTALL = """
mkdir etc && mount -t tmpfs -o mode=755 none etc && cp -RP /etc/. etc && mount --bind etc /etc &&
mount -t tmpfs none /var/lib && mount -t tmpfs none /var/backups && mount -t tmpfs none /usr/local/bin &&
echo rollcall:x:64002:64002::/:/bin/false >>/etc/passwd && echo rollcall:x:64002: >>/etc/group &&
rm -rf /etc/rollcall && install -d -m 2755 -g rollcall /etc/rollcall /etc/rollcall/{conf.d,services.d,samples/conf.d} &&
touch /etc/rollcall/{rollcalld.conf,client.conf,samples/rollcalld.conf} &&
install -d -o rollcall -g rollcall /var/lib/rollcall /run/rollcall
"""
# The guides must also work in a company's shell, here with a proxy that is down.
COMPANY_SHELL = "umask 077; export {http,https}_proxy=http://127.0.0.1:9"
# The shell is already root, the build's prefix is unknown, and redis-cli must print what it does on a terminal.
PRELUDE = """
set -o pipefail
export ROLLCALL_CONFIG=/etc/rollcall/client.conf
sudo() { AS_USER= "$@"; }
rollcalld() {
    [[ $1 = --dev || $1 = -c ]] || set -- -c /etc/rollcall/rollcalld.conf "$@"
    "$ROLLCALLD" "$@"
}
redis-cli() { command redis-cli --no-raw "$@"; }
"""
# With AS_USER, the server sees an ordinary user. The capability only gives that user the files of the test.
CLIENT = """#!/bin/sh
exec ${AS_USER:+setpriv --reuid=65534 --inh-caps=+dac_override --ambient-caps=+dac_override} %s "$@"
"""
SYSTEMCTL = """#!/bin/sh
[ "$*" != "reload rollcalld" ] || exec "$ROLLCALLD" --reload "$(cat /run/rollcalld.pid)"
"""


def normalize(output):
    """Removes what differs between runs: white space, times of day, and the age of a state."""
    output = re.sub(r"\d{4}-\d\d-\d\d[ T][\d:.]+", "TIME", output)
    output = re.sub(r"\bfor (\d+[hms])+", "for AGE", output)
    output = re.sub(r"\b(\d+[hms])+ ago", "AGE ago", output)
    return " ".join(output.split())


class Step(str):
    """A command of a guide, as opposed to one that a test adds."""


class Terminal:
    """A root shell. Its files are private, and close() ends all programs that it has started."""

    def __init__(self, directory):
        self.directory = directory
        self.home = directory  # the same directory, as the shell reaches it
        self.count = 0
        self.host = LoneHost(str(directory))
        # The C library must not reach rollcalld until a document changes this file.
        (directory / "resolv.conf").write_text("nameserver 127.0.0.99\n")
        self.shell = self.host.start(*hosts.PREFIX, "bash", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                     cwd=directory)

    def install(self):
        self.run(INSTALL)
        self.run(f'{PRELUDE}\nPATH={os.path.dirname(os.environ["ROLLCALL"])}:/usr/local/bin:$PATH')
        self.write("/usr/local/bin/systemctl", SYSTEMCTL)
        self.run(COMPANY_SHELL)

    def require_sudo(self):
        """Makes the clients in a guide's steps connect as an ordinary user, unless the step has sudo."""
        for program in os.environ["ROLLCALL"], *filter(None, map(shutil.which, ("redis-cli", "curl", "nc"))):
            self.write(f"/usr/local/bin/clients/{os.path.basename(program)}", CLIENT % program)
        self.write("/usr/local/bin/clients/sudo", '#!/bin/sh\nAS_USER= exec "$@"')  # for xargs
        self.run("PATH=/usr/local/bin/clients:$PATH")

    def use_default_client_settings(self):
        """ROLLCALL_CONFIG also hides the local tokens, so this links the build's own directory instead."""
        self.run(r"""etc=$(sed -n 's/^etc=//p' "${ROLLCALL%/*}/rollcall-cluster")
            [ $etc = /etc/rollcall ] || { mount -t tmpfs none ${etc%/*} && ln -s /etc/rollcall $etc; }""")
        self.run("unset ROLLCALL_CONFIG; export XDG_CONFIG_HOME=$PWD")

    def become_ordinary_user(self):
        """Continues in a new shell of the user nobody, to whom the directories above the test's own are closed."""
        self.run("chown nobody . && mkdir /var/lib/home && mount --bind . /var/lib/home && cd /var/lib/home")
        self.home = Path("/var/lib/home")
        print(f"setpriv --reuid nobody --regid nogroup --clear-groups env -i HOME={self.home} "
              "PATH=/usr/local/bin:/usr/bin bash", file=self.shell.stdin, flush=True)
        self.run(f"{COMPANY_SHELL}; id -un", "nobody")

    def prints(self, command, expected):
        """Returns whether the command succeeds with the expected output, in which "..." matches any text."""
        code = re.sub(r"(^|\s)# .*", "", command, flags=re.M)
        assert not STOPS_HOST.search(code), f"{command} would stop the host"
        self.count += 1
        script, log = self.directory / f"{self.count}.sh", self.directory / f"{self.count}.log"
        script.write_text(command, encoding="utf-8")
        print(f"$ {command}")
        print(f"export AS_USER={'yes' if isinstance(command, Step) else ''}; "
              f". {self.home / script.name} </dev/null >{self.home / log.name} 2>&1; echo $?", file=self.shell.stdin,
              flush=True)
        assert select.select([self.shell.stdout], [], [], TIMEOUT_S)[0], f"{command} does not end"
        status = int(self.shell.stdout.readline())
        output = log.read_text(encoding="utf-8")
        print(f"{output}status {status}")
        pattern = ".*".join(re.escape(part.strip()) for part in normalize(expected).split("..."))
        return status == 0 and re.fullmatch(pattern, normalize(output)) is not None

    def run(self, command, expected="..."):
        assert self.prints(command, expected), f"{command} must succeed and print {expected!r}"

    def wait(self, command, expected="..."):
        wait_until(lambda: self.prints(command, expected), what=f"{command} prints {expected!r}")

    def write(self, path, text):
        self.run(f"install -D -m 0755 /dev/stdin {path} <<'END'\n{text}\nEND\n")

    def start(self, command):
        """Runs a command in the background, with its output in the file `job`. stop() ends the latest one."""
        self.run(type(command)(f"set -m; {{ {command}\n}} >job 2>&1 & set +m"))

    def stop(self):
        self.run("kill -- -$!")
        self.wait("! kill -0 -- -$!")

    def start_server(self):
        """Starts the server as its systemd unit does."""
        self.run("rm -f rollcalld.log")  # The new job could truncate it after the wait has seen the old "ready".
        self.run('"$ROLLCALLD" -c /etc/rollcall/rollcalld.conf >rollcalld.log 2>&1 & echo $! >/run/rollcalld.pid')
        self.wait("cat rollcalld.log", "... event=ready ...")

    def stop_server(self):
        self.run("kill $(cat /run/rollcalld.pid) && wait $(cat /run/rollcalld.pid)")

    def close(self):
        self.prints("tail job rollcalld.log", "...")  # pytest shows this after a failure
        self.host.close()


class BootedTerminal(Terminal):
    """A root shell on a SystemdHost. Its programs end when that host is powered off."""

    def __init__(self, host):
        self.directory, self.home, self.count = host.path("/srv"), Path("/srv"), 0
        self.shell = subprocess.Popen([*host.enter(), "bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                      start_new_session=True)
        self.run(f"cd {self.home}")

    def close(self):
        self.shell.stdin.close()
        self.shell.wait()


def split_block(block):
    """Yields the steps of a code block as (text, expected output)."""
    if block.startswith("$ "):
        for example in re.split(r"^\$ ", block.replace("\\\n", ""), flags=re.M)[1:]:
            command, _, expected = example.partition("\n")
            yield command, expected
    elif re.match(r"[\[{$]|#!|# /", block):  # the contents of a file
        yield re.sub(r"\A# /.*\n", "", block), "..."
    else:
        # A command continues in a here-document, in indented lines, and at the end of a loop.
        for command in re.findall(r"^.*<<END\n(?:.*\n)*?END$|^.+(?:\n(?: |done).*)*", block, re.M):
            if not command.startswith("#"):
                yield command, "..."


def steps(document, only=(), without=()):
    """Yields the steps of a document. `only` and `without` select its sections by their second-level headings."""
    parts = re.split(r"^## ", Path(source_path(document)).read_text(encoding="utf-8"), flags=re.M)
    sections = {part.partition("\n")[0]: part for part in parts}
    assert {*only, *without} <= sections.keys(), f"{document} lacks one of the sections {only or without}"
    text = "".join(part for title, part in sections.items() if title in (only or sections) and title not in without)
    # A blank line ends an indented block, unless a section of a configuration file follows.
    blocks = r"^```(\w*)\n((?s:.*?))\n```$|(?<=\n\n)( {4}.*(?:\n {4}.*|\n\n {4}\[.*)*)"
    for language, fenced, indented in re.findall(blocks, text, re.M):
        if language in ("text", "python"):
            yield fenced, "..."
        else:
            yield from split_block(fenced or textwrap.dedent(indented))


def not_run(document):
    """Returns the first words of the steps that guides.txt exempts."""
    entries = Path(source_path("tests/system/clients/guides.txt")).read_text(encoding="utf-8")
    entry = re.search(rf"^{re.escape(document)}\n((?: .*\n)+)", entries, re.M)[1]
    return tuple(re.findall("`(.*?)`", entry.partition("Not run:")[2]))


class Guide:
    def __init__(self, document, terminal, only=(), without=()):
        self.terminal = terminal
        exempt = not_run(document)
        found = list(steps(document))
        for words in exempt:
            assert any(text.startswith(words) for text, _ in found), f"{document} no longer has {words}"
        self.pending = [(Step(text), expected) for text, expected in steps(document, only, without)
                        if not text.startswith(exempt)]

    def perform_next(self):
        text, expected = self.pending.pop(0)
        if text.startswith("["):
            # Samples may refer to earlier ones, so they add up. They do not affect the running server.
            self.terminal.write(f"/etc/rollcall/samples/conf.d/{self.terminal.count:04}.conf", text)
            self.terminal.run("rollcalld -c /etc/rollcall/samples/rollcalld.conf -t")
        elif re.search(r"&( \w+=\$!)?$", text):
            self.terminal.run(text, expected)
            self.terminal.wait("redis-cli -p 5380 PING", "PONG")
        elif text.startswith(RETRIED):
            self.terminal.wait(text, expected)
        else:
            self.terminal.run(text, expected)

    def go_to(self, words):
        assert any(text.startswith(words) for text, _ in self.pending), f"no further step starts with {words}"
        while not self.pending[0][0].startswith(words):
            self.perform_next()

    def run(self, words):
        self.go_to(words)
        self.perform_next()

    def take(self, words):
        self.go_to(words)
        return self.pending.pop(0)[0]

    def finish(self):
        while self.pending:
            self.perform_next()
