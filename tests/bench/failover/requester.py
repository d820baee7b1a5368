"""Sends requests at a fixed rate, whether or not the earlier ones have finished, and prints their results.

    python3 requester.py TIMEOUT_MS LABEL,PERIOD_MS,METHOD,TARGET...

Requester.java and requester.js have the same interface, and ignore METHOD. A requester prints "ready", starts when it
reads a line, and exits after the end of its input, when the last request has finished. For each request it prints

    LABEL START_MS DURATION_MS RESPONSE

START_MS is Unix time. RESPONSE contains the backend's address if the request succeeded."""

import functools
import http.client
import os
import socket
import subprocess
import sys
import threading
import time
from concurrent import futures

IN_FLIGHT_MAX = 500


def fetch(target, timeout_s):
    connection = http.client.HTTPConnection(target, timeout=timeout_s)
    try:
        connection.request("GET", "/")
        return connection.getresponse().read()
    finally:
        connection.close()


def fetch_from_first_address(name, timeout_s):
    address, _port = socket.getaddrinfo(name, 80, type=socket.SOCK_STREAM)[0][4]
    return fetch(address, timeout_s)


@functools.cache
def first_address(name):
    return socket.getaddrinfo(name, 80, type=socket.SOCK_STREAM)[0][4][0]


def fetch_from_remembered_address(name, timeout_s):
    return fetch(first_address(name), timeout_s)


def output(command, timeout_s):
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                          timeout=timeout_s, check=False).stdout


def curl(name, timeout_s):
    return output(["curl", "-q", "--silent", "--max-time", str(timeout_s), f"http://{name}/"], timeout_s)


def psql(name, timeout_s):
    database = f"host={name} user=any dbname=any sslmode=disable gssencmode=disable"
    return output([os.environ["PSQL"], "-XAtc", "SELECT who", database], timeout_s)


@functools.cache
def grpc_method(name):
    import grpc
    channel = grpc.insecure_channel(f"dns:///{name}:50051", options=[("grpc.lb_policy_name", "round_robin")])
    return channel.unary_unary("/greeter/Who")


def call_grpc(name, timeout_s):
    return grpc_method(name)(b"", timeout=timeout_s)


METHODS = {"http": fetch, "first": fetch_from_first_address, "once": fetch_from_remembered_address,
           "curl": curl, "psql": psql, "grpc": call_grpc}


def request(label, send):
    start = time.time()
    try:
        response = " ".join(send().decode().split())
    except Exception as error:  # Each library has its own errors, and all of them are results.
        response = type(error).__name__
    line = f"{label} {start * 1000:.0f} {(time.time() - start) * 1000:.0f} {response}\n"
    os.write(sys.stdout.fileno(), line.encode())  # A single write keeps the lines of the threads apart.


def repeat(task, delay_s, period_s, pool, ended):
    due = time.monotonic() + delay_s
    while not ended.wait(due - time.monotonic()):
        pool.submit(task)
        due += period_s


def main(timeout_ms, *streams):
    ended = threading.Event()
    print("ready", flush=True)
    sys.stdin.readline()
    with futures.ThreadPoolExecutor(IN_FLIGHT_MAX) as pool:
        threads = []
        for number, stream in enumerate(streams):
            label, period_ms, method, target = stream.split(",")
            send = functools.partial(METHODS[method], target, int(timeout_ms) / 1000)
            period_s = int(period_ms) / 1000
            delay_s = period_s * number / len(streams)  # Avoids bursts.
            task = functools.partial(request, label, send)
            threads.append(threading.Thread(target=repeat, args=(task, delay_s, period_s, pool, ended)))
            threads[-1].start()
        sys.stdin.read()
        ended.set()
        for thread in threads:
            thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
