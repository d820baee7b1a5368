"""A container engine without containers, which serves the Docker API on a Unix socket.

    with FakeEngine(path, "podman") as engine:
        web = engine.run("web", {"rollcall.service": "web"})    # listens on web.address and web.port
        web.kill(signal.SIGTERM)
        web.exit()

Its responses are those in fake_engine_*.json, which were recorded from Docker 20.10 and Podman 4.3, with the values of
the fake container. It sends the sequences of events that these engines sent. The flavor "docker-1.52" is derived from
the first, as the API's version history describes, and "podman-5" from the second, as Podman 5.8 responds.
Container addresses are on the loopback network."""

import collections
import contextlib
import datetime
import json
import os
import random
import re
import signal
import socket
import socketserver
import threading
import time
import urllib.parse
from pathlib import Path

FLAVORS = ("docker-1.41", "docker-1.52", "podman")
REMOVED_FROM_EVENTS = ("status", "id", "from")
KEPT_IN_NETWORK_SETTINGS = ("SandboxID", "SandboxKey", "Ports", "Networks")
EVENTS_KEPT = 256


class FakeContainer:
    """The methods change the container, and send the events that the engine would."""

    def __init__(self, engine, name, labels, *, address=None, health=None, published=None, listens=True,
                 image_labels=None, stop_signal=None, stop_timeout=None, network_of=None, host_network=False,
                 restart="no", starts=True, exposed=(), environment=(), network=None, dns=()):
        """`published` is a pair of host address and port for the container's port. `health` is the status of its
        HEALTHCHECK, if any. An `address` of "" stands for rootless Podman. `exposed` has further ports. `network`
        replaces the name of the default network."""
        self.engine, self.name, self.health, self.published = engine, name, health, published
        self.id, self.image = os.urandom(32).hex(), "sha256:" + os.urandom(32).hex()
        self.image_name = f"localhost:5000/image-{self.id[:12]}:1"
        self.image_labels, self.has_image = image_labels or {}, True
        engine.images.update({self.image: self, self.image_name: self})
        self.labels = {**self.image_labels, **labels}
        self.stop_signal, self.stop_timeout, self.exposed = stop_signal, stop_timeout, exposed
        self.network_of, self.host_network, self.environment = network_of, host_network, environment
        self.network, self.dns = network, dns
        self.address = engine.new_address() if address is None else address
        self.status, self.started, self.port, self.listener = "created", 0, 0, None
        self.exit_code = 0
        self.n_inspections = 0
        self.n_failures = 0  # So many of the next inspections end with status 500.
        self.unlock = threading.Event()  # While it is clear, an inspection waits, as it does for the container's lock.
        self.unlock.set()
        self.close_port()
        self.restart = restart
        if starts:
            self.start(listens)
        else:
            engine.containers[self.id] = self
            engine.send(self, "create")

    def close_port(self):
        """Makes the port refuse connections, but keeps it reserved."""
        if self.listener is not None:
            self.listener.close()
        self.listener = socket.socket()
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        is_local = self.address.startswith("127.")
        self.listener.bind((self.address if is_local else "127.0.0.1", self.port))
        self.port = self.listener.getsockname()[1]

    def listen(self):
        self.listener.listen(1024)

    def start(self, listens=True):
        if listens:
            self.listen()
        with self.engine.lock:
            self.status, self.started = "running", time.time()
            self.engine.containers[self.id] = self
        if not self.engine.is_podman:
            self.engine.send(self, "connect")
        self.engine.send(self, "start")

    def fail_to_start(self):
        self.exit_code = 127
        self.engine.send(self, "disconnect")

    def kill(self, number):
        """Sends a signal, which the container survives until exit()."""
        self.engine.send(self, "kill", **({} if self.engine.is_podman else {"signal": str(int(number))}))

    def begin_stop(self):
        if self.engine.is_podman:
            self.status = "stopping"
        else:
            self.kill(signal.Signals[self.stop_signal or "SIGTERM"])

    def exit(self, status="exited", code=0):
        self.close_port()
        self.status, self.exit_code = status, code
        self.engine.send(self, "die", exitCode=str(code))
        self.engine.send(self, "cleanup" if self.engine.is_podman else "disconnect")

    def remove(self):
        with self.engine.lock:
            del self.engine.containers[self.id]
        self.listener.close()
        self.engine.send(self, "remove" if self.engine.is_podman else "destroy")

    def pause(self, is_paused=True):
        self.status = "paused" if is_paused else "running"
        self.engine.send(self, "pause" if is_paused else "unpause")

    def rename(self, name):
        self.name = name
        self.engine.send(self, "rename")

    def set_health(self, health):
        if self.engine.is_podman:  # The event precedes the change.
            self.engine.send(self, "health_status")
            self.health = health
        else:
            self.health = health
            self.engine.send(self, f"health_status: {health}")

    # ── responses ──

    def _has_network(self):
        return self.status in ("running", "paused", "stopping") and not self.host_network and not self.network_of

    def _networks(self, recorded):
        name = "podman" if self.engine.is_podman else "bridge"
        if self.network_of or (self.engine.flavor == "podman" and (self.host_network or not self.address)):
            return {}
        if self.host_network or not self.address:
            mode = "host" if self.host_network else "pasta" if self.engine.is_podman else "none"
            network_id = mode if self.engine.is_podman else mode.encode().hex() * 8
            return {mode: {**recorded[name], "NetworkID": network_id, "IPAddress": "", "Gateway": ""}}
        return {self.network or name: {**recorded[name], "IPAddress": self.address if self._has_network() else "",
                                       "EndpointID": "" if self.engine.is_podman else str(self.started)}}

    def _bindings(self):
        if self.published is None:
            return []
        address, port = self.published
        if self.engine.network["Options"].get("com.docker.network.bridge.gateway_mode_ipv4") == "routed":
            return [("0.0.0.0", "")]
        if address != "0.0.0.0" or self.engine.flavor == "podman-5":
            return [(address, port)]
        return [("", port)] if self.engine.is_podman else [("0.0.0.0", port), ("::", port)]

    def inspect(self):
        out = self.engine.recorded("container")
        is_podman = self.engine.is_podman
        out.update(Id=self.id, Name=f"/{self.name}", Image=self.image)
        started = datetime.datetime.fromtimestamp(self.started, datetime.timezone.utc)
        out["State"].update(Status=self.status, Running=self.status in ("running", "paused", "restarting"),
                            Paused=self.status == "paused", Restarting=self.status == "restarting",
                            ExitCode=self.exit_code, StartedAt=started.strftime("%Y-%m-%dT%H:%M:%S.%fZ"))
        if self.status == "stopping" and self.engine.flavor == "podman-5":
            out["State"]["Status"] = "running"
        out["State"]["Health"]["Status"] = self.health or ""
        if self.health is None and self.engine.flavor != "podman":
            del out["State"]["Health"]
        ports = {f"{port}/tcp": {} for port in (self.port, *self.exposed)}
        out["Config"].update(Labels=self.labels, Env=self.environment, ExposedPorts=ports)
        out["HostConfig"].update(RestartPolicy={"Name": self.restart}, Dns=self.dns)
        if self.stop_signal is not None:
            out["Config"]["StopSignal"] = str(int(signal.Signals[self.stop_signal])) if is_podman else self.stop_signal
        if self.stop_timeout is not None:
            out["Config"]["StopTimeout"] = self.stop_timeout
        if self.host_network or self.network_of:
            out["HostConfig"]["NetworkMode"] = "host" if self.host_network else f"container:{self.network_of.id}"
        settings = out["NetworkSettings"]
        bindings = [{"HostIp": address, "HostPort": str(port)} for address, port in self._bindings()]
        settings["Ports"] = {f"{self.port}/tcp": bindings or None} if self._has_network() else {}
        settings["Networks"] = self._networks(settings["Networks"])
        if self.engine.flavor == "docker-1.52":
            out["NetworkSettings"] = {key: settings[key] for key in KEPT_IN_NETWORK_SETTINGS}
        return out

    def summary(self):
        out = self.engine.recorded("summary")
        note = {None: "", "starting": " (health: starting)"}.get(self.health, f" ({self.health})")
        if self.status == "paused":
            note = " (Paused)"
        ports = [{"IP": address, "PrivatePort": self.port, "PublicPort": port, "Type": "tcp"}
                 for address, port in self._bindings()]
        random.shuffle(ports)
        out.update(Id=self.id, Names=[f"/{self.name}"], ImageID=self.image, Labels=self.labels, State=self.status,
                   Status=f"Up {int(time.time() - self.started)} seconds{'' if self.engine.is_podman else note}",
                   Ports=ports)
        out["NetworkSettings"]["Networks"] = self._networks(out["NetworkSettings"]["Networks"])
        return out


