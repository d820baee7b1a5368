"""Service files: changes take effect promptly, and invalid files are logged without affecting the registry."""

import json
import mmap
import os
import shutil
import signal
import subprocess
import time

import pytest
import redis

from source_tree import source_path
from waiting import TIMEOUT_S, wait_until

DIRECTORY = "services.d"
A = "10.0.0.5:8080"


def text(**services):
    return json.dumps({"services": services})


@pytest.fixture
def site(server, tmp_path):
    """site({"web.json": text(web=[A])}) starts a server whose services directory contains these files."""
    def make(files=None, **options):
        directory = tmp_path / DIRECTORY
        directory.mkdir()
        for name, content in (files or {}).items():
            (directory / name).write_text(content)
        s = server(options={"registry.services_dir": str(directory), **options})
        s.services = directory
        return s
    return make


def addresses(s, service):
    return sorted(s.query_records(f"all.{service}.service.local", "A"))


def wait_for(s, service, expected):
    wait_until(lambda: addresses(s, service) == expected, what=f"{service} has {expected}")


def info(s):
    return s.call("INFO", "services")["service_files"], s.call("INFO", "services")["service_files_in_error"], \
        s.call("INFO", "services")["service_file_instances"]


def put(path, content):
    """Writes a temporary file and renames it, as editors do."""
    other = path.with_name("." + path.name + ".tmp")
    other.write_text(content)
    other.rename(path)


def listed(s, service):
    rows = s.call("LIST", service)
    return {row[1]: dict(zip(row[::2], row[1::2])) for row in rows}


def test_files_are_loaded_before_the_first_query(site):
    s = site({"web.json": text(web=[A, "[2001:db8::1]:80"]), "db.json": json.dumps(
        {"service": {"name": "db", "id": "d1", "address": "10.0.0.7", "port": 5432, "tags": ["main"],
                     "weights": {"passing": 3}}}), "notes.txt": "{", ".hidden.json": "{"})
    assert addresses(s, "web") == ["10.0.0.5"]
    assert addresses(s, "main.db") == ["10.0.0.7"]
    assert info(s) == (2, 0, 3)
    one = listed(s, "db")["d1"]
    assert (one["file"], one["remaining_ms"], one["weight"]) == ("db.json", None, 3)
    assert "file db.json" in s.cli("ls", "db").stdout
    assert json.loads(s.cli("--json", "ls", "web").stdout)[0]["file"] == "web.json"


@pytest.mark.parametrize("write", [put, lambda path, content: path.write_text(content)])
def test_file_changes_take_effect(site, write):
    s = site({"web.json": text(web=[A])})
    write(s.services / "web.json", text(web=["10.0.0.6:80", "10.0.0.7:80"]))
    wait_for(s, "web", ["10.0.0.6", "10.0.0.7"])
    write(s.services / "new.json", text(new=[A]))
    wait_for(s, "new", ["10.0.0.5"])
    (s.services / "web.json").unlink()
    wait_for(s, "web", [])
    assert addresses(s, "new") == ["10.0.0.5"]
    s.wait_log("file=web.json status=removed")


def test_changes_are_watched(site):
    """If the server fell back to polling, every change after the first would take five seconds."""
    s = site({"web.json": text(web=[A])})
    waited_s = []
    for i in range(8):
        begin = time.monotonic()
        put(s.services / "web.json", text(web=[f"10.0.0.{i + 6}:80"]))
        wait_for(s, "web", [f"10.0.0.{i + 6}"])
        waited_s.append(time.monotonic() - begin)
    assert min(waited_s[1:]) < 3, waited_s


def test_invalid_file_keeps_its_last_valid_contents(site):
    s = site({"web.json": text(web=[A]), "x.json": text(x=[A])})
    put(s.services / "web.json", '{"services": {\n"web": ["10.0.0.6:80",\n"10.0.0.7:port"]}}')
    s.wait_log('reason="web.json:3: services.web[1]: invalid port \\"port\\": expected a number from 0 to 65535" '
               'impact="the file\'s last valid contents remain in effect"')
    put(s.services / "x.json", text(x=["10.0.0.9:1"]))
    wait_for(s, "x", ["10.0.0.9"])
    assert addresses(s, "web") == ["10.0.0.5"]
    assert info(s) == (2, 1, 2)
    put(s.services / "web.json", text(web=["10.0.0.6:80"]))
    wait_for(s, "web", ["10.0.0.6"])
    assert info(s) == (2, 0, 2)


