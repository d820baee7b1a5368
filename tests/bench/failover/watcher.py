"""Follows the addresses that a name server returns."""

import socket
import struct
import threading
import time

PERIOD_S = 0.05
TIMEOUT_S = 1
EDNS = b"\0" + struct.pack("!HHIH", 41, 1232, 0, 0)  # Without EDNS, Consul returns at most three addresses.


def address_query(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack("!6H", 0, 0x0100, 1, 0, 0, 1) + labels + b"\0" + struct.pack("!HH", 1, 1) + EDNS


def address_record(address):
    """Returns the RDLENGTH and RDATA of an A record."""
    return b"\0\4" + socket.inet_aton(address)


class Watcher:
    """Queries one name from `client` 20 times a second. `samples` has (Unix time, backend hosts in the response)."""

    def __init__(self, client, server, name, backends):
        with client:
            self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.settimeout(TIMEOUT_S)
        self.socket.connect((server.address, 53))
        self.query = address_query(name)
        self.records = {host: address_record(host.address) for host in backends}
        self.server, self.samples = server, []
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.ended.wait(PERIOD_S):
            try:
                self.socket.send(self.query)
                response = self.socket.recv(4096)
            except OSError:
                continue  # The name server may be on the dead host.
            self.samples.append((time.time(), {host for host, record in self.records.items() if record in response}))

    def stop(self):
        self.ended.set()
        self.thread.join()
        self.socket.close()

    def sees(self, hosts):
        return bool(self.samples) and self.samples[-1][1] == set(hosts)

    def settled_s(self, host, is_served, since):
        """Returns the seconds from `since` to the first response after which `host` remained served, or remained
        absent. Returns infinity if that has not happened."""
        settled = float("inf")
        for at, hosts in reversed(self.samples):
            if at < since or (host in hosts) != is_served:
                break
            settled = at
        return settled - since
