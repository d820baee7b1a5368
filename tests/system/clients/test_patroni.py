"""A real Patroni switchover, set up as in docs/health.md. psql finds the primary through glibc's resolver."""

import json
import os
import re
import subprocess
import time
import urllib.request

import pytest

import hosts
from postgres import UNPRIVILEGED, link_programs
from tools import Tool
from waiting import TIMEOUT_S, sometimes, wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly, pytest.mark.seconds(300)]

MEMBERS = {"pg1": f"{hosts.NETWORK}21", "pg2": f"{hosts.NETWORK}22"}
CHECKS = ["http://:8008/health", "http://:8008/primary tag=primary", "http://:8008/replica tag=replica"]
OUTAGE_MAX_S = 3


class Patroni:
    def __init__(self, host, directory):
        self.host, self.directory = host, directory
        self.tool = Tool("patroni")
        link_programs(directory / "bin")

    def start(self, name, etcd):
        address = MEMBERS[name]
        config = {
            "scope": "db", "name": name, "etcd3": {"host": etcd},
            "restapi": {"listen": f"{address}:8008", "connect_address": f"{address}:8008"},
            "bootstrap": {"dcs": {}, "initdb": ["no-sync", {"locale": "C"}]},
            "postgresql": {
                "listen": f"{address}:5432", "connect_address": f"{address}:5432",
                "data_dir": str(self.directory / name), "bin_dir": str(self.directory / "bin"),
                "pgpass": str(self.directory / f"{name}.pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "postgres"}},
                "pg_hba": ["host all all all trust", "host replication all all trust"],
                "basebackup": [{"checkpoint": "fast"}, "no-sync"],
                "parameters": {"fsync": "off", "unix_socket_directories": "", "dynamic_shared_memory_type": "mmap",
                               "log_line_prefix": "%n "}}}
        path = self.directory / f"{name}.yml"
        path.write_text(json.dumps(config))
        modules = os.environ.get("ROLLCALL_TEST_TOOLS", "") + "/usr/lib/python3/dist-packages"
        with (self.directory / f"{name}.log").open("wb") as log:
            self.host.start("unshare", *UNPRIVILEGED, "env", f"PYTHONPATH={modules}",
                            f"LD_LIBRARY_PATH={self.tool.env.get('LD_LIBRARY_PATH', '')}", self.tool.program, path,
                            stdout=log, stderr=subprocess.STDOUT)

    def request_switchover(self, leader, candidate):
        """Returns the process that waits for the reply."""
        body = json.dumps({"leader": leader, "candidate": candidate})
        return self.host.start("curl", "-sS", "-d", body, f"http://{MEMBERS[leader]}:8008/switchover",
                               stdout=subprocess.PIPE, text=True)

    def sees_all_running(self, name):
        with urllib.request.urlopen(f"http://{MEMBERS[name]}:8008/cluster", timeout=TIMEOUT_S) as reply:
            return all(member["state"] in ("running", "streaming") for member in json.load(reply)["members"])

    def promotion_time(self, name):
        """Returns the Unix time at which the member's PostgreSQL last began to accept writes."""
        log = (self.directory / f"{name}.log").read_text()
        return float(re.findall(r"([\d.]+) LOG:  database system is ready to accept connections", log)[-1])


def test_writes_follow_a_switchover(lone_host, cluster, tmp_path):
    patroni = Patroni(lone_host, tmp_path)
    c = cluster(nodes=0)
    nodes = [c.add("n1", dns="127.0.0.1:53"), c.add("n2")]  # The client's node does not own the second member.
    s = nodes[0]

    def sql(label, statement):
        return lone_host.output("psql", f"host={s.name(label, 'db')} user=postgres connect_timeout=2",
                                "-XAtqc", statement)

    def write():
        return sql("primary", "INSERT INTO t VALUES (1) RETURNING host(inet_server_addr())").strip()

    def roles_are(primary, replica):
        return all(node.query_records(s.name(tag, "db"), "A") == [MEMBERS[name]]
                   for node in nodes for tag, name in (("primary", primary), ("replica", replica)))

    for node, (name, address) in zip(nodes, MEMBERS.items()):
        patroni.start(name, c.etcd.endpoints)
        node.cli("register", "db", address, 5432, "--id", name, *(word for x in CHECKS for word in ("--check", x)))
        wait_until(lambda: address in s.query_records(s.name("all", "db"), "A"), what=f"{name} is healthy")
    wait_until(lambda: roles_are("pg1", "pg2"))
    assert sql("primary", "CREATE TABLE t (n int)") == ""
    members = list(MEMBERS)

    def switchover():
        """writes fail for at most 3 s after the promotion"""
        old, new = members
        wait_until(lambda: patroni.sees_all_running(old))
        # A standby that is promoted before it has connected to the primary would lack the table.
        wait_until(lambda: sql("primary", "SELECT state FROM pg_stat_replication") == "streaming\n")
        assert write() == MEMBERS[old]
        request = patroni.request_switchover(old, new)
        failures = []

        def write_succeeds_at_the_new_primary():
            result = write()
            if result not in MEMBERS.values():
                failures.append(time.time())
            return result == MEMBERS[new] and roles_are(new, old)

        wait_until(write_succeeds_at_the_new_primary)
        assert "Successfully switched over" in request.communicate(timeout=TIMEOUT_S)[0]
        members.reverse()
        outage_s = max(failures, default=0) - patroni.promotion_time(new)
        print(f"measured: the last of {len(failures)} failed writes ended {outage_s:.2f} s after the promotion")
        return outage_s <= OUTAGE_MAX_S

    sometimes(switchover, attempts=4)
    assert sql("replica", "SELECT pg_is_in_recovery()") == "t\n"
    c.wait_answer("db", MEMBERS.values())
    for node in nodes:
        wait_until(lambda: node.redis().info("everything")["alerts_active"] == 0, what="no alert remains")