class _Connection(socketserver.StreamRequestHandler):
    def handle(self):
        engine = self.server.engine
        with engine.lock:
            engine.connections.add(self.connection)
        try:
            with contextlib.suppress(OSError):
                while self.server is engine.server and (line := self.rfile.readline()):
                    while self.rfile.readline().strip():
                        pass
                    engine.respond(self.connection, line.decode())
        finally:
            with engine.lock:
                engine.connections.discard(self.connection)
                engine.subscribers.pop(self.connection, None)


class _Server(socketserver.ThreadingUnixStreamServer):
    daemon_threads, request_queue_size = True, 128


def _chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class FakeEngine:
    """Attributes that a test may set:

        loses_events   while true, events are dropped
        network        the description of every network; Podman's modes `host` and `pasta` have none
        networks       the list of networks
        before_reply   a function that receives each path between the building and the sending of its response

    `requests` counts the requests by path, without version, ID and query."""

    def __init__(self, path, flavor="docker-1.41"):
        self.path, self.lock = str(path), threading.RLock()
        self.containers, self.connections, self.subscribers = {}, set(), {}
        self.images = {}  # the container of each image's ID and name, even after its removal
        self.history, self.requests = collections.deque(maxlen=EVENTS_KEPT), collections.Counter()
        self.loses_events, self.before_reply, self.server = False, lambda path: None, None
        self._network, self._n_addresses = random.randrange(16, 250), 0
        self.network, self.networks = {"Driver": "bridge", "Options": {}}, []
        self.flavor, self.is_podman = flavor, flavor.startswith("podman")
        text = Path(__file__).with_name(f"fake_engine_{flavor.split('-')[0]}.json").read_text()
        self._recorded = {key: json.dumps(value) for key, value in json.loads(text).items()}

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop()
        for container in self.containers.values():
            container.unlock.set()
            container.listener.close()

    def start(self):
        self.server = _Server(self.path, _Connection)
        self.server.engine = self
        threading.Thread(target=self.server.serve_forever, args=[0.02], daemon=True).start()
        return self

    def stop(self):
        """Stops the API, and leaves the containers running."""
        server, self.server = self.server, None
        if server is None:
            return
        server.shutdown()
        server.server_close()
        os.unlink(self.path)
        with self.lock:
            self.history.clear()
            self.subscribers.clear()
            for connection in self.connections:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    def run(self, name, labels, **options):
        return FakeContainer(self, name, labels, **options)

    def new_address(self):
        self._n_addresses += 1
        return f"127.{self._network}.{self._n_addresses // 250}.{self._n_addresses % 250 + 1}"

    def recorded(self, key):
        return json.loads(self._recorded[key])

    # ── events ──

    def send(self, container, action, **attributes):
        is_network = action in ("connect", "disconnect")
        event = self.recorded("network_event" if is_network else "container_event")
        event.update(Action=action, time=int(time.time()), timeNano=time.time_ns())
        actor = event["Actor"]
        if is_network and not self.is_podman:
            actor["Attributes"]["container"] = container.id
        else:
            own = {key: value for key, value in actor["Attributes"].items() if not key.startswith("rollcall.")}
            own.update(name=container.name, image=container.image_name, **attributes)
            actor.update(ID=container.id, Attributes={**container.labels, **own})
            event.update(status=action, id=container.id)
        if self.flavor == "docker-1.52":
            event = {key: value for key, value in event.items() if key not in REMOVED_FROM_EVENTS}
        if self.loses_events:
            return
        with self.lock:
            self.history.append(event)
            for connection, actions in self.subscribers.items():
                self._deliver(connection, actions, event)

    def _deliver(self, connection, actions, event):
        name = event["Action"].split(":")[0]
        if self.is_podman and name == "die":
            name = "died"  # Its filter compares the internal name.
        if actions is None or name in actions:
            with contextlib.suppress(OSError):
                connection.sendall(_chunk(json.dumps(event).encode() + b"\n"))

    def _subscribe(self, connection, query):
        actions = json.loads(query.get("filters", "{}")).get("event")
        with self.lock:
            connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            self.subscribers[connection] = actions
            if "since" in query and not self.is_podman:
                for event in self.history:
                    if event["time"] >= float(query["since"]):
                        self._deliver(connection, actions, event)

    # ── requests ──

    def _version(self):
        out = self.recorded("version")
        if self.flavor == "docker-1.52":
            out.update(Version="29.0.0", ApiVersion="1.52", MinAPIVersion="1.44")
        if self.flavor == "podman-5":
            out.update(Version="5.8.6", ApiVersion="1.44")
        return out

    def _list(self, query):
        health = json.loads(query.get("filters", "{}")).get("health")
        listed = ("running",) if self.is_podman else ("running", "paused", "restarting")
        return [c.summary() for c in list(self.containers.values())
                if c.status in listed and (health is None or c.health in health)]

    def _find(self, path, query):
        """Returns the body of the response, or None."""
        if path == "/version":
            return self._version()
        if path == "/containers/json":
            return self._list(query)
        if path == "/networks":
            return self.networks
        if path.startswith("/networks/"):
            return None if path in ("/networks/host", "/networks/pasta") else self.network
        with self.lock:  # A test that holds it makes several changes at once.
            containers = list(self.containers.values())
        for container in containers:
            if path == f"/containers/{container.id}/json":
                container.n_inspections += 1
                container.unlock.wait()
                return container.inspect()
        container = self.images.get(path.removeprefix("/images/").removesuffix("/json"))
        if container is None or not container.has_image:
            return None
        image = self.recorded("image")
        image["Id"] = container.image
        image["Config"]["Labels"] = container.image_labels or None
        return image

    def _must_fail(self, path):
        for container in list(self.containers.values()):
            if path == f"/containers/{container.id}/json" and container.n_failures > 0:
                container.n_failures -= 1
                return True
        return False

    def _supports(self, minor):
        version = self._version()
        return int(version["MinAPIVersion"][2:]) <= minor <= int(version["ApiVersion"][2:])

    def respond(self, connection, request_line):
        method, target, _ = request_line.split()
        url = urllib.parse.urlsplit(target)
        query = dict(urllib.parse.parse_qsl(url.query))
        minor, path = re.fullmatch(r"(?:/v1\.(\d+))?(/.*)", url.path).groups()
        self.requests[re.sub(r"(sha256:)?[0-9a-f]{64}", "ID", path)] += 1
        if method != "GET" or (minor is not None and not self._supports(int(minor))):
            status, body = 400, {"message": f"client version 1.{minor} is not supported"}
        elif path == "/events":
            self._subscribe(connection, query)
            return
        elif self._must_fail(path):
            status, body = 500, {"message": "container has already been removed"}
        elif (body := self._find(path, query)) is not None:
            status = 200
        else:
            status, body = 404, self.recorded("missing")
        self.before_reply(path)
        connection.sendall(b"HTTP/1.1 %d -\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n%s%s"
                           % (status, _chunk(json.dumps(body).encode() + b"\n"), _chunk(b"")))
