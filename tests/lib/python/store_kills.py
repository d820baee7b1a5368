"""Tests durability by repeatedly killing a server under write load and comparing its database with a ledger.

    kills = Kills(rng)
    for n in range(20):
        kills.round()
    kills.close()
    assert not kills.ledger.violations

Each round starts the server on the existing database, verifies all instances, writes for a random time and sends
SIGKILL. Some rounds also kill the server during startup."""

import errno
import itertools
import os
import random
import shutil
import signal
import sqlite3
import statistics
import subprocess
import time

import ledger
import rollcall_server
import store_load
from fault_disk import SHORT, FaultDisk
from resp_client import RespClient

SERVICES, PER_SERVICE = 100, 20
ONE_IN_STARTS = 10     # One round in this many also kills the server during startup.
ONE_IN_CHECKS = 5      # One round in this many runs SQLite's integrity check.
STARTING_S = 0.06
KILL_DELAY_S = 0.01         # maximum delay from the last requests to the kill, so that it hits writes at every stage


def all_keys():
    return [(f"kill-{s:03}", f"i-{i:02}") for s in range(SERVICES) for i in range(PER_SERVICE)]


class Kills:
    def __init__(self, rng=random, rate=3000, seconds=(0.2, 1.2), disk=None, server=None, inject=None, env=None):
        """`disk` is the FaultDisk of `server`. `inject(disk, rng)` is called periodically during writes. If the disk
        has `keeps_synced` set, each kill also simulates a power failure."""
        self.rng, self.rate, self.seconds, self.disk, self.inject = rng, rate, seconds, disk, inject
        self.server = server or new_server(env=env)
        self.path = self.server.path("registry.db")
        self.ledger = ledger.Ledger(may_refuse=disk is not None)
        self.keys = all_keys()
        self.versions = itertools.count(1)
        self.kills = self.checks = self.answered = self.sectors = 0
        self.busy_s, self.starts, self.errors = 0.0, [], {}

    def round(self):
        self.start()
        try:
            self.read_back()
            self._write()
        except BaseException:
            self.server.kill()
            raise
        self._after_kill()

    def final_check(self):
        """Starts, verifies and cleanly stops the server twice, then checks the integrity of the database."""
        for _ in range(2):
            self.start()
            self.read_back()
            self.server.stop()
        self._integrity(self.path)

    def close(self):
        if self.server.is_running():
            self.server.kill()
        self.server.clean()

    # ── steps of a round ──

    def start(self):
        if self.disk is not None:
            self.disk.heal()
        self.server.expected_status = 0
        begin = time.monotonic()
        self.server.start()
        self.starts.append(time.monotonic() - begin)

    def read_back(self, only=""):
        """Verifies the services whose names begin with `only` against the ledger."""
        with RespClient((self.server.registry_host, self.server.registry_port)) as client:
            info = dict(line.split(":", 1) for line in client.call("INFO").splitlines() if ":" in line)
            self.ledger.revision_seen(int(info["revision"]))
            self.ledger.verify(store_load.read_back(client, only))

    def _write(self):
        load = store_load.Load(self.ledger, (self.server.registry_host, self.server.registry_port), self.keys, self.rng,
                               next_version=self.versions)
        seconds = self.rng.uniform(*self.seconds)
        tick = (lambda: self.inject(self.disk, self.rng)) if self.inject is not None else None
        try:
            load.run(seconds, self.rate, tick)
            load.fill_windows()
            time.sleep(self.rng.uniform(0, KILL_DELAY_S))
            self.server.kill()
            load.drain_replies()
        finally:
            load.close()
        self.kills += 1
        self.answered += load.answered
        self.busy_s += seconds
        for text, count in load.errors.items():
            self.errors[text] = self.errors.get(text, 0) + count

    def _after_kill(self):
        if self.disk is not None and self.disk.keeps_synced:
            self.sectors += self.disk.cut_power(self.rng)
        if self.rng.randrange(ONE_IN_STARTS) == 0:
            self._kill_while_starting()
        if self.rng.randrange(ONE_IN_CHECKS) == 0:
            self._integrity(self.path)

    def _kill_while_starting(self):
        """Kills the server at a random moment during startup."""
        if self.disk is not None:
            self.disk.heal()
        with open(self.server.stderr_path, "ab") as log:
            process = subprocess.Popen(self.server.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                       cwd=self.server.directory, env={**os.environ, **self.server.env})
        try:
            process.wait(self.rng.uniform(0, STARTING_S))
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGKILL)
            process.wait()
            self.kills += 1

    def _integrity(self, path):
        """Checks a copy of the database. Opening the original would run the crash recovery that the server must
        perform."""
        copy = self.server.path("copy.db")
        for part in ("", "-wal"):
            if os.path.exists(copy + part):
                os.unlink(copy + part)
            if os.path.exists(path + part):
                shutil.copyfile(path + part, copy + part)
        try:
            with sqlite3.connect(copy) as db:
                result = db.execute("PRAGMA integrity_check").fetchall()
            db.close()
        except sqlite3.DatabaseError as error:
            result = error
        if result != [("ok",)]:
            self.ledger.violated(f"integrity_check: {result}")
        self.checks += 1

    # ── results ──

    def summary(self):
        """Returns the statistics of the run as {label: value}."""
        return {"kills": self.kills, **self.ledger.counts,
                "write replies per second": round(self.answered / max(self.busy_s, 1e-9)),
                "startup time, median, ms": round(statistics.median(self.starts) * 1000, 1),
                "startup time, maximum, ms": round(max(self.starts) * 1000, 1),
                "integrity checks": self.checks, "sectors lost": self.sectors, "other errors": dict(self.errors)}


