"""The files in conf.d as further layers of the configuration."""

import os
import signal
import subprocess

import pytest

import confinement
from waiting import TIMEOUT_S

ROLLCALLD = os.path.abspath(os.environ["ROLLCALLD"])


def run(directory, files, *args):
    (directory / "conf.d").mkdir(exist_ok=True)
    for name, text in files.items():
        (directory / name).write_text(text)
    return subprocess.run([ROLLCALLD, "--dev", "-c", "main.conf", *args], cwd=directory, capture_output=True,
                          text=True, timeout=TIMEOUT_S, check=False)


def test_later_files_win_and_the_origin_is_shown(tmp_path, monkeypatch):
    monkeypatch.delenv(confinement.VARIABLE)  # It would be shown too, and this test starts no server.
    files = {"main.conf": "[dns]\nttl = 1s\nmax_answers = 3\nchaos = no\n[service web]\nttl = 7s\n",
             "conf.d/local.conf": "\n[dns]\nttl = 4s\nchaos = no\n",
             "conf.d/cluster.conf": "[dns]\nttl = 3s\n[service web]\nmax_answers = 2\n",
             "conf.d/90-early.conf": "[dns]\nttl = 2s\n",
             "conf.d/.hidden.conf": "invalid", "conf.d/local.conf.dpkg-old": "invalid", "conf.d/README": "invalid"}
    shown = run(tmp_path, files, "--show-config", "-o", "dns.max_answers=5").stdout
    dns, web = (set(section.splitlines()) for section in shown.split("[service web]\n"))
    assert dns == {"[dns]", "ttl = 4s  # conf.d/local.conf:3", "chaos = no  # conf.d/local.conf:4",
                   "max_answers = 5  # command line or environment"}
    assert web == {"ttl = 7s  # main.conf:6", "max_answers = 2  # conf.d/cluster.conf:4"}
    done = run(tmp_path, files, "-t")
    assert done.returncode == 0
    assert done.stderr.splitlines() == [
        "rollcalld: note: main.conf:2: [dns] ttl is overridden by conf.d/90-early.conf:2",
        "rollcalld: note: conf.d/90-early.conf:2: [dns] ttl is overridden by conf.d/cluster.conf:2",
        "rollcalld: note: conf.d/cluster.conf:2: [dns] ttl is overridden by conf.d/local.conf:3"]


@pytest.mark.parametrize("main, extra, message", [
    ("[dns]\nttl = 1s\n", "\n\n[dns]\nttl = x\n", 'conf.d/a.conf:4: [dns] ttl: invalid value "x"'),
    ("[dns]\nttl = x\n", "\n\n[dns]\nchaos = no\n", 'main.conf:2: [dns] ttl: invalid value "x"'),
    ("[dns]\nttl = 1s\n", "[dns]\nttl = 2s\nttl = 3s\n",
     'conf.d/a.conf:3: duplicate key "ttl" in [dns], first set on line 2'),
    ("[dns]\n", "ttl = 2s\n", 'conf.d/a.conf:1: key "ttl" must follow a section header'),
    ("", "[dns]\nttl\n", "conf.d/a.conf:2: syntax error"),
    ("", "\n[script s]\n", "conf.d/a.conf:2: "),
])
def test_errors_name_the_file_and_line(tmp_path, main, extra, message):
    done = run(tmp_path, {"main.conf": main, "conf.d/a.conf": extra}, "-t")
    assert done.returncode == 1
    assert done.stderr.startswith("rollcalld: " + message)


@pytest.mark.parametrize("target", ["conf.d", "absent"])
def test_unreadable_conf_d_is_an_error(tmp_path, target):
    os.symlink(target, tmp_path / "conf.d")
    (tmp_path / "main.conf").write_text("")
    done = subprocess.run([ROLLCALLD, "--dev", "-t", "-c", tmp_path / "main.conf"], capture_output=True, text=True,
                          timeout=TIMEOUT_S, check=False)
    assert done.returncode == 1
    assert f"cannot read {tmp_path}/conf.d: " in done.stderr


def test_fifo_is_an_error(tmp_path):
    (tmp_path / "conf.d").mkdir()
    os.mkfifo(tmp_path / "conf.d/a.conf")
    assert "conf.d/a.conf: it is a FIFO" in run(tmp_path, {"main.conf": ""}, "-t").stderr


def test_number_of_files_is_limited(tmp_path):
    assert run(tmp_path, {"main.conf": "", **{f"conf.d/{i}.conf": "" for i in range(256)}}, "-t").returncode == 0
    assert "conf.d has too many files: at most 256" in run(tmp_path, {"conf.d/x.conf": ""}, "-t").stderr


def test_reload_follows_the_directory(server):
    s = server(config="[dns]\nttl = 11s\n")
    s.call("REGISTER", "web", "192.0.2.1", 80)

    def ttl_after_reload(event, count):
        s.signal(signal.SIGHUP)
        s.wait_log(event, count)
        return s.query("web.service.local").answer[0].ttl

    os.mkdir(s.path("conf.d"))
    s.write("conf.d/a.conf", "[dns]\nttl = 12s\n")
    assert ttl_after_reload("event=reloaded", 1) == 12
    assert "ttl is overridden by" in s.wait_log("event=option_overridden")[0]
    s.write("conf.d/b.conf", "[dns]\nttl = x\n")
    assert ttl_after_reload("event=reload_failed", 1) == 12
    os.remove(s.path("conf.d/a.conf"))
    os.remove(s.path("conf.d/b.conf"))
    assert ttl_after_reload("event=reloaded", 2) == 11
