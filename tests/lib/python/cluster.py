"""Runs a cluster of rollcalld processes on a real etcd.

    def test_a_service_is_found_everywhere(cluster):
        c = cluster(nodes=3)
        c[0].call("REGISTER", "web", "10.0.0.1", 80)
        c.wait_answer("web", ["10.0.0.1"])

A node is a Server (rollcall_server.py) with a name; `cluster` is a fixture of tests/system/conftest.py.
"""

from etcd_server import Etcd
from rollcall_server import Server
from waiting import TIMEOUT_S, wait_until


class Cluster:
    def __init__(self, nodes=3, members=1, options=None, **etcd):
        """`options` apply to every node, and `etcd` is passed to Etcd(). Nothing runs until start() is called."""
        self.etcd = Etcd(members, **etcd)
        self.options = options or {}
        self.nodes = []
        self.n = nodes

    def start(self):
        """Starts etcd and the nodes. Waits until the nodes know each other and their leader."""
        self.etcd.start()
        for i in range(self.n):
            self.add(f"n{i}")
        for node in self.nodes:
            with node.redis_unix(password=self._token()) as client:
                wait_until(lambda: client.info("cluster")["nodes"] >= self.n, what=f"{node.node} knows all nodes")
                wait_until(lambda: client.info("cluster")["leader"], what=f"{node.node} knows the leader")
        return self

    def _token(self):
        """Returns the first secret of the token file, if there is one. Every token may send INFO."""
        if "access.tokens" not in self.options:
            return None
        with open(self.options["access.tokens"], encoding="ascii") as f:
            return f.read().split()[1]

    def add(self, name, start=True, **kw):
        """Adds a node and, unless `start` is false, starts it. `kw` is passed to Server()."""
        options = {"store.type": "etcd", "etcd.endpoints": self.etcd.endpoints, "etcd.node": name, **self.options,
                   **kw.pop("options", {})}
        node = Server(options=options, **kw)
        node.node = name
        self.nodes.append(node)
        return node.start() if start else node

    def add_leader(self, name, **kw):
        """Starts the first node, and waits until it leads. One that joined before the election could win it."""
        node = self.add(name, **kw)
        wait_until(lambda: node.redis_unix().info("cluster")["leader"] == name, what="the first node leads")
        return node

    def __getitem__(self, i):
        return self.nodes[i]

    def __len__(self):
        return len(self.nodes)

    def running(self):
        return [n for n in self.nodes if n.is_running()]

    def wait_answer(self, name, addresses, deadline=TIMEOUT_S, nodes=None):
        """Waits until every running node resolves `name` to `addresses`, in any order."""
        for node in nodes or self.running():
            wait_until(lambda n=node: sorted(n.query_records(n.name("all", name), "A")) == sorted(addresses), deadline,
                       f"{node.node} answers {name} with {addresses}")

    def stop(self):
        """Stops the nodes, then etcd. Returns an error message for each node that did not exit cleanly."""
        errors = []
        for node in self.nodes:
            try:
                node.stop()
            except AssertionError as error:
                errors.append(str(error))
        self.etcd.stop()
        return errors

    def clean(self):
        for node in self.nodes:
            node.clean()
        self.etcd.clean()
