"""TCP checks of real servers. The checks with `match` are those of the guides."""

import shlex
import socket
import subprocess
import threading

import pytest
import redis

import hosts
from guide import steps
from listing import check, instance
from postgres import UNPRIVILEGED, link_programs
from tools import Tool
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.third_party

ADDRESS = f"{hosts.NETWORK}1"  # MariaDB never blocks 127.0.0.1.
MISMATCH = ("critical", "the response does not match")
MATCH = ("passing", "response received")


def register(s, document, service, id, port):
    """Registers an instance with the checks that the guide gives the service."""
    [command] = [text for text, _ in steps(document) if text.startswith(f"sudo rollcall register {service} ")]
    words = shlex.split(command.replace("\\\n", ""))
    s.cli("register", service, ADDRESS, str(port), "--id", id, *words[words.index("--check"):])
    wait_until(lambda: all(c.get("output") for c in instance(s, service, id)["checks"]), what="all checks have run")


def wait_for_text(path, text):
    wait_until(lambda: text in path.read_text(), what=f"{path} has {text!r}")


def test_mariadb_does_not_notice_a_tcp_check(lone_host, server, tmp_path):
    with (tmp_path / "hosts").open("a") as names:
        names.write(f"{ADDRESS} prober\n")  # MariaDB counts errors only after a definite reverse lookup.
    (tmp_path / "data").mkdir()
    log = tmp_path / "mariadb.log"
    with log.open("wb") as output:
        lone_host.start("mariadbd", "--no-defaults", "--user=root", f"--datadir={tmp_path}/data",
                        "--socket=/run/mariadb", "--skip-grant-tables", "--skip-innodb",
                        "--default-storage-engine=MyISAM",
                        f"--lc-messages-dir={Tool('mariadbd').program.replace('sbin/mariadbd', 'share/mysql')}",
                        "--max-connect-errors=2",  # The default of 100 takes minutes.
                        stdout=output, stderr=output)
    wait_for_text(log, "port: 3306")
    startup_log = log.read_text()
    s = server()
    s.call("REGISTER", "db", ADDRESS, 3306, "ID", "a", "CHECK", "tcp://")
    wait_until(lambda: s.call("INFO", "health")["probes_started"] >= 4)
    assert check(s, "db", "a") == ("passing", "connected")
    with socket.create_connection((ADDRESS, 3306), TIMEOUT_S) as client:
        greeting = client.recv(4096)
        assert b"is blocked" not in greeting and b"MariaDB" in greeting
        assert log.read_text() == startup_log


def test_redis_is_served_after_loading_and_the_tag_follows_its_role(lone_host, server, tmp_path):
    program = tmp_path / "redis-server"
    program.symlink_to(Tool("redis-check-rdb").program)  # Debian's package redis-server has only this link.
    log = tmp_path / "redis.log"

    def start(*options):
        with log.open("wb") as output:
            return lone_host.start("env", program, "--dir", tmp_path, "--protected-mode", "no", *options, stdout=output)

    first = start()
    wait_for_text(log, "Ready to accept")
    client = redis.Redis(ADDRESS)
    client.mset({f"key{n}": n for n in range(100000)})
    client.shutdown(save=True)
    first.wait()
    start("--key-load-delay", 1000, "--loading-process-events-interval-bytes", 1024)
    wait_for_text(log, "Loading RDB")

    s = server()
    register(s, "docs/health.md", "cache", "ready", 6379)
    register(s, "docs/health.md", "sessions", "role", 6379)
    assert check(s, "cache", "ready") == check(s, "sessions", "role") == MISMATCH
    client.config_set("key-load-delay", 0)
    wait_for_text(log, "Ready to accept")
    startup_log = log.read_text()
    wait_until(lambda: check(s, "cache", "ready") == MATCH)
    wait_until(lambda: s.query_records("primary.sessions.service.local") == [ADDRESS])
    assert log.read_text() == startup_log
    client.execute_command("REPLICAOF", ADDRESS, 1)
    wait_until(lambda: not s.query_records("primary.sessions.service.local"))
    assert check(s, "sessions", "role") == MATCH


def test_postgresql_is_not_served_while_it_recovers(lone_host, server, tmp_path):
    programs, data, log = tmp_path / "bin", tmp_path / "data", tmp_path / "postgres.log"
    link_programs(programs)
    (tmp_path / "password").write_text("secret")
    output = lone_host.output("unshare", *UNPRIVILEGED, programs / "initdb", "--no-sync", "--locale=C",
                              "-U", "postgres", "-A", "scram-sha-256", f"--pwfile={tmp_path}/password", data)
    assert "Success" in output, output
    with (data / "pg_hba.conf").open("a") as rules:
        rules.write("host all all all scram-sha-256\n")
    (data / "recovery.signal").touch()
    finished = tmp_path / "finished"  # The recovery waits for this file, and then finds no further WAL.
    with log.open("wb") as output:
        lone_host.start("unshare", *UNPRIVILEGED, programs / "postgres", "-D", data, "-h", ADDRESS, "-k", "", "-F",
                        "--hot_standby=off", "--dynamic_shared_memory_type=mmap",
                        f"--restore_command=until [ -e {finished} ]; do sleep 0.05; done; exit 1",
                        stdout=output, stderr=subprocess.STDOUT)
    wait_for_text(log, "listening on")
    s = server()
    register(s, "docs/health.md", "pg", "early", 5432)
    assert [check(s, "pg", "early", k) for k in (0, 1)] == [("passing", "connected"), MISMATCH]
    finished.touch()
    wait_for_text(log, "ready to accept connections")
    register(s, "docs/health.md", "pg", "late", 5432)
    assert check(s, "pg", "late", 1) == MATCH
    assert s.query_records("pg.service.local") == [ADDRESS]


def test_smtp_server_is_served_once_it_greets(lone_host, server):
    controller = pytest.importorskip("aiosmtpd.controller", reason="apt-get install python3-aiosmtpd")
    s = server()
    smtp = controller.Controller(object(), hostname=ADDRESS, port=587, server_hostname="mail.test")
    smtp.start()
    try:
        register(s, "docs/health.md", "mail", "up", 587)
    finally:
        smtp.stop()
    assert check(s, "mail", "up", 1) == MATCH

    def turn_away():
        with listener.accept()[0] as connection:
            connection.sendall(b"421 mail.test too busy\r\n")

    with socket.create_server((ADDRESS, 25)) as listener:
        threading.Thread(target=turn_away, daemon=True).start()
        register(s, "docs/health.md", "mail", "busy", 25)
    assert check(s, "mail", "busy", 1) == MISMATCH