FAULTS = (("write", errno.EIO), ("write", errno.ENOSPC), ("write", SHORT), ("sync", errno.EIO), ("sync", errno.ENOSPC),
          ("truncate", errno.EIO))


def inject(disk, rng):
    """Enables and clears disk faults at random, so that a fault is active about half of the time."""
    roll = rng.random()
    if roll < 0.15:
        disk.fail(*rng.choice(FAULTS), share=rng.choice((0.02, 0.3, 1.0)), skip=rng.randrange(20))
    elif roll < 0.35:
        disk.heal()


def slow_down(disk, rng):
    """Delays syncs, so that a power failure is likely to hit unsynced data."""
    disk.slow("sync", rng.uniform(0, 0.02))


def new_server(env=None, options=None, store="sqlite"):
    """Returns an unstarted server whose database is registry.db in its directory."""
    path = {"store.path": "{directory}/registry.db"} if store == "sqlite" else {}
    return rollcall_server.Server(env=env,
                                  options={"store.type": store, "server.workers": 1, "server.log_level": "warn",
                                           **path, **(options or {})})


def faulty_server(seed, keeps_synced=False, options=None):
    """Returns an unstarted server and the FaultDisk that injects faults into its database."""
    server = new_server(options=options)
    disk = FaultDisk(server.path("registry.db"), server.directory, seed, keeps_synced)
    server.env = disk.env()
    return server, disk


def choose_seed():
    return int(os.environ.get("ROLLCALL_SEED", random.SystemRandom().randrange(1 << 32)))


def verify(kills, number, rounds):
    """Runs `rounds` rounds, asserts that no acknowledged write was lost, and returns the summary."""
    try:
        for _ in range(rounds):
            kills.round()
        kills.final_check()
        seen = kills.summary()
        print(f"ROLLCALL_SEED={number}: {seen}")
        assert not kills.ledger.violations, "\n".join(kills.ledger.violations[:20])
        assert not kills.errors, kills.errors
        assert seen["kills"] >= rounds and seen["acknowledged"] > 0
        return seen
    finally:
        kills.close()
