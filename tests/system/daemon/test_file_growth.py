"""A change of one service file costs nothing for the instances of the others, and an exported zone is compared with
the static records once for each RRset. The tests count instructions and bytes, so no result depends on time."""

import glob
import json
import os
import re

import pytest

from instruction_count import Counter
from resp_client import RespClient
from waiting import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.no_sanitizer]

FILES = 10


class FunctionCounter(Counter):
    """Counts only within some functions, but in all threads."""

    def __init__(self, directory, *functions):
        super().__init__(directory)
        self.prefix.remove("--separate-threads=yes")
        self.prefix += [f"--toggle-collect={name}" for name in functions]

    def take(self):
        [path] = glob.glob(self.out + ".*") or [self.out]
        with open(path, encoding="utf-8", errors="replace") as f:
            total = int(re.search(r"^(?:summary|totals): (\d+)", f.read(), re.M)[1])
        os.remove(path)
        return total


class Directory:
    """A services directory in which each file has one service."""

    def __init__(self, path):
        self.path, self.sizes = path, {}
        path.mkdir()

    def write(self, name, n):
        services = [{"name": name, "id": f"i{i}", "address": "127.0.0.1", "port": 0} for i in range(n)]
        (self.path.parent / "new").write_text(json.dumps({"services": services}))
        (self.path.parent / "new").rename(self.path / f"{name}.json")
        self.sizes[name] = n

    def remove(self, name):
        (self.path / f"{name}.json").unlink()
        del self.sizes[name]

    def wait(self, client):
        wanted = f"service_file_instances:{sum(self.sizes.values())}\r"
        wait_until(lambda: wanted in client.call("INFO", "services"), what=wanted)

    def fill(self, client, n):
        for number in range(FILES):
            self.write(f"s{number}", n)
        self.wait(client)

    def add_and_remove_one(self, client):
        self.write("one", 1)
        self.wait(client)
        self.remove("one")
        self.wait(client)


def test_other_files_are_not_compared_again(server, tmp_path):
    counter = FunctionCounter(tmp_path, "static_set_plan", "static_set_finish")
    directory = Directory(tmp_path / "services")
    counter.start(server, options={"registry.services_dir": str(directory.path)})

    def cost(n):
        directory.fill(counter.client, n)
        directory.add_and_remove_one(counter.client)
        return counter.of_server(lambda: directory.add_and_remove_one(counter.client))

    few, many = cost(1), cost(100)
    assert 0 < many < 3 * few


def test_other_files_are_not_read_again(server, tmp_path):
    directory = Directory(tmp_path / "services")
    s = server(options={"registry.services_dir": str(directory.path)})

    def bytes_read():
        with open(f"/proc/{s.pid}/io", encoding="ascii") as f:
            return int(re.search(r"rchar: (\d+)", f.read())[1])

    with RespClient(s.unix_path) as client:
        directory.fill(client, 1000)
        directory.add_and_remove_one(client)
        before = bytes_read()
        directory.add_and_remove_one(client)
        assert bytes_read() - before < (directory.path / "s0.json").stat().st_size


def test_tags_add_no_search_of_static_records_for_each_instance(server, tmp_path):
    counter = FunctionCounter(tmp_path, "static_records_hide", "static_records_have")

    def cost(*tags):
        s = server()
        with RespClient(s.unix_path) as client:
            for i in range(300):
                client.call("REGISTER", "web", "127.0.0.1", 0, "ID", f"i{i}", *tags)
        return counter.of_program(s.client, "-s", f"unix:{s.unix_path}", "export", "--format", "zone")

    assert 0 < cost("TAG", "a", "TAG", "b") < 1.1 * cost()
