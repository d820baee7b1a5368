"""A minimal UDP DNS client without library dependencies."""

import socket
import struct

TIMEOUT_SECONDS = 10


def encode_name(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def query_many(port, names):
    """Sends an A query for each name at once, and returns the numbers of answer records in the same order."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        s.settimeout(TIMEOUT_SECONDS)
        s.connect(("127.0.0.1", port))
        for id, name in enumerate(names):
            s.send(struct.pack("!6H", id, 0x0100, 1, 0, 0, 0) + encode_name(name) + struct.pack("!HH", 1, 1))
        counts = dict(struct.unpack_from("!H4xH", s.recv(65536)) for _ in names)
    return [counts[id] for id in range(len(names))]


def query(port, name):
    return query_many(port, [name])[0]
