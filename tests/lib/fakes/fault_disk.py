"""Injects disk faults into a server through the preloaded library tests/lib/fakes/fault_disk.c.

    disk = FaultDisk(store_path, tmp_path)
    s = server(env=disk.env(), ...)
    disk.fail("sync", errno.EIO)            # every later sync fails
    disk.fail("write", SHORT, share=0.01)   # 1 % of the writes are short
    disk.heal()
    assert disk.faults("sync") > 0          # a fault was injected
"""

import mmap
import os
import random
import struct

OPS = ("open", "write", "sync", "truncate")
SHORT = 0  # Used instead of an errno: the call writes only half of the bytes.

_HEAD = struct.Struct("=Q")
_RULE = struct.Struct("=IIIIQQ")  # failures per million, errno, calls to skip, delay in µs, call and fault counters
_STEER = struct.Struct("=IIII")
SECTOR = 4096


def library():
    return os.environ.get("FAULT_DISK_SO", "")


def skip_reason():
    """Returns None if disk faults can be injected, otherwise the reason."""
    return None if os.access(library(),
                             os.R_OK) else "FAULT_DISK_SO does not name the built tests/lib/fakes/libfault_disk.so"


class FaultDisk:
    def __init__(self, path, directory, seed=1, keeps_synced=False):
        """`path` is the database file, and `directory` receives the control file. `keeps_synced` maintains a copy of
        the synced data, which cut_power() requires."""
        self.path = os.path.realpath(path)
        self.keeps_synced = keeps_synced
        self.control = os.path.join(directory, "fault-disk")
        with open(self.control, "wb") as f:
            f.write(_HEAD.pack(seed) + bytes(_RULE.size * len(OPS)))
        with open(self.control, "r+b") as f:
            self._map = mmap.mmap(f.fileno(), 0)

    def env(self):
        sanitizer = ":".join(filter(None, [os.environ.get("ASAN_OPTIONS"), "verify_asan_link_order=0"]))
        return {"LD_PRELOAD": library(), "FAULT_DISK": self.path, "FAULT_DISK_CONTROL": self.control,
                "FAULT_DISK_SYNCED": "1" if self.keeps_synced else "0", "ASAN_OPTIONS": sanitizer}

    @staticmethod
    def _at(op):
        return _HEAD.size + OPS.index(op) * _RULE.size

    def fail(self, op, error, share=1.0, skip=0, delay_s=0.0):
        """Lets `skip` calls of `op` succeed, then fails the fraction `share` with `error`. Delays calls by
        `delay_s`."""
        _STEER.pack_into(self._map, self._at(op), round(share * 1e6), error, skip, round(delay_s * 1e6))

    def slow(self, op, delay_s):
        self.fail(op, 0, share=0, delay_s=delay_s)

    def heal(self):
        for op in OPS:
            self.fail(op, 0, share=0)

    def calls(self, op):
        return _RULE.unpack_from(self._map, self._at(op))[4]

    def faults(self, op):
        return _RULE.unpack_from(self._map, self._at(op))[5]

    def all_faults(self):
        return sum(map(self.faults, OPS))

    # ── power failure ──

    def files(self):
        return [self.path + part for part in ("", "-wal", "-journal") if os.path.exists(self.path + part)]

    def cut_power(self, rng=random):
        """Simulates a power failure after kill -9 by discarding unsynced sectors at random. Returns how many were
        lost."""
        lost = 0
        for path in self.files():
            lost += _lose_unsynced(path, rng)
        if os.path.exists(self.path + "-shm"):
            os.unlink(self.path + "-shm")  # SQLite's shared memory does not survive a power failure.
        return lost


def _read(path):
    if not os.path.exists(path):
        return b""
    with open(path, "rb") as f:
        return f.read()


def _lose_unsynced(path, rng):
    written, synced = _read(path), _read(path + ".synced")
    size = rng.choice((len(written), len(synced)))
    out, lost = bytearray(), 0
    for at in range(0, size, SECTOR):
        new, old = written[at:at + SECTOR], synced[at:at + SECTOR]
        keeps = new == old or (len(new) > 0 and rng.random() < 0.5)
        out += (new if keeps else old).ljust(SECTOR, b"\0")
        lost += not keeps
    for name in (path, path + ".synced"):
        with open(name, "wb") as f:
            f.write(out[:size])
    return lost