def test_invalid_file_at_startup_is_logged_and_ignored(site):
    s = site({"web.json": text(web=[A]), "bad.json": '{"services": [{"nmae": "x"}]}'})
    assert addresses(s, "web") == ["10.0.0.5"]
    s.wait_log('bad.json:1: services[0].nmae: unknown key in a service; did you mean \\"name\\"?" '
               'impact="the file is ignored"')


def break_with_a_typo(path):
    put(path, '{"services": {"web": ["10.0.0.9:80",]}}')


def make_unreadable(path):
    path.unlink()
    path.mkdir()  # fails even for root


def make_directory_unreadable(path):
    shutil.rmtree(path.parent)
    path.parent.write_text("")


@pytest.mark.parametrize("damage", [break_with_a_typo, make_unreadable, make_directory_unreadable])
def test_last_valid_contents_outlast_restarts(site, damage):
    s = site({"web.json": text(web=[A])}, **{"store.type": "sqlite"})
    put(s.services / "web.json", text(web=["10.0.0.6:80"]))
    wait_for(s, "web", ["10.0.0.6"])
    s.stop()
    damage(s.services / "web.json")
    assert addresses(s.start(), "web") == ["10.0.0.6"]
    s.wait_log("remain in effect")
    assert addresses(s.restart(), "web") == ["10.0.0.6"]
    assert subprocess.run([*s.command, "-t"], capture_output=True, timeout=TIMEOUT_S).returncode == 1


def test_deleted_definitions_do_not_return_with_an_invalid_file(site):
    names = ["emptied", "deleted", "unseen"]
    s = site({f"{name}.json": text(**{name: [A]}) for name in names}, **{"store.type": "sqlite"})
    put(s.services / "emptied.json", text())
    (s.services / "deleted.json").unlink()
    wait_for(s, "deleted", [])
    s.stop()
    (s.services / "unseen.json").unlink()
    break_with_a_typo(s.services / "deleted.json")
    s.start().stop()
    for name in names:
        break_with_a_typo(s.services / f"{name}.json")
    s.start()
    assert [addresses(s, name) for name in names] == [[], [], []]


def test_config_check_rejects_invalid_files(site):
    s = site({"web.json": text(web=[A])})
    command = [*s.command, "-t"]
    assert subprocess.run(command, capture_output=True, timeout=TIMEOUT_S).returncode == 0
    (s.services / "b.json").write_text('{"services": [\n{"port": 80}]}')
    (s.services / "z.json").write_text(text(web=[A]))
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1
    assert "b.json:2: services[0]: \"name\" is missing" in done.stderr
    assert subprocess.run([*command, "-o", "registry.services_dir="], capture_output=True,
                          timeout=TIMEOUT_S).returncode == 0
    assert "z.json:1: instance \"10-0-0-5-8080\" of service \"web\" is already defined in web.json:1" in done.stderr


def test_directory_is_removed_and_recreated(site):
    s = site({"web.json": text(web=[A])})
    shutil.rmtree(s.services)
    wait_for(s, "web", [])
    s.wait_log("event=services_dir")
    s.services.mkdir()
    put(s.services / "web.json", text(web=["10.0.0.6:80"]))
    wait_for(s, "web", ["10.0.0.6"])
    # Replace the directory by renaming another one.
    other = s.services.with_name("other")
    other.mkdir()
    (other / "web.json").write_text(text(web=["10.0.0.7:80"]))
    s.services.rename(s.services.with_name("old"))
    other.rename(s.services)
    wait_for(s, "web", ["10.0.0.7"])
    put(s.services / "web.json", text(web=["10.0.0.8:80"]))
    wait_for(s, "web", ["10.0.0.8"])


