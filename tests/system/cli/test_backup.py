"""`rollcall backup` and `rollcall restore`: lost instances are restored, deregistered ones are not."""

import contextlib
import json
import os
import pathlib
import re
import select
import socket
import threading

import pytest

from waiting import TIMEOUT_S

REFUSED, USAGE, UNREACHABLE, TOO_FEW = 1, 2, 3, 4
OTHER_USER = 4711
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def fill(s):
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0, "TAG", "blue", "REGION", "eu", "ADDR", "us", "203.0.113.7")
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", "1h", "ID", "Two")
    s.call("REGISTER", "User_Service", "10.0.0.3", 80, "TTL", 0)
    s.call("REGISTER", "user-service", "10.0.0.4", 80, "TTL", 0)
    s.call("DRAIN", "web", "10-0-0-1-80")


def backup(s, name="backup.json"):
    s.cli("backup", s.path(name))
    return s.path(name)


def restore(s, *args, **kw):
    return s.cli("restore", *args, **kw).stdout


def test_restore_into_a_new_registry(server):
    s, other = server(), server()
    fill(s)
    path, before = backup(s), s.cli("export").stdout
    assert "would register 4 instances" in restore(other, "--dry-run", path) and other.call("LIST") == []
    output = restore(other, path)
    assert ", taken from a different or reinitialized registry\n0 instances are already registered\n" \
        "registered 4 instances\n1 of these instances" in output
    assert other.cli("export").stdout == before  # includes the draining state
    assert '"region": "eu", "region_addresses": {"us": "203.0.113.7"}' in before
    assert "4 instances are already registered\nregistered 0 instances\n" in restore(other, path)


def test_restore_an_instance_that_is_at_all_its_limits(server):
    s, other = server(), server()
    words = [word for i in range(256) for word in ("TAG", f"t{i}")]
    words += [word for i in range(128) for word in ("META", f"k{i}", "v")]
    words += [word for i in range(64) for word in ("PORT", f"p{i}", 1 + i, "CHECK", f"ttl {1 + i}m")]
    words += [word for i in range(16) for word in ("ADDR", f"r{i}", f"203.0.113.{i}")]
    assert s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0, "ID", "a", *words)[0] == "a"
    assert "registered 1 instance\n" in restore(other, backup(s))
    assert other.cli("export").stdout == s.cli("export").stdout


def test_restore_skips_deregistered_instances(server):
    s = server()
    fill(s)
    path = backup(s)
    s.call("DEREGISTER", "web", "two")
    s.call("DEREGISTER", "user-service", "10-0-0-4-80")
    s.call("REGISTER", "user_service", "10.0.0.9", 80, "ID", "10-0-0-3-80", "TTL", 0)
    output = restore(s, path)
    assert ", taken from this registry\n2 instances are already registered\nskipped 2 instances deregistered" in output
    assert output.endswith("to restore):\n  User_Service 10-0-0-4-80\n  web Two\n")
    assert s.query_records("user-service.service.local", "A") == ["10.0.0.9"]
    assert "registered 2 instances" in restore(s, "--deregistered", path)
    # An instance that is newer than the backup is not overwritten.
    assert sorted(s.query_records("all.user-service.service.local", "A")) == ["10.0.0.4", "10.0.0.9"]


def test_restore_skips_the_instances_of_the_old_servers_files(server):
    def start(address):
        definition = {"service": {"name": "web", "id": f"on-{address}", "port": 80}}
        return server(files={"services.d/web.json": json.dumps(definition)},
                      options={"registry.services_dir": "{directory}/services.d",
                               "registry.services_address": f"10.0.0.{address}"})

    old, new = start(1), start(2)
    old.call("REGISTER", "db", "10.0.0.7", 5432, "TTL", 0, "SOURCE", "file db.json")
    path = backup(old)
    assert restore(new, path).endswith(
        "registered 1 instance\nskipped 1 instance that only the old server's service files or etcd imports defined "
        "(use --deregistered to restore):\n  web on-1\n")
    assert new.query_records(new.name("all", "web")) == ["10.0.0.2"]
    assert new.query_records(new.name("db")) == ["10.0.0.7"]
    skipped, totals = map(json.loads, restore(new, "--json", path).splitlines())
    assert skipped == {"event": "static", "service": "web", "id": "on-1"} and totals["static"] == 1

    restore(new, "--deregistered", path)
    third = server()
    restore(third, backup(new))
    assert third.query_records(third.name("all", "web")) == ["10.0.0.1"], "the copy is an ordinary instance"


