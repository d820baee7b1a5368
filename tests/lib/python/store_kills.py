"""kill -9 of a server that takes writes, again and again on one file; the ledger says after each what must be there.

    kills = Kills(folder, rng)
    for n in range(20):
        kills.round()
    kills.close()
    assert not kills.ledger.complaints

A round: the server starts on the file that the last one left, everything is read back and judged, writes are sent for a
random time, and the server is killed; now and then already while it starts."""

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
ONE_IN_STARTS = 10     # rounds whose server is first killed while it starts
ONE_IN_CHECKS = 5      # rounds after which SQLite looks at the file itself
STARTING_S = 0.06
KILL_DELAY_S = 0.01         # from the last requests to the kill, at most: they are in all stages of being written


def all_keys():
    return [(f"kill-{s:03}", f"i-{i:02}") for s in range(SERVICES) for i in range(PER_SERVICE)]


class Kills:
    def __init__(self, rng=random, rate=3000, seconds=(0.2, 1.2), disk=None, server=None, inject=None, env=None):
        """`disk`: a FaultDisk, of a server that was made with its environment; `steer(disk, rng)` is called all the
        time that writes are sent. Power is cut in place of a kill if the disk keeps what was synced."""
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
        """Start once more, judge, and stop as one should; then the same again."""
        for _ in range(2):
            self.start()
            self.read_back()
            self.server.stop()
        self._integrity(self.path)

    def close(self):
        if self.server.is_running():
            self.server.kill()
        self.server.clean()

    # ── parts of a round ──

    def start(self):
        if self.disk is not None:
            self.disk.heal()
        self.server.expected_status = 0
        begin = time.monotonic()
        self.server.start()
        self.starts.append(time.monotonic() - begin)

    def read_back(self, only=""):
        """Reads everything back, or the services whose names begin with `only`."""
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
        """At some moment between exec and the first question."""
        if self.disk is not None:
            self.disk.heal()
        with open(self.server.stderr_path, "ab") as log:
            process = subprocess.Popen(self.server.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                       cwd=self.server.folder, env={**os.environ, **self.server.env})
        try:
            process.wait(self.rng.uniform(0, STARTING_S))
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGKILL)
            process.wait()
            self.kills += 1

    def _integrity(self, path):
        """Of a copy: who opens the file itself would mend it before the server can."""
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

    # ── what was seen ──

    def summary(self):
        """{what: figure}"""
        return {"kills": self.kills, **self.ledger.counts,
                "writes answered per second": round(self.answered / max(self.busy_s, 1e-9)),
                "start until ready, median, ms": round(statistics.median(self.starts) * 1000, 1),
                "start until ready, longest, ms": round(max(self.starts) * 1000, 1),
                "integrity checks": self.checks, "sectors lost": self.sectors, "other errors": dict(self.errors)}


FAULTS = (("write", errno.EIO), ("write", errno.ENOSPC), ("write", SHORT), ("sync", errno.EIO), ("sync", errno.ENOSPC),
          ("truncate", errno.EIO))


def inject(disk, rng):
    """Faults that come and go: about half of the time there is one."""
    roll = rng.random()
    if roll < 0.15:
        disk.fail(*rng.choice(FAULTS), share=rng.choice((0.02, 0.3, 1.0)), skip=rng.randrange(20))
    elif roll < 0.35:
        disk.heal()


def slow_down(disk, rng):
    """Syncs that take their time, so that there is something between a write and its sync when the power fails."""
    disk.slow("sync", rng.uniform(0, 0.02))


def new_server(env=None, options=None, store="sqlite"):
    """Not started. Its file is registry.db in its folder."""
    path = {"store.path": "{folder}/registry.db"} if store == "sqlite" else {}
    return rollcall_server.Server(env=env,
                                  options={"store.type": store, "server.workers": 1, "server.log_level": "warn",
                                           **path, **(options or {})})


def faulty_server(seed, keeps_synced=False, options=None):
    """(server, disk): a server on such a disk."""
    server = new_server(options=options)
    disk = FaultDisk(server.path("registry.db"), server.folder, seed, keeps_synced)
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
