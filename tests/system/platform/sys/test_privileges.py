"""Privilege dropping, port 53 without root, and the seccomp filter. All other system tests also exercise the filter,
because tests/lib/python/rollcall_server.py enables it in strict mode."""

import os
import random
import signal
import re
import subprocess
import tempfile

import pytest

from capabilities import need_namespaces
from tools import Tool
from waiting import TIMEOUT_S

NOBODY = 65534
PACKAGED = 61234  # the UID of the user rollcall in these tests
UNIT = os.path.join(os.path.dirname(os.environ["ROLLCALLD"]), "contrib/systemd/rollcalld.service")
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")


def port_53():
    """Returns port 53 on a random loopback address, to avoid conflicts with other tests."""
    return ".".join(["127", *(str(random.randint(1, 254)) for _ in range(3))]) + ":53"


def is_filtering(s):
    return "built without system call filtering (seccomp)" not in s.log()  # sanitizer builds have no filter


def assert_is_confined(s, user):
    with open(f"/proc/{s.pid}/status", encoding="ascii") as f:
        status = dict(line.rstrip("\n").split(":\t", 1) for line in f if ":\t" in line)
    assert set(status["Uid"].split()) == set(status["Gid"].split()) == {str(user)}
    assert [int(status[of], 16) for of in ("CapEff", "CapPrm", "CapInh", "CapAmb")] == [0, 0, 0, 0]
    assert status["NoNewPrivs"] == "1"
    assert status["Seccomp"] == ("2" if is_filtering(s) else "0")


def assert_serves(s):
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.query_records("web.service.local") == ["10.0.0.1"]


@needs_root
def test_root_switches_to_the_package_user(free_port_53, server, tmp_path):
    """Runs in a mount namespace in which that user exists."""
    for name, line in (("passwd", f"rollcall:x:{PACKAGED}:{PACKAGED}::/:/usr/sbin/nologin"),
                       ("group", f"rollcall:x:{PACKAGED}:")):
        with open(f"/etc/{name}", encoding="utf-8") as f:
            others = [other for other in f.read().splitlines() if not other.startswith("rollcall:")]
        (tmp_path / name).write_text("\n".join([*others, line, ""]), encoding="utf-8")
    mount = f"mount --bind {tmp_path}/passwd /etc/passwd && mount --bind {tmp_path}/group /etc/group"
    need_namespaces()
    with tempfile.TemporaryDirectory(prefix="rollcall-lib-") as above:
        os.chmod(above, 0o755)  # like /var/lib: world-readable, writable only by root
        s = server(dev=False, dns=port_53(), options={"server.user": "", "server.state_dir": f"{above}/state"},
                   through=["unshare", "--mount", "sh", "-c", f'{mount} && exec "$@"', "sh"])
        assert_is_confined(s, PACKAGED)
        assert_serves(s)
        assert os.stat(f"{above}/state/registry.db").st_uid == PACKAGED
        s.stop()


@needs_root
def test_bind_capability_is_dropped_after_startup(free_port_53, public_program, server):
    as_nobody = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
    capability = ["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"]
    s = server(dns=port_53(), through=["sh", "-c", f'chown {NOBODY} . && exec "$@"', "sh", *as_nobody, *capability])
    assert_is_confined(s, NOBODY)
    assert_serves(s)


@pytest.mark.no_sanitizer
def test_first_script_needs_a_restart(server):
    """If no scripts are configured at startup, the filter forbids executing programs."""
    s = server(config="")
    if not is_filtering(s):
        pytest.skip("this build has no seccomp filter")
    s.write("rollcalld.conf", "[script disk]\ncommand = /bin/true\n")
    s.signal(signal.SIGHUP)
    s.wait_log("requires a restart: the current sandbox does not allow running programs")
    assert_serves(s)


def test_disabled_sandbox_keeps_privileges(server):
    s = server(options={"server.sandbox": "no"})
    with open(f"/proc/{s.pid}/status", encoding="ascii") as f, open("/proc/self/status", encoding="ascii") as own:
        kept = ("CapPrm", "NoNewPrivs", "Seccomp:")
        assert [line for line in f if line.startswith(kept)] == [line for line in own if line.startswith(kept)]


def test_systemd_unit_is_hardened(tmp_path):
    """The systemd exposure score must be at most 2.0 out of 10. A unit without hardening scores 9.6. The score does not
    recognize a tmpfs as a private /tmp; test_units.py shows that it is one."""
    unit = tmp_path / "rollcalld.service"
    with open(UNIT, encoding="utf-8") as f:
        unit.write_text(re.sub("(?m)^TemporaryFileSystem=/tmp:.* /var/tmp:.*", "PrivateTmp=yes", f.read()))
    Tool("systemd-analyze").accepts("security", "--offline=true", "--threshold=20", unit)


@needs_root
@pytest.mark.parametrize("option, value", [
    ("dns.listen", "127.0.0.1:53"),
    ("registry.listen", "unix:/run/absent/rollcall.sock"),
    ("registry.listen", f"unix:/run/{'long' * 22}/rollcall.sock"),
    ("http.listen", "127.0.0.1:80"),
    ("server.state_dir", "/var/lib/absent"),
])
def test_ordinary_user_is_told_which_option_to_change(public_program, option, value):
    need_namespaces()

    def start(*args):
        options = {"dns.listen": "127.0.0.1:0", "registry.listen": "127.0.0.1:0", "http.listen": "",
                   "server.state_dir": "/var/lib/absent", "registry.services_dir": "", option: value}
        # The low ports are privileged in a new network namespace, although a container may open them to all users.
        command = ["unshare", "--net", "setpriv", f"--reuid={NOBODY}", "--inh-caps=-all", os.environ["ROLLCALLD"],
                   *args, *(f"-o{key}={text}" for key, text in options.items())]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        assert done.returncode == 1
        return re.search(r'event=start_failed reason="(.*?)"(?: fix="(.*)")?$', done.stderr, re.M).groups()

    reason, fix = start()
    assert "[{}] {}".format(*option.split(".")) in reason
    for advice in "[dns] listen", "[registry] listen", "[server] state_dir", "rollcalld --dev":
        assert advice in fix
    assert start("-c", os.devnull) == (reason, None)
