"""Damaged, emptied and read-only databases, as an operator sees them. tests/unit/store/test_damage.c tries the many
kinds of damage."""

import contextlib
import glob
import os
import pathlib
import sqlite3
import subprocess

import pytest
import redis

from listing import state
from rollcall_server import ServerError
from waiting import wait_until

NAME = "all.web.service.local"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/state/registry.db"}
NOTIFIER = "[notify ops]\ntype = exec\ncommand = /usr/bin/tee -a {directory}/received\ngroup_wait = 10ms\n"


def register(s, number, *words):
    s.call("REGISTER", "web", f"10.0.0.{number}", 80, "ID", f"i{number}", *words)


def addresses(s):
    return sorted(s.query_records(NAME, "A"))


def database(s):
    return pathlib.Path(s.path("state/registry.db"))


def change_bytes(path, old, new):
    """Returns the new contents."""
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, new))
    return path.read_bytes()


def wait_notified(s, text):
    received = pathlib.Path(s.path("received"))
    wait_until(lambda: received.exists() and text in received.read_text(), what=f"a notification with {text!r}")


def repair(s):
    return subprocess.run([*s.command, "--repair"], capture_output=True, text=True, check=False)


def test_damaged_instance_is_skipped_with_an_alert(server):
    s = server(config=NOTIFIER, options=SQLITE)
    register(s, 1)
    register(s, 2)
    s.stop()
    damaged = change_bytes(database(s), b"10.0.0.2", b"10.0.0.6")
    kept = pathlib.Path(f"{database(s)}.damaged")
    s.start()
    assert addresses(s) == ["10.0.0.1"]
    s.wait_log("event=store_row_damaged table=instance key=web/i2")
    wait_notified(s, "the store was damaged")
    register(s, 2)
    s.restart()
    assert addresses(s) == ["10.0.0.1", "10.0.0.2"]
    assert glob.glob(f"{kept}*") == [str(kept)] and kept.read_bytes() == damaged
    assert str(kept) in s.cli("status", "store").stdout

    s.stop()
    change_bytes(database(s), b"10.0.0.1", b"10.0.0.5")
    s.start()
    earlier, = glob.glob(f"{kept}.*")
    assert pathlib.Path(earlier).read_bytes() == damaged
    kept.unlink()
    wait_notified(s, '"restored"')
    assert s.call("INFO", "store")["store_damaged"] == ""


def test_damaged_drain_is_an_error_until_it_is_repaired(server):
    s = server(options=SQLITE)
    register(s, 1)
    register(s, 2)
    s.call("DRAIN", "web", "i2")
    assert "in use by another server" in repair(s).stderr
    s.stop()
    assert "is intact" in repair(s).stdout
    damaged = change_bytes(database(s), b"10.0.0.2", b"10.0.0.6")
    with pytest.raises(ServerError, match="1 of 1 draining instance rows are lost.*rollcalld --repair"):
        s.start()
    assert database(s).read_bytes() == damaged
    done = repair(s)
    assert done.returncode == 0 and "repaired" in done.stdout and "key=web/i2" in done.stderr
    s.start()
    assert addresses(s) == ["10.0.0.1"] and state(s, "web", "i1") == "passing"
    assert pathlib.Path(f"{database(s)}.damaged").read_bytes() == damaged


def delete_rows(path, tables):
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        for table in tables.split():
            db.execute(f"DELETE FROM {table}")


def test_emptied_database_logs_a_warning(server):
    s = server(options=SQLITE)
    s.restart()
    assert "store_emptied" not in s.log()
    for empty in (lambda path: os.truncate(path, 0), lambda path: os.truncate(path, 1000), os.unlink,
                  lambda path: delete_rows(path, "instance"),
                  lambda path: delete_rows(path, "registry server setting instance hold static_health kv total")):
        register(s, 1)
        s.call("DRAIN", "web", "i1")
        s.stop()
        empty(database(s))
        os.truncate(s.stderr_path, 0)
        s.start()
        assert "event=store_emptied" in s.log() and s.call("LIST") == []


def test_restored_copy_logs_a_warning(server):
    s = server(options=SQLITE)
    register(s, 1)
    s.stop()
    copy = database(s).read_bytes()
    s.start()
    register(s, 2)
    s.stop()
    database(s).write_bytes(copy)
    s.start()
    assert "event=store_outdated" in s.log() and addresses(s) == ["10.0.0.1"]


# ── read-only state directories ──