def test_kubernetes_volume_swap(site):
    s = site()
    for version, address in (("..1", "10.0.0.1:80"), ("..2", "10.0.0.2:80")):
        (s.services / version).mkdir()
        (s.services / version / "web.json").write_text(text(web=[address]))
    (s.services / "..data").symlink_to("..1")
    (s.services / "web.json").symlink_to("..data/web.json")
    wait_for(s, "web", ["10.0.0.1"])
    (s.services / "..tmp").symlink_to("..2")
    (s.services / "..tmp").rename(s.services / "..data")
    shutil.rmtree(s.services / "..1")
    wait_for(s, "web", ["10.0.0.2"])


def scan(s):
    """Returns after a scan that has begun since the call."""
    name = f"scan-{len(os.listdir(s.services))}"
    put(s.services / f"{name}.json", text(**{name: [A]}))
    wait_for(s, name, ["10.0.0.5"])


@pytest.mark.parametrize("link", [os.symlink, os.link])
def test_scan_finds_an_edit_through_a_link_that_keeps_size_and_time(site, tmp_path, link):
    target = tmp_path / "target"
    target.write_text(text(web=["10.0.0.1:80"]))
    before = target.stat()
    s = site()
    link(target, s.services / "web.json")
    scan(s)
    target.write_text(text(web=["10.0.0.2:80"]))
    os.utime(target, ns=(before.st_atime_ns, before.st_mtime_ns))
    scan(s)
    assert addresses(s, "web") == ["10.0.0.2"]


def test_edit_through_a_memory_mapping_takes_effect(site):
    """Only the first write to a page changes the times of the file."""
    s = site({"web.json": text(web=["10.0.0.1:80"])})
    with open(s.services / "web.json", "r+b") as f, mmap.mmap(f.fileno(), 0) as mapping:
        mapping[:] = text(web=["10.0.0.2:80"]).encode()
        scan(s)
        mapping[:] = text(web=["10.0.0.3:80"]).encode()
    wait_for(s, "web", ["10.0.0.3"])


def test_files_that_swap_their_names_are_read_again(site):
    s = site({"a.json": text(web=["10.0.0.1:80"]), "b.json": text(db=["10.0.0.2:80"])})
    scan(s)
    for old, new in ("a.json", ".other"), ("b.json", "a.json"), (".other", "b.json"):
        (s.services / old).rename(s.services / new)
    wait_until(lambda: [i["file"] for name in ("web", "db") for i in listed(s, name).values()] == ["b.json", "a.json"],
               what="the instances have their new files")


def test_unreadable_file_keeps_its_last_valid_contents(site):
    s = site({"web.json": text(web=[A])})
    (s.services / "web.json").unlink()
    (s.services / "web.json").mkdir()  # a directory fails even for root
    s.wait_log("web.json: not a regular file")
    assert addresses(s, "web") == ["10.0.0.5"]
    assert info(s) == (1, 1, 1)
    (s.services / "web.json").rmdir()
    wait_for(s, "web", [])


def test_first_file_by_name_wins_a_duplicate_id(site):
    s = site({"b.json": text(web=[{"id": "x", "address": "10.0.0.2", "port": 1}])})
    put(s.services / "a.json", text(web=[{"id": "x", "address": "10.0.0.1", "port": 1}]))
    wait_for(s, "web", ["10.0.0.1"])
    s.wait_log("is already defined in a.json:1, which takes precedence\" impact=\"the rest of the file is applied\"")
    assert info(s) == (2, 1, 1)
    (s.services / "a.json").unlink()
    wait_for(s, "web", ["10.0.0.2"])
    assert info(s) == (1, 0, 1)


def test_sighup_rereads_files_with_the_new_options(server, tmp_path):
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    (tmp_path / "one" / "web.json").write_text(json.dumps({"service": {"name": "web", "port": 80}}))
    (tmp_path / "two" / "web.json").write_text(text(web=["10.0.0.9:80"]))
    config = "[registry]\nservices_dir = {}\nservices_address = {}\n"
    s = server(config=config.format(tmp_path / "one", "10.0.0.1"))
    assert addresses(s, "web") == ["10.0.0.1"]
    s.write("rollcalld.conf", config.format(tmp_path / "one", "10.0.0.2"))
    s.signal(signal.SIGHUP)
    wait_for(s, "web", ["10.0.0.2"])
    s.write("rollcalld.conf", config.format(tmp_path / "two", "10.0.0.2"))
    s.signal(signal.SIGHUP)
    wait_for(s, "web", ["10.0.0.9"])
    put(tmp_path / "two" / "web.json", text(web=["10.0.0.8:80"]))
    wait_for(s, "web", ["10.0.0.8"])


