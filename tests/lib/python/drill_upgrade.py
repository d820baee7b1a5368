"""The drill's upgrades. A schedule that begins with one of these steps starts on the programs of the previous
release, which are in ROLLCALL_TEST_OLD_RELEASE. Any other step may follow."""

import asyncio
import json
import os

from drill_observer import resolve
from drill_site import SERVICES, DrillSite, Service
from drill_steps import deploy, redeploy, restart_agent_of
from hosts import Namespace
from local_resolver import look_up_with_glibc
from old_release import old_programs
from waiting import wait_until

# No deployment replaces these containers. Only one has the tag, so the judges notice if it leaves DNS.
SHOP = Service("shop", 8008, "container", True, 3, "blue")
LEGACY = Service("legacy", 8009, "agent", False, 2)  # No deployment moves these daemons either.


def new_programs():
    return os.path.dirname(os.environ["ROLLCALLD"])


def target(instance):
    return instance.service.name, f"{instance.address}:{instance.service.port}"


def weights_by_id(listing):
    return {row["id"]: row.get("override_weight") for row in json.loads(listing)}


class Decisions:
    """What an operator has set up under the previous release. Nothing repeats these commands, so a loss would show."""

    def __init__(self, site):
        self.site = site
        self.tokens = {name: site.directory / f"{name}.token" for name in ("kept", "revoked")}
        for name, path in self.tokens.items():
            site.admin("token", "create", "--output", str(path), name, "write=manual")
        site.admin("token", "revoke", "--yes", "revoked")
        for id, ttl in (("leased", "10m"), ("permanent", "0")):
            site.admin("register", "manual", site.client_host.address, "80", "--id", id, "--ttl", ttl)
        site.admin("set", "manual", "leased", "--weight", "7")
        site.admin("silence", "manual", "1h")
        for instance in site.select(service=SHOP):  # With unequal weights, a response would omit addresses.
            site.admin("set", *target(instance), "--weight", "7")
        self.container_weights = weights_by_id(site.admin("ls", "shop", "--json"))
        self.drained = [site.rng.choice(site.select(name=name, has_tag=False)) for name in ("db", "shop")]
        for instance in self.drained:
            site.admin("drain", "--wait", *target(instance))
            self.stop(instance)

    def stop(self, instance):
        instance.accept([])  # The judges now count its address as dead.
        self.site.instances.remove(instance)

    def verify(self):
        for node in self.site.nodes:
            self.verify_at(node)

    def verify_at(self, node):
        def ask(*words, token=self.site.credentials.token):
            return self.site.client_host.run(node.server.client, *self.site.client_options(token, [node]), *words)

        weights = weights_by_id(ask("ls", "manual", "--json"))
        assert weights == {"leased": 7, "permanent": None}, f"{node.name} has {weights}"
        weights = weights_by_id(ask("ls", "shop", "--json"))
        assert weights == self.container_weights, f"{node.name} has {weights} instead of {self.container_weights}"
        ask("renew", "manual", "leased", token=self.tokens["kept"])
        assert "manual" in ask("silence"), f"{node.name} has lost the silence"
        assert "event=expired" not in node.server.log(), f"a lease has expired at {node.name}"
        try:
            ask("renew", "manual", "leased", token=self.tokens["revoked"])
        except OSError:
            return
        raise AssertionError(f"{node.name} accepts a revoked token")

    def end_drains(self):
        for instance in self.drained:
            self.site.instances.append(instance)
            instance.accept(instance.names)
            self.site.admin("drain", "--off", *target(instance))


def install_on_server(site, node):
    """Does what the package does: the new process takes over from the running one."""
    site.note(f"{node.name} gets the new release")
    node.server.use_programs(new_programs())
    with node.host:
        node.server.replace()


def install_on_host(site, host):
    """The package restarts the agent. A running `rollcall run` keeps its release until its next deployment."""
    site.note(f"{host.address} gets the new release")
    host.use_programs(new_programs())
    restart_agent_of(site, host)


def install_resolver(site):
    """The package restarts the local resolver. Its configuration and resolv.conf stay as they are. The drill has
    no socket units, so a handover keeps the sockets open in their place."""
    site.note("the client's resolver gets the new release")
    server = site.observer.resolver.server
    server.use_programs(new_programs())
    with site.client_host:
        server.replace()


def wait_for_stated_id(site, instance):
    name = f"{instance.container.labels['rollcall.id']}.{instance.service.name}"
    with site.client_host:
        wait_until(lambda: all(asyncio.run(resolve(name, node))[2] == {instance.address} for node in site.nodes),
                   what=f"the name {name}")


def wait_for_port_checks(site):
    """The agents judge the daemons that have no check."""
    def are_judged():
        rows = json.loads(site.admin("ls", LEGACY.name, "--json"))
        return len(rows) == LEGACY.count and all(row["checks"] for row in rows)

    wait_until(are_judged, what="the checks of ports")


def install_on_servers(site, decisions):
    """The client's resolver stands for that of the first server's host, which the packages replace with the server. In
    a cluster, it therefore meets both releases."""
    nodes = site.rng.sample(site.nodes, len(site.nodes))
    for node in nodes:
        install_on_server(site, node)
        deploy(site)
        if node is nodes[0]:
            install_resolver(site)
        site.settle()
        decisions.verify()


def upgrade(site):
    """One host is upgraded too early, so that both releases of the agent meet both releases of the server."""
    decisions = Decisions(site)
    early, *others = site.rng.sample(site.applications, len(site.applications))
    install_on_host(site, early)
    install_on_servers(site, decisions)
    for host in others:
        install_on_host(site, host)
    site.client = os.environ["ROLLCALL"]
    for service in (s for s in SERVICES if s.client == "run"):
        redeploy(site, service)
    site.settle()
    decisions.verify()
    decisions.end_drains()
    wait_for_port_checks(site)
    for instance in site.select(service=SHOP):
        wait_for_stated_id(site, instance)


UPGRADES = {"upgrade_standalone": upgrade, "upgrade_cluster": upgrade}


def add_client_container(site):
    """Lets the observer also look up names from a network namespace that cannot reach the host's loopback addresses."""
    host, container = site.client_host, Namespace()
    host.run("ip", "link", "add", "docker0", "up", "type", "veth", "peer", "name", "eth0", "netns",
             f"/proc/self/fd/{container.fd}", pass_fds=[container.fd])
    host.run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
    for command in ("link set lo up", "link set eth0 up", "address add 172.17.0.2/16 dev eth0",
                    "route add default via 172.17.0.1"):
        container.run("ip", *command.split())

    def look_up(name):
        with container:
            return look_up_with_glibc(name)

    site.observer.libraries["a container"] = look_up


def make_old_site(directory, rng, step):
    n_servers = 1 if step.endswith("standalone") else 3
    site = DrillSite(directory, rng, n_servers, old_programs(), services=(*SERVICES, SHOP, LEGACY))
    for host in site.applications:  # The new agent meets what the old one has saved.
        (host.directory / "state").mkdir(mode=0o700)
        host.agent.env["STATE_DIRECTORY"] = str(host.directory / "state")
    add_client_container(site)
    return site
