"""Registers a program with rollcall, and follows the instances of a service. See programs.md in the documentation."""

import contextlib
import logging
import os
import threading
import time
import uuid
from pathlib import Path
from typing import Any, Callable, Iterator, NoReturn

import redis

Instance = list[Any]  # address, port, ID and weight


@contextlib.contextmanager
def connect() -> Iterator[Any]:
    # Without timeouts, a dead server would hold up the program for many seconds.
    options: dict[str, Any] = dict(port=5380, socket_connect_timeout=1, socket_timeout=2, decode_responses=True)
    if token_file := os.environ.get("ROLLCALL_TOKEN_FILE"):
        ca_file = os.environ.get("ROLLCALL_TLS_CA", "/etc/rollcall/cluster/ca.pem")
        server = redis.Redis("ns.service.local", password=Path(token_file).read_text(),
                             ssl=True, ssl_ca_certs=ca_file, ssl_check_hostname=True, **options)
    else:
        server = redis.Redis("127.0.0.1", **options)
    try:
        yield server
    finally:
        server.connection_pool.disconnect()  # Before redis-py 5, close() leaves the connections open.


def keep_registered(service: str, port: int, stop: threading.Event) -> None:
    """Keeps this program registered until `stop` is set. Returns when its callers have moved to other instances."""
    holder = ("HOLDER", uuid.uuid4().hex)
    tries_to_leave = 5  # If no server responds, the program must still end. Its check then takes it out of DNS.
    while tries_to_leave > 0:
        try:
            with connect() as server:
                while True:  # Repeating a registration renews its lease.
                    instance_id = server.execute_command("REGISTER", service, port, "CHECK", "grpc://", *holder)[0]
                    if stop.wait(5):
                        break
                time.sleep(server.execute_command("DRAIN", service, instance_id, *holder))
                server.execute_command("DEREGISTER", service, instance_id, *holder)
                return
        except (redis.RedisError, OSError) as error:  # The next connection may reach another server.
            logging.warning("rollcall: %s", error)
            tries_to_leave -= stop.is_set()
            time.sleep(1)


def follow(service: str, update: Callable[[list[Instance]], None]) -> NoReturn:
    """Passes the instances that the service has in DNS to `update`, after each change and about once a second."""
    while True:
        try:
            with connect() as server, server.pubsub() as changes:
                changes.subscribe(service)
                while True:
                    update(server.execute_command("RESOLVE", service))
                    if not changes.get_message(timeout=1):
                        changes.ping()  # A subscription to a dead server is silent, and raises no error by itself.
                        changes.parse_response()
                    while changes.get_message():  # One RESOLVE covers all changes so far.
                        pass
        except (redis.RedisError, OSError) as error:  # The program keeps its last list meanwhile.
            logging.warning("rollcall: %s", error)
            time.sleep(1)
