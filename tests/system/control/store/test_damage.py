"""Damaged, emptied and read-only databases, as an operator sees them. The unit test test_damage.c tries the many
kinds of damage."""

import contextlib
import glob
import os
import pathlib
import sqlite3
import subprocess

import pytest
import redis

import store_file
from listing import state
from ports import free_port
from rollcall_server import ServerError
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.extended

NAME = "all.web.service.local"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/state/registry.db"}
NOTIFIER = "[notify ops]\ntype = exec\ncommand = /usr/bin/tee -a {directory}/received\ngroup_wait = 10ms\n"


def register(s, number, *words):
    s.call("REGISTER", "web", f"10.0.0.{number}", 80, "ID", f"i{number}", *words)


def stored_states(s):
    with contextlib.closing(sqlite3.connect(f"file:{database(s)}?mode=ro", uri=True)) as db:
        return {id: state.split()[0] for id, state in db.execute("SELECT id, state FROM instance")}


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


def test_damaged_history_does_not_stop_the_server(server):
    s = server(options=SQLITE)
    register(s, 1)
    s.stop()
    change_bytes(database(s), b"event=registered", b"event=registeret")
    s.start()
    assert addresses(s) == ["10.0.0.1"] and "registeret" not in s.cli("events").stdout
    s.wait_log("event=store_row_damaged table=kv key=history/")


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
    for empty in (os.unlink, lambda path: delete_rows(path, "instance"),
                  lambda path: delete_rows(path, "registry server setting instance hold static_health kv total")):
        register(s, 1)
        s.call("DRAIN", "web", "i1")
        s.stop()
        empty(database(s))
        os.truncate(s.stderr_path, 0)
        s.start()
        assert "event=store_emptied" in s.log() and s.call("LIST") == []


def stopped_with_an_instance(server):
    s = server(options=SQLITE)
    register(s, 1)
    s.stop()
    return s


def test_remnant_of_a_database_is_refused_and_kept(server):
    s = stopped_with_an_instance(server)
    whole = database(s).read_bytes()
    for size in (1, 15, 99, 100, 1000, 4096):
        database(s).write_bytes(whole[:size])
        os.truncate(s.stderr_path, 0)
        with pytest.raises(ServerError, match="is damaged.*restore a backup"):
            s.start()
        assert database(s).read_bytes() == whole[:size] and "store_emptied" not in s.log()
    assert repair(s).returncode == 0
    s.start()
    assert pathlib.Path(f"{database(s)}.damaged").read_bytes() == whole[:4096]


@pytest.mark.parametrize("lock_file", ["intact", "empty", "missing"])
def test_empty_file_is_refused_until_it_is_repaired(server, lock_file):
    s = stopped_with_an_instance(server)
    os.truncate(database(s), 0)
    if lock_file == "empty":
        os.truncate(f"{database(s)}.lock", 0)
    elif lock_file == "missing":
        os.unlink(f"{database(s)}.lock")
    for _ in range(2):  # systemd starts it again.
        with pytest.raises(ServerError, match="is damaged.*rollcalld --repair"):
            s.start()
    assert "repaired" in repair(s).stdout
    s.start()
    register(s, 2)
    assert addresses(s) == ["10.0.0.2"]


def test_repair_keeps_the_wal_of_an_empty_file(server):
    s = server(options=SQLITE)
    register(s, 1)
    s.kill()
    wal = pathlib.Path(f"{database(s)}-wal").read_bytes()
    os.truncate(database(s), 0)
    assert "repaired" in repair(s).stdout
    assert pathlib.Path(f"{database(s)}-wal.damaged").read_bytes() == wal
    s.restart()


def start_until_a_file_has(s, n_bytes):
    env = {**os.environ, "GCOV_PREFIX": s.path("coverage")}  # The limit would damage the shared coverage data.
    done = subprocess.run(["prlimit", f"--fsize={n_bytes}", "--core=0", *s.command], capture_output=True,
                          env=env, timeout=TIMEOUT_S, check=False)
    assert done.returncode != 0 and os.path.exists(f"{database(s)}.lock")
    assert database(s).exists() or n_bytes == 0