def test_file_takes_precedence_over_registration(site):
    s = site()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "x", "TTL", "30")
    put(s.services / "web.json", text(web=[{"id": "x", "address": "10.0.0.2", "port": 80}]))
    wait_for(s, "web", ["10.0.0.2"])
    for words in (("REGISTER", "web", "10.0.0.1", 80, "ID", "x"), ("DEREGISTER", "web", "x")):
        with pytest.raises(redis.ResponseError, match="is defined by web.json: change it there"):
            s.call(*words)
    assert s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "x", "TTL", "30")[:2] == ["x", 0]
    assert s.call("RENEW", "web", "x") == 0
    s.call("DRAIN", "web", "x")
    assert addresses(s, "web") == []
    s.call("DRAIN", "web", "x", "OFF")
    assert addresses(s, "web") == ["10.0.0.2"]
    (s.services / "web.json").unlink()
    wait_for(s, "web", [])
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "x")
    assert addresses(s, "web") == ["10.0.0.1"]
    assert listed(s, "web")["x"]["file"] is None


def test_run_accepts_only_a_matching_static_instance(site):
    s = site({"web.json": text(web=[{"id": "x", "address": "127.0.0.1", "port": 80}])})
    run = ["run", "--service", "web", "--id", "x", "-a", "127.0.0.1", "--wait-port", "0"]
    done = s.cli(*run, "-p", 80, "--", "true")
    assert "registered web x, permanent" in done.stderr
    assert addresses(s, "web") == ["127.0.0.1"]
    done = s.cli(*run, "-p", 81, "--", "true", check=False)
    assert done.returncode == 1 and "is defined by web.json" in done.stderr


def test_static_name_wins(site, tmp_path):
    zone = tmp_path / "zone"
    zone.write_text("$TTL 60\nweb A 192.0.2.1\n")
    s = site({"web.json": text(web=[A], api=[A])}, **{"dns.zone_file": str(zone)})
    assert addresses(s, "api") == ["10.0.0.5"]
    assert s.query_records("web.service.local") == ["192.0.2.1"]
    s.wait_log('web.json:1: service \\"web\\" conflicts with a static name in the zone')
    assert info(s) == (1, 1, 1)


def test_static_instances_are_health_checked(site):
    s = site({"web.json": json.dumps({"service": {"name": "web", "id": "x", "address": "127.0.0.1", "port": 1,
                                                  "check": {"ttl": "10s",
                                                            "deregister_critical_service_after": "1s"}}})})
    assert addresses(s, "web") == []
    s.call("REPORT", "web", "x", "PASSING")
    assert addresses(s, "web") == ["127.0.0.1"]
    s.wait_log("automatic removal (deregister_critical_service_after) is ignored")


def test_sample_files_are_valid(server, tmp_path):
    source = source_path("contrib", DIRECTORY)
    directory = tmp_path / DIRECTORY
    shutil.copytree(source, directory)
    assert list(directory.glob("*.json"))
    for sample in directory.glob("*.json"):  # The health checks must not leave this host.
        sample.write_text(sample.read_text().replace("10.0.0.", "127.0.0."))
    s = server(options={"registry.services_dir": str(directory)})
    files, bad, instances = info(s)
    assert files == len(list(directory.glob("*.json"))) and bad == 0 and instances > 0


def test_empty_values_of_generated_files(site):
    empty = {"check": {}, "checks": [], "tags": None, "meta": None, "weights": {}, "token": ""}
    s = site({"web.json": json.dumps({"service": {"name": "web", "address": "10.0.0.5", **empty}})})
    wait_for(s, "web", ["10.0.0.5"])
