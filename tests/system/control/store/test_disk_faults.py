"""Failing, full, slow and read-only disks, and invalid database files. During a fault the server rejects writes but
keeps serving. Writes resume when the disk recovers."""

import contextlib
import errno
import os
import random
import re
import sqlite3
import threading

import pytest

import fault_disk
from fault_disk import SHORT
from http_target import HttpTarget
from listing import instance, state
from resp_client import Error, RespClient
from rollcall_server import LEASE_S, ServerError
from store_kills import Kills, choose_seed, faulty_server, verify, new_server, slow_down, inject
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.extended

NAME = "all.web.service.local"


@pytest.fixture(autouse=True)
def needs_a_faulty_disk():
    missing = fault_disk.skip_reason()
    if missing:
        pytest.skip(missing)


@contextlib.contextmanager
def running(server):
    """Starts the server, then checks its shutdown and removes its files."""
    try:
        yield server.start()
        server.stop()
    finally:
        if server.is_running():
            server.kill()
        server.clean()


@pytest.fixture
def faulty():
    """(server, disk) with one instance "a" that has been acknowledged."""
    server, disk = faulty_server(seed=1)
    with running(server):
        server.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "10m")
        yield server, disk


def call(server, *words):
    """Returns the reply. An error is returned as a resp_client.Error."""
    with RespClient((server.registry_host, server.registry_port)) as client:
        return client.call(*words)


def is_refused(reply):
    return isinstance(reply, Error) and reply.startswith("UNAVAILABLE")


def retry(server, *words):
    """Retries a command until it succeeds."""
    return wait_until(lambda: not isinstance(reply := call(server, *words), Error) and [reply],
                      what=f"{words} is accepted")[0]


# ── transient faults ──

@pytest.mark.parametrize("op, error",
                         [("write", errno.EIO), ("write", errno.ENOSPC), ("write", errno.EROFS), ("write", SHORT),
                          ("sync", errno.EIO), ("sync", errno.ENOSPC)],
                         ids=lambda v: v if isinstance(v, str) else errno.errorcode.get(v, "short"))
def test_disk_fault_rejects_only_writes(faulty, op, error):
    s, disk = faulty
    before = call(s, "LIST", "web")[0]
    revision = s.redis().info("registry")["revision"]
    disk.fail(op, error)
    for words in (("REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", "10m"),
                  ("REGISTER", "web", "10.0.0.9", 99, "ID", "a", "TTL", "10m"),
                  ("DRAIN", "web", "a"), ("DEREGISTER", "web", "a"), ("DEREGISTER", "web", "a", "HOLD", "1m")):
        reply = call(s, *words)
        assert is_refused(reply), (words, reply)
        assert s.query_records(NAME, "A") == ["10.0.0.1"]
        assert call(s, "RENEW", "web", "a") == 600
        assert call(s, "REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "10m")[:2] == ["a", 600]  # a renewal
    assert disk.faults(op) > 0
    after = call(s, "LIST", "web")
    assert len(after) == 1
    assert [f for f, g in zip(after[0], before) if f != g and not isinstance(f, int)] == []
    assert s.redis().info("registry")["revision"] == revision
    disk.heal()
    retry(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", "10m")
    assert retry(s, "REGISTER", "web", "10.0.0.9", 99, "ID", "a", "TTL", "10m")[2] > revision
    assert call(s, "DRAIN", "web", "b") > 0
    s.kill()
    s.expected_status = 0
    s.start()
    assert s.query_records(NAME, "A") == ["10.0.0.9"]
    assert [instance(s, "web", i)["state"] for i in "ab"] == ["passing", "draining"]


WRITES = [("REGISTER", "web", "10.0.0.2", 80), ("DRAIN", "web", "a"), ("DEREGISTER", "web", "a"),
          ("HOST", "10.0.0.1", "DRAIN")]


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC], ids=errno.errorcode.get)
def test_outcome_of_a_failed_sync_is_unknown(faulty, error):
    s, disk = faulty
    disk.fail("sync", error)
    for words in WRITES:
        assert "the outcome is unknown" in call(s, *words)


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC], ids=errno.errorcode.get)
def test_failed_write_changes_nothing_even_after_a_crash(faulty, error):
    s, disk = faulty
    disk.fail("write", error)
    for words in WRITES:
        assert "nothing has changed" in call(s, *words)
    s.kill()
    disk.heal()
    assert s.restart().query_records(NAME, "A") == ["10.0.0.1"]