def test_json(server):
    s = server()
    fill(s)
    path = backup(s)
    s.call("DEREGISTER", "web", "two")
    first, last = map(json.loads, restore(s, "--json", path).splitlines())
    assert first == {"event": "deregistered", "service": "web", "id": "Two"}
    assert {**last, "file": 0, "time": 0} == {"event": "restored", "file": 0, "time": 0, "registry": "same",
                                              "present": 3,
                                              "registered": 0, "leased": 0, "deregistered": 1, "refused": 0,
                                              "static": 0,
                                              "overrides_present": 0, "overrides_restored": 0, "overrides_reset": 0}
    written = json.loads(s.cli("backup", "--json", s.path("other.json")).stdout)
    assert written == {"event": "written", "file": s.path("other.json"), "services": 2, "instances": 3}


@pytest.mark.parametrize("is_new", [False, True])
def test_restore_detects_a_lost_database(server, is_new):
    """The registry ID survives a restart, but changes if the database is deleted."""
    s = server(options={"store.type": "sqlite", "store.path": "{directory}/registry.db"})
    fill(s)
    path = backup(s)
    s.call("DEREGISTER", "web", "two")
    s.stop()
    for part in ("", "-wal", "-shm"):
        if is_new:
            pathlib.Path(s.path("registry.db" + part)).unlink(missing_ok=True)
    s.start()
    assert ("registered 4 instances" if is_new else "skipped 1 instance deregistered") in restore(s, path)


def test_empty_registry_does_not_overwrite_a_backup(server):
    s = server()
    fill(s)
    path = backup(s)
    with open(path, encoding="utf-8") as f:
        before = f.read()
    empty = server()
    done = empty.cli("backup", path, check=False)
    assert done.returncode == TOO_FEW
    assert done.stderr == "rollcall: backup file left unchanged: no instances are registered\n"
    with open(path, encoding="utf-8") as f:
        assert f.read() == before


def test_restore_reports_invalid_files_and_rejected_instances(server):
    s, small = server(), server(options={"registry.max_services": 1})
    fill(s)
    done = s.cli("restore", "-", stdin=s.cli("export").stdout, check=False)
    assert done.returncode == REFUSED and "standard input was not created by `rollcall backup`" in done.stderr
    assert s.cli("restore", check=False).returncode == USAGE
    done = small.cli("restore", "-", stdin=s.cli("backup", "-").stdout, check=False)
    assert done.returncode == REFUSED and "registered 2 instances" in done.stdout and done.stderr.count("LIMIT") == 2
    text = '{"backup": {"version": 1, "registry": "x", "time": 3}, "services": []}'
    assert "standard input:1: backup.time: " in s.cli("restore", "-", stdin=text, check=False).stderr


