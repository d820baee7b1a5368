"""The systems under test. Each gets a LAN of its own, and offers:

    register(host, schedule, port)   adds an instance
    boot(host)                       starts the system's programs on a host that has lost power
    name(schedule)                   the DNS name that clients use
    name_servers                     the hosts that answer queries"""

import json

from failover.systems import Consul, ConsulAgents, RollcallAgents

from .model import HEALTH_PATH, ROLE_PATH, STRICT_ROLE_PATH

TAG = "primary"


def checks(schedule, port):
    specs = [f"http://:{port}{HEALTH_PATH}"]
    if schedule.has_primary:
        specs.append(f"http://:{port}{ROLE_PATH} tag={TAG}")
    return specs


class ServerChecks:
    """Permanent instances, which the servers check. `layout` is Rollcall or RollcallCluster."""

    def __init__(self, layout, build, network, cleanup):
        self.servers = layout(network, cleanup, programs=build)
        self.name_servers = self.servers.name_servers

    def register(self, host, schedule, port):
        words = [word for spec in checks(schedule, port) for word in ("CHECK", spec)]
        self.servers.call(host, "REGISTER", schedule.name, host.address, port, "TTL", 0, *words)

    def boot(self, host):
        """The host runs nothing but its backend."""

    def name(self, schedule):
        name = f"{schedule.name}.{self.servers.domain}"
        return f"{TAG}.{name}" if schedule.has_primary else name


class AgentChecks(ServerChecks):
    def __init__(self, layout, build, network, cleanup):
        super().__init__(layout, build, network, cleanup)
        self.agents = RollcallAgents(self.servers)

    def register(self, host, schedule, port):
        self.agents.write(host, {"name": schedule.name, "port": port, "checks": checks(schedule, port)})

    def boot(self, host):
        self.agents.start(host)


class ConsulChecks:
    """Consul has no tag checks, so the role decides an instance's health. It would serve a standby that answers 429,
    so the check asks for 503, as Vault allows."""

    def __init__(self, interval, network, _cleanup):
        self.interval, self.name_servers = interval, [network.consul_host]
        self.agents = ConsulAgents(network)
        self.agents.join()

    def register(self, host, schedule, port):
        path = STRICT_ROLE_PATH if schedule.has_primary else HEALTH_PATH
        check = {"HTTP": f"http://{host.address}:{port}{path}", "Interval": self.interval}
        service = {"Name": schedule.name, "Address": host.address, "Port": port, "Check": check}
        self.agents.request(host, "PUT", "agent/service/register", json.dumps(service).encode())

    def boot(self, host):
        self.agents.start_client(host)

    def name(self, schedule):
        return f"{schedule.name}.{Consul.domain}"
