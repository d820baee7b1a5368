"""A health check target in its own process, so that a test can kill or suspend it.

    backend = Backend("http", certificate)      # or "grpc"; listens on backend.port of 127.0.0.1
    backend.start()
    backend.signal(signal.SIGKILL)"""

import os
import subprocess
import sys

from ports import free_port
from waiting import send_signal


class Backend:
    def __init__(self, protocol, certificate=()):
        self.port, self.process = free_port(), None
        self.command = [sys.executable, "-B", __file__, protocol, str(self.port), *map(str, certificate)]

    def start(self):
        env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env)
        assert self.process.stdout.readline() == b"ready\n"
        return self

    def signal(self, number):
        assert self.process.poll() is None, f"the backend exited with status {self.process.returncode}"
        send_signal(self.process, number)

    def stop(self):
        self.process.kill()
        self.process.communicate()

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop()


def serve(protocol, port, *certificate):
    if protocol == "grpc":
        from grpc_health import HealthTarget
        target = HealthTarget(certificate=certificate, port=int(port))
    else:
        from http_target import HttpTarget
        target = HttpTarget(certificate=certificate)
        target.port = int(port)
    with target:
        print("ready", flush=True)
        sys.stdin.read()  # Ends with the test, even if that is killed.


if __name__ == "__main__":
    serve(*sys.argv[1:])