@contextlib.contextmanager
def editing_proxy(port, old, new):
    """Relays one connection to the port, with `old` replaced by `new` in the requests. Yields its own address."""
    def relay():
        with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", port)) as upstream:
            while True:
                source = select.select([client, upstream], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    return
                if source is client:
                    upstream.sendall(data.replace(old, new))
                else:
                    client.sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        thread = threading.Thread(target=relay, daemon=True)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        thread.join(TIMEOUT_S)


@pytest.mark.parametrize("command", ["restore", "import"])
@pytest.mark.parametrize("step, n_registered, message", [
    (b"DRAIN\r\n$3\r\nweb", 4, "registered but not drained (run `rollcall drain web 10-0-0-1-80`): "),
    (b"REGISTER\r\n$3\r\nweb\r\n$8\r\n10.0.0.1", 3, "web 10-0-0-1-80: "),  # Its DRAIN fails too.
    (b"OVERRIDE\r\n$3\r\nweb", 4, "override of "),
    (b"HOST", 4, "override of "),
], ids=["drain", "register", "override", "host"])
def test_a_failed_step_is_reported_once_and_fails_the_command(server, command, step, n_registered, message):
    s, other = server(), server()
    fill(s)
    s.cli("set", "web", "two", "--weight", "5")
    s.call("HOST", "10.0.0.3", "DRAIN")
    with editing_proxy(other.registry_port, step, b"X" + step[1:]) as address:
        done = other.cli("-s", address, "--json", command, backup(s), check=False)
    assert done.returncode == REFUSED
    assert message in done.stderr and len(done.stderr.splitlines()) == 1
    summary = json.loads(done.stdout)
    assert summary["refused"] == 1
    assert summary["registered" if command == "restore" else "instances"] == n_registered


@pytest.mark.parametrize("command", ["restore", "import"])
def test_a_lost_connection_names_the_instances_that_may_be_undrained(server, command):
    s, other = server(), server()
    for name in "abcd":
        s.call("REGISTER", name, "10.0.0.1", 80, "TTL", 0, "ID", "one")
    for name in "abd":
        s.call("DRAIN", name, "one")
    drain = b"*6\r\n$5\r\nDRAIN\r\n$1\r\nb\r\n$3\r\none\r\n"  # Its author and its time follow.
    with editing_proxy(other.registry_port, drain, b"*1\r\n$4\r\nQUIT\r\n") as address:
        done = other.cli("-s", address, command, backup(s), check=False)
    assert done.returncode == UNREACHABLE
    assert re.findall(r"may be registered but not drained \(run `rollcall drain (.) one`\)", done.stderr) == ["b", "d"]


@pytest.mark.parametrize("command", ["restore", "import"])
def test_a_backup_of_another_version_is_refused(server, command):
    s, empty = server(), server()
    fill(s)
    text = s.cli("backup", "-").stdout
    for version, message in (('"version": 2, ', "unknown version 2"), ("", 'expected an object with "version": 1')):
        done = empty.cli(command, "-", stdin=text.replace('"version": 1, ', version), check=False)
        assert done.returncode == REFUSED and message in done.stderr and empty.call("LIST") == []


def test_service_named_like_a_keyword(server):
    s, other = server(), server()
    s.call("REGISTER", "consistent", "10.0.0.1", 80, "TTL", 0)
    assert "10.0.0.1" in s.cli("ls", "consistent").stdout
    assert "registered 1 instance" in restore(other, backup(s))


def test_the_backup_of_a_lost_store_survives_the_next_backup(server):
    lost, new = server(), server()
    fill(lost)
    path = pathlib.Path(backup(lost))
    good = path.read_text()
    new.call("REGISTER", "returned", "10.0.0.1", 80)
    assert "is from another store" in new.cli("backup", path).stderr
    assert not new.cli("backup", path).stderr
    [kept] = path.parent.glob("backup.json.*")
    assert (kept.read_text(), kept.stat().st_mode & 0o777) == (good, 0o600)
    assert "returned" in path.read_text()


@needs_root
def test_a_backup_does_not_go_to_the_user_who_created_its_file(server, tmp_path):
    s, path, second_name = server(), tmp_path / "backup.json", tmp_path / "second"
    fill(s)
    path.touch()
    os.chown(path, OTHER_USER, OTHER_USER)
    os.link(path, second_name)
    s.cli("backup", path)
    assert (path.stat().st_uid, path.stat().st_mode & 0o777) == (0, 0o600)
    assert second_name.read_text() == ""


@needs_root
@pytest.mark.parametrize("args", ["file", "own", "directory/victim", "--rotate directory", "--rotate directory/new"])
def test_a_backup_follows_only_the_links_of_its_user(server, tmp_path, monkeypatch, args):
    s, victim = server(), tmp_path / "etc/victim"
    fill(s)
    monkeypatch.chdir(tmp_path)
    victim.parent.mkdir()
    victim.write_text("precious")
    for link, target in ("file", victim), ("directory", "etc"):
        os.symlink(target, link)
        os.lchown(link, OTHER_USER, OTHER_USER)
    os.symlink("file", "own")

    def contents():
        return [path.read_text() for path in victim.parent.rglob("*") if path.is_file()]

    done = s.cli("backup", *args.split(), check=False)
    assert done.returncode != 0 and "another user's symbolic link" in done.stderr
    assert contents() == ["precious"] and os.listdir("etc") == ["victim"]

    s.cli("backup", *args.split(), env={"SUDO_UID": str(OTHER_USER)})
    assert any("10.0.0.1" in text for text in contents()) and os.path.islink("own")


def test_a_backup_names_what_it_cannot_replace(server, tmp_path, monkeypatch):
    s = server()
    fill(s)
    monkeypatch.chdir(tmp_path)
    os.mkfifo("pipe")
    for path in "pipe", "/dev/stdout":
        assert "use - for standard output" in s.cli("backup", path, check=False).stderr
    assert s.cli("backup", "--rotate", "-", check=False).returncode == USAGE and not os.path.exists("-")


def rotate(s, directory, status=0):
    """Returns the names of the files that the command has added, and its error output."""
    before = set(directory.glob("*"))
    done = s.cli("backup", "--rotate", directory, check=False)
    assert done.returncode == status, done.stderr
    return [path.name for path in set(directory.glob("*")) - before], done.stderr


def old_backups(directory, *registries):
    """Creates a file for each day, the oldest first."""
    names = [f"rollcall-202001{day:02}T000000Z-{registry * 16}.json" for day, registry in enumerate(registries, 1)]
    for name in names:
        (directory / name).write_text("old")
    return names


def test_rotation_keeps_seven_backups_and_the_newest_of_five_stores(server, tmp_path):
    s = server()
    fill(s)
    old = old_backups(tmp_path, *"aabbccdd", *"e" * 9)
    others = ["notes", "rollcall.json", old[0] + ".gz", "rollcall-2020T0Z-a.json"]
    for name in others:
        (tmp_path / name).write_text("the operator's")
    [new], _ = rotate(s, tmp_path)
    assert {path.name for path in tmp_path.iterdir()} == {new, *old[-6:], old[7], old[5], old[3], *others}
    assert "registered 4 instances" in restore(server(), tmp_path / new)


def test_rotation_deletes_what_a_killed_backup_has_left(server, tmp_path):
    s = server()
    fill(s)
    killed, running, other = (tmp_path / f".rollcall-20200101T000000Z-{'a' * 16}.json.{suffix}"
                              for suffix in ("Ab3dEf", "Gh1jKl", "swp"))
    for path in killed, running, other:
        path.write_text("part")
    for path in killed, other:
        os.utime(path, (0, 0))
    rotate(s, tmp_path)
    assert set(tmp_path.glob(".*")) == {running, other}


def test_rotation_overwrites_nothing_and_is_private(server, tmp_path):
    s, directory = server(), tmp_path / "new"
    fill(s)
    for _ in range(3):
        [new], _ = rotate(s, directory)
        assert (directory / new).stat().st_mode & 0o777 == 0o600
    assert directory.stat().st_mode & 0o777 == 0o700


def test_rotation_keeps_a_new_backup_that_looks_older_than_the_others(server, tmp_path):
    s = server()
    fill(s)
    for name in old_backups(tmp_path, *"abcdefab"):
        (tmp_path / name).rename(tmp_path / name.replace("2020", "2999"))
    assert rotate(s, tmp_path)[0]


def test_rotation_deletes_nothing_without_a_new_backup(server, tmp_path):
    s = server()
    old = old_backups(tmp_path, *"a" * 9)
    assert rotate(s, tmp_path, TOO_FEW)[0] == []
    fill(s)
    s.cli("-s", f"unix:{s.unix_path}", "token", "create", "ops", "admin", "--yes")
    added, error = rotate(s, tmp_path, TOO_FEW)
    assert added == [] and "needs an admin token" in error
    s.write("wrong.token", "0" * 32)
    pathlib.Path(s.path("wrong.token")).chmod(0o600)
    wrong = s.cli("--token-file", s.path("wrong.token"), "backup", "--rotate", tmp_path, check=False)
    assert wrong.returncode not in (0, TOO_FEW)
    s.stop()
    rotate(s, tmp_path, UNREACHABLE)
    assert sorted(path.name for path in tmp_path.iterdir()) == old


@pytest.mark.parametrize("used_kb", [890, 1000])
def test_rotation_leaves_room_for_the_store(server, small_disk, used_kb):
    s = server()
    for n in range(300):
        s.call("REGISTER", f"s{n}", "10.0.0.1", 80, "TTL", 0, "META", "note", "x" * 200)
    (small_disk / "store").write_bytes(b"x" * used_kb * 1024)
    assert "nearly full" in rotate(s, small_disk, REFUSED)[1]
    assert [path.name for path in small_disk.iterdir()] == ["store"]
    (small_disk / "store").unlink()
    assert rotate(s, small_disk)[0]
