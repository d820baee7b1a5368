"""The drill's upgrades. A schedule that begins with one of these steps starts on the programs of the previous
release, which are in ROLLCALL_TEST_OLD_RELEASE. Any other step may follow."""

import json
import os

from drill_site import SERVICES, Site
from drill_steps import deploy, redeploy, restart_agent_of


class Decisions:
    """What an operator has set up under the old release. Nothing repeats these commands, so a loss would show."""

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
        self.drained = site.rng.choice(site.select(name="db", has_tag=False))
        self.target = "db", f"{self.drained.address}:{self.drained.service.port}"
        site.admin("drain", "--wait", *self.target)
        self.drained.accept([])  # The judges now count its address as dead.
        site.instances.remove(self.drained)

    def verify(self):
        for node in self.site.nodes:
            self.verify_at(node)

    def verify_at(self, node):
        def ask(*words, token=self.site.credentials.token):
            return self.site.client_host.run(node.server.client, *self.site.client_options(token, [node]), *words)

        weights = {row["id"]: row.get("override_weight") for row in json.loads(ask("ls", "manual", "--json"))}
        assert weights == {"leased": 7, "permanent": None}, f"{node.name} has {weights}"
        ask("renew", "manual", "leased", token=self.tokens["kept"])
        assert "manual" in ask("silence"), f"{node.name} has lost the silence"
        assert "event=expired" not in node.server.log(), f"a lease has expired at {node.name}"
        try:
            ask("renew", "manual", "leased", token=self.tokens["revoked"])
        except OSError:
            return
        raise AssertionError(f"{node.name} accepts a revoked token")

    def end_drain(self):
        self.site.instances.append(self.drained)
        self.drained.accept(self.drained.names)
        self.site.admin("drain", "--off", *self.target)


def upgrade_server(site, node, programs):
    """Does what the package does: the new process takes over from the running one."""
    site.note(f"{node.name} is upgraded")
    node.server.use_programs(programs)
    with node.host:
        node.server.replace()


def upgrade_application_host(site, host, programs):
    """The package restarts the agent. A running `rollcall run` stays old until its next deployment."""
    site.note(f"{host.address} is upgraded")
    host.use_programs(programs)
    restart_agent_of(site, host)


def upgrade_resolver(site, programs):
    """The package restarts the local resolver. Its configuration and resolv.conf stay as they are. The drill has
    no socket units, so a handover keeps the sockets open in their place."""
    site.note("the client's resolver is upgraded")
    server = site.observer.resolver.server
    server.use_programs(programs)
    with site.client_host:
        server.replace()


def upgrade(site):
    """One host is upgraded too early, so that both releases of the agent meet both releases of the server. The client's
    resolver follows the first server, so in a cluster it meets both too."""
    programs = os.path.dirname(os.environ["ROLLCALLD"])
    decisions = Decisions(site)
    early, *others = site.rng.sample(site.applications, len(site.applications))
    upgrade_application_host(site, early, programs)
    nodes = site.rng.sample(site.nodes, len(site.nodes))
    for node in nodes:
        upgrade_server(site, node, programs)
        deploy(site)
        if node is nodes[0]:
            upgrade_resolver(site, programs)
        site.settle()
        decisions.verify()
    for host in others:
        upgrade_application_host(site, host, programs)
    site.client = os.environ["ROLLCALL"]
    for service in (s for s in SERVICES if s.client == "run"):
        redeploy(site, service)
    site.settle()
    decisions.verify()
    decisions.end_drain()


# The name of each step, with its number of servers.
UPGRADES = {"upgrade_standalone": 1, "upgrade_cluster": 3}


def make_old_site(directory, rng, step):
    programs = os.path.join(os.environ["ROLLCALL_TEST_OLD_RELEASE"], "1.2.0")
    return Site(directory, rng, UPGRADES[step], programs)
