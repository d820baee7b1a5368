"""The settings that contrib/clients/README.md recommends for PHP, Squid and dnsmasq, each tried with and without.
tests/system/interop unpacks the first two into PEERS/applications/debian."""

import re
import sys
from pathlib import Path

import pytest

from guide import Terminal
from source_tree import source_path
from tools import Tool
from waiting import lasts, wait_until

pytestmark = pytest.mark.interop

OLD, NEW = "127.0.0.2", "127.0.0.3"
PHP = """<?php
$curl = curl_init("http://web.service.local/");
curl_setopt($curl, CURLOPT_HTTPHEADER, ["Connection: close"]);
%s;
while (usleep(100000) === null)
    curl_exec($curl);
"""
SQUID = """http_port 127.0.0.1:3128
http_access allow all
cache deny all
server_persistent_connections off
pid_filename none
access_log none
cache_log /dev/stderr
pinger_enable off
cache_effective_user rollcall
"""


def recommendation(program):
    table = Path(source_path("contrib/clients/README.md")).read_text(encoding="utf-8")
    return re.search(rf"^\| {program}[^|]*\|[^|]*\|[^`]*`([^`]*)`", table, re.MULTILINE)[1]


@pytest.fixture
def terminal(tmp_path):
    terminal = Terminal(tmp_path)
    terminal.install()
    terminal.run("""mount -t overlay none -o lowerdir=/usr:$ROLLCALL_TEST_PEERS/applications/debian/usr /usr &&
        mount -t tmpfs none /var/log && echo nameserver 127.0.0.1 >/etc/resolv.conf""")
    terminal.run("unset http_proxy")  # no_proxy would bypass Squid too.
    terminal.start_server()
    for address in OLD, NEW:
        terminal.start(f"{sys.executable} {source_path('tests/system/clients/greeter.py')} {address}")
        terminal.wait(f"curl -sS {address}")
    terminal.run(f"rollcall register web {OLD} 80 --id one --ttl 0")
    yield terminal
    terminal.close()


def assert_follows(terminal, command, is_set):
    """The command prints the address that the program uses."""
    terminal.wait(command, f"... {OLD} ...")
    terminal.run(f"rollcall register web {NEW} 80 --id one --ttl 0")
    if is_set:
        wait_until(lambda: terminal.prints(command, f"... {NEW} ..."), deadline=20)
    else:
        assert lasts(lambda: terminal.prints(command, f"... {OLD} ..."), 10)


@pytest.mark.parametrize("is_set", [False, True])
def test_php_with_a_reused_handle(terminal, is_set):
    terminal.write("client.php", PHP % (recommendation("PHP") if is_set else ""))
    terminal.start("/usr/bin/php[0-9]* -d extension=curl client.php >responses")
    assert_follows(terminal, "tail -n 1 responses", is_set)


@pytest.mark.parametrize("is_set", [False, True])
def test_squid(terminal, is_set):
    terminal.write("/etc/squid.conf", SQUID + (recommendation("Squid") if is_set else ""))
    terminal.start("squid -N -f /etc/squid.conf")
    assert_follows(terminal, "curl -sS -x 127.0.0.1:3128 web.service.local", is_set)


@pytest.mark.parametrize("is_set", [False, True])
def test_dnsmasq_after_a_pause(terminal, is_set):
    dnsmasq, lookup = Tool("dnsmasq"), "dig +short @127.0.0.9 web.service.local"
    option = "" if is_set else f"--{recommendation('dnsmasq')}"
    terminal.start(f"""LD_LIBRARY_PATH={dnsmasq.env.get("LD_LIBRARY_PATH", "")} {dnsmasq.program} -k --conf-file= \\
        --pid-file=$PWD/pid --listen-address=127.0.0.9 --bind-interfaces --no-resolv --server=127.0.0.1 {option}""")
    terminal.wait(lookup, OLD)
    terminal.run(f"rollcall register web {NEW} 80 --id one --ttl 0 && sleep 3")  # A query would refresh the cache.
    terminal.run(lookup, NEW if is_set else OLD)
