"""Edits the SQLite file of a stopped server such that its checksums and totals stay valid. This is a second
implementation of src/control/store/io/sqlite_table.c, so the tests that use it also notice a change of the format."""

import contextlib
import sqlite3
import struct

MASK = (1 << 64) - 1
C1, C2 = 0xa0761d6478bd642f, 0x8ebc6af09c88c6e3
TABLES = ("registry", "server", "setting", "instance", "hold", "static_health", "kv")
INTEGER, TEXT, BLOB, NULL = 1, 3, 4, 5


def _mix(a, b):
    return (a * b & MASK) ^ (a * b >> 64)


def _hash(data, key):
    """Implements hash_bytes of src/base/hash.c."""
    secret = _mix(key ^ C1, C2) | 1
    state = _mix(key ^ C2, C1 ^ len(data))
    for first, second in struct.iter_unpack("=QQ", data + bytes(-len(data) % 16)):
        state = _mix(first ^ secret, second ^ state)
    return _mix(state ^ secret, C1)


def _encode(value):
    if value is None:
        return NULL, b""
    if isinstance(value, int):
        return INTEGER, struct.pack("=q", value)
    if isinstance(value, str):
        return TEXT, value.encode()
    return BLOB, value


def _signed(number):
    return struct.unpack("=q", struct.pack("=Q", number & MASK))[0]


def _update_checksums(db, table):
    version, = db.execute("PRAGMA user_version").fetchone()
    for *fields, _ in db.execute(f"SELECT * FROM {table}").fetchall():
        state = _hash(table.encode(), version)
        for kind, data in map(_encode, fields):
            state = _hash(data, (state + kind) & MASK)
        db.execute(f"UPDATE {table} SET checksum = ? WHERE seq = ?", (_signed(state), fields[0]))


def _update_total(db, name, rows):
    checksums = [checksum for checksum, in db.execute(f"SELECT checksum FROM {rows}")]
    db.execute("INSERT OR IGNORE INTO total (key, last_commit) VALUES (?, 0)", (name,))
    db.execute("UPDATE total SET n_rows = ?, sum = ? WHERE key = ?", (len(checksums), _signed(sum(checksums)), name))


@contextlib.contextmanager
def edit(path):
    """Yields a connection. Afterwards the file looks as if the server had made the changes."""
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        yield db
        for table in TABLES:
            _update_checksums(db, table)
            _update_total(db, table, table)
        _update_total(db, "instance", "instance WHERE NOT draining")
        _update_total(db, "draining instance", "instance WHERE draining")
        _update_checksums(db, "total")


def omit_additions_of_1_2(path):
    """Removes the hosts and credentials of instances and the authors of tokens, which 1.1 did not store."""
    with edit(path) as db:
        for seq, text in db.execute("SELECT seq, attributes FROM instance").fetchall():
            kept = [line for line in text.split("\n") if not line.startswith(("host_", "credential "))]
            db.execute("UPDATE instance SET attributes = ? WHERE seq = ?", ("\n".join(kept), seq))
        for seq, value in db.execute("SELECT seq, value FROM setting WHERE key LIKE 'token/%'").fetchall():
            db.execute("UPDATE setting SET value = ? WHERE seq = ?", (value.split(b" #by ")[0], seq))