def test_unfinished_start_after_a_removal_is_a_first_start(server):
    s = stopped_with_an_instance(server)
    database(s).unlink()
    start_until_a_file_has(s, 100)
    s.start()


@pytest.mark.parametrize("limit", [0, 100, 4096, 20000])
def test_unfinished_first_start_leaves_no_trace(server, limit):
    s = stopped_with_an_instance(server)
    for path in database(s).parent.iterdir():
        path.unlink()
    start_until_a_file_has(s, limit)
    s.start()
    register(s, 1)
    assert "event=store_" not in s.log()


def test_repair_leaves_other_databases_alone(server):
    s = stopped_with_an_instance(server)
    whole = database(s).read_bytes()
    for sql, message in (("PRAGMA user_version = 6", "has schema version 6"),
                         ("PRAGMA application_id = 0", "of another program")):
        database(s).write_bytes(whole)
        with contextlib.closing(sqlite3.connect(database(s))) as db:
            for table, in db.execute("SELECT name FROM sqlite_schema WHERE type = 'table'").fetchall():
                db.execute(f"ALTER TABLE {table} DROP COLUMN checksum")
            db.execute(sql)
        other = database(s).read_bytes()
        assert message in repair(s).stderr and database(s).read_bytes() == other
    database(s).write_bytes(whole)
    s.start()


NEWER = {
    "version": "PRAGMA user_version = 8",
    "table": "CREATE TABLE rack (name TEXT); INSERT INTO rack VALUES ('r1')",
    "column": "ALTER TABLE instance ADD COLUMN rack TEXT DEFAULT 'r1'",
    "attribute": "UPDATE instance SET attributes = 'rack r1' WHERE id = 'i1'",
    "state": "UPDATE instance SET state = 'parked' WHERE id = 'i1'",
    "kind": "UPDATE setting SET key = 'rack/r1'",
    "override": "UPDATE setting SET value = CAST(value || 'rack r1' || char(10) AS BLOB)",
}


def stopped_with_drains(server):
    s = server(options=SQLITE)
    for number in 1, 2, 3:
        register(s, number)
    s.call("DRAIN", "web", "i3")
    s.call("HOST", "10.0.0.9", "DRAIN")
    s.stop()
    return s


def store_files(s):
    """Omits what holds no data: the lock, the WAL's index and an empty WAL."""
    paths = database(s).parent.glob("registry.db*")
    return {p.name: p.read_bytes() for p in paths if p.suffix not in (".lock", ".db-shm") and p.stat().st_size > 0}


@pytest.mark.parametrize("change", NEWER)
def test_store_of_a_newer_release_is_never_repaired(server, change):
    s = stopped_with_drains(server)
    if NEWER[change].startswith("UPDATE"):
        with store_file.edit(database(s)) as db:
            db.execute(NEWER[change])
    else:  # The rows keep their checksums.
        with contextlib.closing(sqlite3.connect(database(s))) as db:
            db.executescript(NEWER[change])

    for damaged in None, b"10.0.0.2", b"10.0.0.3":  # nothing, then an instance, then also a drain
        if damaged:
            change_bytes(database(s), damaged, b"10.0.0.6")
        before = store_files(s)
        done = repair(s)
        assert done.returncode == 1 and "from a newer release" in done.stderr and store_files(s) == before

        os.truncate(s.stderr_path, 0)
        if change == "table" and damaged != b"10.0.0.3":  # The server does not need that table.
            s.start()
            assert "10.0.0.1" in addresses(s)
            s.stop()
        else:
            with pytest.raises(ServerError, match="from a newer release"):
                s.start()
        assert store_files(s) == before or (change == "table" and not damaged)