class Permissions:
    """The server runs without the capability that lets root ignore permissions."""
    through = ["setpriv", "--bounding-set=-dac_override"] if os.geteuid() == 0 else []

    @staticmethod
    def protect(directory):
        subprocess.run(["chmod", "-R", "a-w", directory], check=True)

    @staticmethod
    def release(directory):
        subprocess.run(["chmod", "-R", "u+w", directory], check=True)


class Mount:
    through = []

    @staticmethod
    def protect(directory):
        if subprocess.run(["mount", "--bind", "-o", "ro", directory, directory], check=False).returncode != 0:
            pytest.skip("mounting requires root")

    @staticmethod
    def release(directory):
        if os.path.ismount(directory) or not os.access(directory, os.W_OK):
            subprocess.run(["umount", "-l", directory], check=True)


@contextlib.contextmanager
def read_only(s, method):
    """Starts the stopped server with a read-only directory, and checks that the directory does not change."""
    directory = database(s).parent
    before = {path: path.read_bytes() for path in directory.iterdir()}
    method.protect(directory)
    try:
        s.restart()
        yield
        assert {path: path.read_bytes() for path in directory.iterdir()} == before
    finally:
        method.release(directory)


def assert_refuses(s, *words):
    with pytest.raises(redis.ResponseError, match="UNAVAILABLE the store is read-only"):
        s.call(*words)


def wait_writable(s):
    wait_until(lambda: s.call("INFO", "store")["store_failing"] == "", what="the store is writable")


@pytest.mark.parametrize("method", [Permissions, Mount])
def test_read_only_directory_after_a_crash(server, method):
    """The registrations are only in the WAL, and its index is missing."""
    s = server(config=NOTIFIER, options=SQLITE, through=method.through)
    register(s, 1, "TTL", "1h")
    register(s, 2, "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "web", "i2", "PASSING")
    register(s, 3, "TTL", "2s")
    s.kill()
    os.unlink(f"{database(s)}-shm")
    with read_only(s, method):
        assert "read-only" in s.cli("status", "store").stdout
        assert s.call("RENEW", "web", "i1") == 3600
        assert_refuses(s, "REGISTER", "web", "10.0.0.4", 80)
        assert_refuses(s, "DRAIN", "web", "i1")
        assert_refuses(s, "DEREGISTER", "web", "i1")
        s.call("REPORT", "web", "i2", "CRITICAL")
        wait_until(lambda: addresses(s) == ["10.0.0.1"], what="one instance expires and one fails")
        wait_notified(s, "the store is read-only")
    wait_writable(s)
    register(s, 4)
    wait_until(lambda: len(s.call("LIST", "web")) == 3, what="the expiry is written")
    s.kill()
    s.restart()
    assert addresses(s) == ["10.0.0.1", "10.0.0.4"]


def test_read_only_directory_without_a_database(server):
    s = server(options=SQLITE, through=Permissions.through)
    s.stop()
    for path in database(s).parent.iterdir():
        path.unlink()
    with read_only(s, Permissions):
        assert_refuses(s, "REGISTER", "web", "10.0.0.1", 80)
        registry_id = s.call("INFO", "store")["registry_id"]
    wait_writable(s)
    register(s, 1)
    s.restart()
    assert addresses(s) == ["10.0.0.1"] and s.call("INFO", "store")["registry_id"] == registry_id
    assert "store_emptied" not in s.log()


def test_damaged_instance_in_a_read_only_directory(server):
    """The repair waits until the directory is writable."""
    s = server(options=SQLITE, through=Permissions.through)
    register(s, 1)
    register(s, 2)
    s.stop()
    damaged = change_bytes(database(s), b"10.0.0.2", b"10.0.0.6")
    with read_only(s, Permissions):
        assert addresses(s) == ["10.0.0.1"] and "web/i2" in s.call("INFO", "store")["store_damaged"]
    wait_writable(s)
    register(s, 3)
    assert pathlib.Path(f"{database(s)}.damaged").read_bytes() == damaged


def test_database_that_changed_while_read_only_is_not_written(server):
    s = server(options=SQLITE, through=Permissions.through)
    register(s, 1)
    s.stop()
    other = database(s).read_bytes()
    s.start()
    register(s, 2)
    s.stop()
    lock = pathlib.Path(f"{database(s)}.lock")
    lock.chmod(0o400)
    s.start()
    database(s).write_bytes(other)
    lock.chmod(0o600)
    wait_until(lambda: "restart the server" in s.call("INFO", "store")["store_failing"])
    assert_refuses(s, "REGISTER", "web", "10.0.0.3", 80)
    assert addresses(s) == ["10.0.0.1", "10.0.0.2"]
