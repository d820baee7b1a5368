"""A minimal UDP DNS client without library dependencies."""

import os
import socket
import struct

TIMEOUT_SECONDS = 10


def ask(port, name):
    """Sends an A query for `name` and returns the number of answer records."""
    id = os.urandom(2)
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    question = id + struct.pack("!HHHHH", 0x0100, 1, 0, 0, 0) + labels + b"\0" + struct.pack("!HH", 1, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        s.settimeout(TIMEOUT_SECONDS)
        s.connect(("127.0.0.1", port))
        s.send(question)
        answer = s.recv(65536)
    if answer[:2] != id:
        raise ValueError("response ID does not match the query")
    return struct.unpack("!H", answer[6:8])[0]