def test_client_reports_an_unknown_outcome_and_not_a_later_failure(faulty):
    s, disk = faulty
    disk.fail("sync", errno.EIO)
    other, other_disk = faulty_server(seed=1)
    with running(other):
        other_disk.fail("write", errno.EIO)
        servers = f"{s.registry_host}:{s.registry_port},{other.registry_host}:{other.registry_port}"
        done = s.cli("-s", servers, "drain", "--host", "10.0.0.1", "--force", check=False)
        assert other_disk.faults("write") > 0 and "the outcome is unknown" in done.stderr


def test_refused_registration_leaves_no_service(faulty):
    s, disk = faulty
    disk.fail("sync", errno.EIO)
    assert is_refused(call(s, "REGISTER", "other", "10.0.0.2", 80))
    assert [x[1] for x in call(s, "LIST")] == ["web"]
    assert s.query("other.service.local", "A").rcode() == 3


def test_pipelined_writes_are_rejected_in_order(faulty):
    s, disk = faulty
    disk.fail("write", errno.ENOSPC)
    with RespClient((s.registry_host, s.registry_port)) as c:
        for n in range(200):
            c.send("REGISTER", "many", f"10.1.0.{n}", 80, "ID", f"i{n}")
            c.send("RENEW", "web", "a")
        replies = [c.read() for _ in range(400)]
    assert all(map(is_refused, replies[::2])) and replies[1::2] == [600] * 200
    disk.heal()
    retry(s, "REGISTER", "many", "10.1.0.1", 80, "ID", "i1")
    assert len(call(s, "LIST", "many")) == 1