def test_wal_of_a_newer_release_is_not_merged(server):
    s = stopped_with_drains(server)
    with contextlib.closing(sqlite3.connect(database(s))) as db:
        db.executescript(f"{NEWER['table']}; {NEWER['version']}")
        crashed = store_files(s)
    for name, contents in crashed.items():
        database(s).with_name(name).write_bytes(contents)
    assert "from a newer release" in repair(s).stderr
    assert store_files(s) == crashed and "registry.db-wal" in crashed


@pytest.mark.parametrize("old, new", [(b"tag blue", b"teg blue"), (b"tableholdhold", b"tablehondhold"),
                                      (b"until_ms INTEGER", b"until,ms INTEGER")], ids=["attribute", "table", "column"])
def test_damage_that_resembles_a_newer_release_is_repaired(server, old, new):
    s = server(options=SQLITE)
    register(s, 1)
    register(s, 2, "TAG", "blue")
    s.stop()
    change_bytes(database(s), old, new)
    assert "repaired" in repair(s).stdout
    s.start()
    assert "10.0.0.1" in addresses(s)


def test_damaged_version_can_be_reset(server):
    """Follows rollcalld(8)."""
    s = stopped_with_drains(server)
    whole = change_bytes(database(s), b"10.0.0.3", b"10.0.0.6")
    database(s).write_bytes(whole[:61] + b"\x40" + whole[62:])
    assert "see --repair in rollcalld(8)" in repair(s).stderr
    subprocess.run(r"printf '\0\0\0\7' | dd of=registry.db bs=1 seek=60 conv=notrunc", shell=True, check=True,
                   cwd=database(s).parent)
    assert "repaired" in repair(s).stdout
    s.start()
    assert addresses(s) == ["10.0.0.1", "10.0.0.2"]


def test_damaged_header_can_be_restored(server):
    """Follows the backup guide."""
    s = stopped_with_an_instance(server)
    change_bytes(database(s), b"SQLite format", b"SQLitd format")
    with pytest.raises(ServerError, match="its header is damaged"):
        s.start()
    assert "may have intact rows" in repair(s).stderr
    other = server(options=SQLITE)
    subprocess.run(["dd", f"if={database(other)}", f"of={database(s)}", "bs=24", "count=1", "conv=notrunc"], check=True)
    s.start()
    assert addresses(s) == ["10.0.0.1"]


def test_copy_of_a_running_server_needs_a_repair(server):
    """A write commits after the WAL has been copied, and before the lock file is."""
    s = server(options=SQLITE)
    register(s, 1)
    copies = {path: path.read_bytes() for path in (database(s), pathlib.Path(f"{database(s)}-wal"))}
    register(s, 2)
    s.stop()
    for path, contents in copies.items():
        path.write_bytes(contents)
    with pytest.raises(ServerError, match="its WAL lacks acknowledged writes"):
        s.start()
    assert repair(s).returncode == 0
    s.start()
    assert addresses(s) == ["10.0.0.1"]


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
    with pytest.raises(redis.ResponseError, match="BLOCKED the store is read-only"):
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
    wanted = {"i1": "passing", "i2": "critical", "i4": "passing"}
    wait_until(lambda: stored_states(s) == wanted, what="the expiry and the failure are written")
    s.kill()
    s.restart()
    assert addresses(s) == ["10.0.0.1", "10.0.0.4"]


@pytest.mark.parametrize("end", ["restart", "replace"])
def test_failed_writes_are_saved_before_the_store_closes(server, end):
    """The process ends before their next retry."""
    s = server(options=SQLITE, through=Permissions.through, dns=f"127.0.0.1:{free_port()}")
    register(s, 1)
    register(s, 2, "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "web", "i2", "PASSING")
    register(s, 3, "TTL", "2s")
    s.stop()
    with read_only(s, Permissions):
        s.call("REPORT", "web", "i2", "CRITICAL")
        wait_until(lambda: addresses(s) == ["10.0.0.1"], what="one instance expires and one fails")
    getattr(s, end)()
    assert addresses(s) == ["10.0.0.1"] and len(s.call("LIST", "web")) == 2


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