def test_leases_expire_during_a_disk_fault(faulty):
    """An expired instance leaves DNS immediately, and is deleted once the disk recovers."""
    s, disk = faulty
    call(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", "3s")
    assert sorted(s.query_records(NAME, "A")) == ["10.0.0.1", "10.0.0.2"]
    disk.fail("sync", errno.EIO)
    wait_until(lambda: s.query_records(NAME, "A") == ["10.0.0.1"])
    assert state(s, "web", "b") == "lost"
    disk.heal()
    wait_until(lambda: instance(s, "web", "b") is None)


def test_slow_disk_delays_only_writes(faulty):
    s, disk = faulty
    disk.slow("sync", 3)
    replies = []
    writer = threading.Thread(target=lambda: replies.append(call(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b")))
    writer.start()
    answered = 0
    while writer.is_alive():
        assert "10.0.0.1" in s.query_records(NAME, "A") and call(s, "RENEW", "web", "a") == 600
        answered += 1
    writer.join()
    assert replies[0][0] == "b" and answered > 5, (replies, answered)
    disk.heal()


def test_lasting_overload_raises_one_alert_until_it_ends(faulty):
    s, disk = faulty
    disk.slow("sync", 1.5)
    weights = iter(range(1, 1000))

    def is_reported():
        call(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b", "HOLDER", "h", "WEIGHT", next(weights))
        return "event=overloaded" in s.log()
    wait_until(is_reported, 30 + TIMEOUT_S)
    assert re.search("load.*faster disk", s.cli("alerts", check=False).stdout)
    disk.heal()
    wait_until(lambda: "faster disk" not in s.cli("alerts", check=False).stdout, 20 + TIMEOUT_S)
    assert s.log().count("event=overloaded") == 1


def test_hung_disk_does_not_keep_dead_instances_in_dns(faulty):
    """Registrations block, but lease expiry and failed checks take effect within seconds."""
    s, disk = faulty
    with HttpTarget() as target:
        s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "ends", "TTL", "4s")
        s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "fails", "TTL", "10m", "CHECK",
               f"http://127.0.0.1:{target.port}/ interval=100ms timeout=20s fall=1")
        wait_until(lambda: len(s.query_records(NAME, "A")) == 3)
        disk.slow("sync", 60)
        target.status = 500
        replies = []
        writer = threading.Thread(target=lambda: replies.append(call(s, "REGISTER", "web", "10.0.0.4", 80, "ID",
                                                                     "new")))
        writer.start()
        wait_until(lambda: s.query_records(NAME, "A") == ["10.0.0.1"], what="the dead instances leave DNS")
        assert not replies and (state(s, "web", "ends"), state(s, "web", "fails")) == ("lost", "critical")
        assert "disk I/O is stalled" in s.call("INFO", "store")["store_failing"]
        disk.heal()
        writer.join(TIMEOUT_S)
        assert replies[0][0] == "new"
        wait_until(lambda: instance(s, "web", "ends") is None)
        wait_until(lambda: s.call("INFO", "store")["store_failing"] == "")
        s.kill()
        s.expected_status = 0
        s.start()
        assert [instance_id(x) for x in call(s, "LIST", "web")] == ["a", "fails", "new"]


def test_disk_fault_at_startup(faulty):
    """The server exits with an error message and leaves the database intact."""
    s, disk = faulty
    s.stop()
    for op, error in (("open", errno.EIO), ("open", errno.EACCES), ("write", errno.EIO)):
        disk.fail(op, error)
        with pytest.raises(ServerError) as refusal:
            s.start()
        assert disk.path in str(refusal.value) and "status 1" in str(refusal.value), refusal.value
        disk.heal()
    s.start()
    assert s.query_records(NAME, "A") == ["10.0.0.1"]


@pytest.mark.seconds(300)
@pytest.mark.extended
def test_kills_while_the_disk_fails():
    number = choose_seed()
    server, disk = faulty_server(number)
    seen = verify(Kills(random.Random(number), disk=disk, server=server, inject=inject), number, 6)
    assert seen["refused"] > 0 and disk.all_faults() > 0


@pytest.mark.seconds(300)
@pytest.mark.extended
def test_power_failures():
    """Part of the unsynced data is lost, which must not include any acknowledged write."""
    number = choose_seed()
    server, disk = faulty_server(number, keeps_synced=True)
    seen = verify(Kills(random.Random(number), disk=disk, server=server, inject=slow_down), number, 6)
    assert seen["sectors lost"] > 0


class WorstCase:
    """A worst-case random generator, with which all unsynced data is lost."""

    @staticmethod
    def random():
        return 1.0

    @staticmethod
    def choice(sizes):
        return sizes[0]  # the file keeps its new size but not the data


def test_a_silence_applies_on_a_full_disk_and_says_that_it_is_not_saved():
    server, disk = faulty_server(seed=1)
    with running(server) as s:
        disk.fail("write", errno.ENOSPC)
        assert "not saved" in s.cli("silence", "web*", "2h").stderr
        assert s.cli("silence").stdout.splitlines()[1].endswith("(not saved)")


@pytest.mark.seconds(60)
def test_failed_sync_does_not_lose_later_writes():
    """A failed sync permanently loses the preceding unsynced writes, such as the liveness timestamp. Later commits must
    not depend on them."""
    server, disk = faulty_server(seed=1, keeps_synced=True)
    with running(server) as s:
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "10m")
        written = disk.calls("write")
        wait_until(lambda: disk.calls("write") > written, what="the liveness timestamp is written")
        disk.fail("sync", errno.EIO)
        assert is_refused(call(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", "10m"))
        disk.heal()
        retry(s, "REGISTER", "web", "10.0.0.3", 80, "ID", "c", "TTL", "10m")
        s.kill()
        s.expected_status = 0
        disk.cut_power(WorstCase)
        s.start()
        assert [instance_id(x) for x in call(s, "LIST", "web")] == ["a", "c"]


# ── real file systems and invalid files ──

def start_fails(server, *words):
    """Checks that the server exits with status 1 and a message that contains all the words."""
    try:
        with pytest.raises(ServerError) as refusal:
            server.start()
    finally:
        if server.is_running():
            server.kill()
    text = str(refusal.value)
    assert "status 1" in text, text
    for word in words:
        assert word.lower() in text.lower(), f"no {word!r} in {text}"


def fill(path):
    """Writes to a file until the disk is full."""
    with open(path, "wb", buffering=0) as filler, contextlib.suppress(OSError):
        while filler.write(bytes(4096)) > 0:
            pass


def test_full_disk(small_disk):
    with running(new_server(options={"store.path": f"{small_disk}/registry.db"})) as s:
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
        fill(small_disk / "filler")
        accepted, reply = [], None
        while not is_refused(reply) and len(accepted) < 5000:
            reply = call(s, "REGISTER", "many", "10.1.0.1", 80, "ID", f"i{len(accepted)}", "META", "k", "v" * 200)
            if not isinstance(reply, Error):
                accepted.append(reply[0])
        assert is_refused(reply), reply
        assert s.query_records(NAME, "A") == ["10.0.0.1"] and call(s, "RENEW", "web", "a") == LEASE_S
        os.unlink(small_disk / "filler")
        accepted.append(retry(s, "REGISTER", "many", "10.1.0.1", 80, "ID", "after")[0])
        s.kill()
        s.expected_status = 0
        s.start()
        assert [instance_id(x) for x in call(s, "LIST", "many")] == accepted
        assert s.query_records(NAME, "A") == ["10.0.0.1"]


def test_start_without_free_inodes(small_disk):
    with running(new_server(options={"store.path": f"{small_disk}/registry.db"})) as s:
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
        s.stop()
        fillers = [small_disk / f"filler{n}" for n in range(os.statvfs(small_disk).f_ffree)]
        for path in fillers:
            path.touch()
        s.start()
        assert s.query_records(NAME, "A") == ["10.0.0.1"]
        wait_until(lambda: "no free inodes" in s.cli("alerts").stdout)
        for path in fillers:
            path.unlink()
        retry(s, "REGISTER", "web", "10.0.0.2", 80, "ID", "b")


def instance_id(item):
    return dict(zip(item[::2], item[1::2]))["id"]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_start_on_a_full_disk(small_disk, end):
    """The database exists, but there is no space for its lock, WAL and shared memory files."""
    path = f"{small_disk}/registry.db"
    with running(new_server(options={"store.path": path})) as s:
        s.call("REGISTER", "web", "10.0.0.1", 80)
        s.call("REGISTER", "web", "10.0.0.9", 80, "ID", "held")
        s.call("DEREGISTER", "web", "held", "HOLD", "1ms")
        getattr(s, end)()
        os.unlink(f"{path}.lock")
        fill(small_disk / "filler")
        s.restart()
        assert s.query_records(NAME, "A") == ["10.0.0.1"] and call(s, "RENEW", "web", "10-0-0-1-80") == LEASE_S
        large = [word for k in range(8) for word in ("META", f"k{k}", "v" * 500)]  # A WAL that was left has some room.
        assert any(is_refused(call(s, "REGISTER", "many", "10.0.0.2", port, *large)) for port in range(1, 100))
        s.wait_log(f"{path}: no space left on the disk")
        os.unlink(small_disk / "filler")
        retry(s, "REGISTER", "web", "10.0.0.3", 80)
        s.kill()
        s.restart()
        assert sorted(s.query_records(NAME, "A")) == ["10.0.0.1", "10.0.0.3"]


def test_missing_directory_fails_startup():
    s = new_server(options={"store.path": "{directory}/missing/too/registry.db"})
    try:
        start_fails(s, s.path("missing/too/registry.db"))
    finally:
        s.clean()


def corrupt(path):
    with open(path, "r+b") as f:
        f.seek(16)
        f.write(os.urandom(os.path.getsize(path) - 16))


def not_a_database(path):
    with open(path, "wb") as f:
        f.write(b"[server]\nworkers = 1\n" * 500)


def other_schema(path):
    os.unlink(path)
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        db.execute("CREATE TABLE addresses (name TEXT)")
        db.execute("INSERT INTO addresses VALUES ('not ours')")


def newer_version(path):
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        version = db.execute("PRAGMA user_version").fetchone()[0]
        assert version > 0
        db.execute(f"PRAGMA user_version = {version + 1}")


def older_version(path):
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        db.execute("PRAGMA user_version = 5")


@pytest.mark.parametrize("damage", [corrupt, not_a_database, other_schema, newer_version, older_version])
def test_invalid_database_fails_startup(damage):
    """The error names the file, and the file is not modified."""
    s = new_server()
    path = s.path("registry.db")
    try:
        with running_without_cleanup(s):
            s.call("REGISTER", "web", "10.0.0.1", 80)
        damage(path)
        with open(path, "rb") as f:
            before = f.read()
        start_fails(s, path)
        with open(path, "rb") as f:
            assert f.read() == before
    finally:
        s.clean()


@contextlib.contextmanager
def running_without_cleanup(server):
    yield server.start()
    server.stop()


def test_second_server_on_the_same_file():
    first = new_server()
    second = new_server(options={"store.path": first.path("registry.db")})
    with running(first):
        first.call("REGISTER", "web", "10.0.0.1", 80)
        try:
            start_fails(second, first.path("registry.db"))
        finally:
            second.clean()
        assert first.query_records(NAME, "A") == ["10.0.0.1"]
        first.call("REGISTER", "web", "10.0.0.2", 80)
        assert len(call(first, "LIST", "web")) == 2
