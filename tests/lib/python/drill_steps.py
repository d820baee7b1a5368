"""The steps of the drill. Each starts with a healthy site, draws its victims from site.rng, and repairs what it broke.

A step that kills a backend tells the judges how long the guides let its address stay in DNS. A fault lasts longer than
the lease and than those times, so the sleeps are the durations of faults."""

import contextlib
import json
import signal
import time

import cluster_failures
import cluster_faults
from certificates import reload
from cluster_faults import HEALING_S, NODES, PORT
from drill_judge import GROUP_WAIT_S, MARGIN_S, PAGED_S, RETURN_S, SAMPLE_S
from drill_site import SERVICES, Instance

# From rollcall-health(7), docs/health.md and docs/cluster.md.
EXIT_S = 0.5      # The process dies, and it has an HTTP check or is the child of `rollcall run`.
PROBED_S = 8      # The host dies, and the servers run the check.
SILENT_S = 13     # The host dies, and the servers have no check.
LAST_S = 40       # The name has no instance that works.
STRANGER_S = 15   # Another machine has taken the address and port of a dead host.
WANDER_S = 7      # Two servers are dead, and an agent tries them too before each report to the third.
PROMOTION_S = 6   # The primary's host freezes, and a replica is promoted.
LEASE_SLACK_S = 3

FAULT_S = 45
OUTAGE_S = PAGED_S + 3  # long enough that a missing page shows
REUSE_S = 15      # A dead host's address is given to another machine after this time.
RECONNECT_S = 15  # Clients and servers have found each other again after this time.


def is_spare(instance):
    return instance.service.count > 1


def one_host_s(instance):
    return PROBED_S if instance.service.client == "run" and instance.service.has_check else SILENT_S


def needed_host(site):
    """Returns a host on which some name has its only instance."""
    return site.rng.choice([i for i in site.instances if i.has_tag or not is_spare(i)]).host


def allow_dead(site, victims, spare_s, last_s=LAST_S):
    """A name must drop a victim sooner if it has another instance. `spare_s` maps a victim to that time."""
    surviving = {name for instance in site.instances if instance not in victims for name in instance.names}
    for instance in victims:
        for name in instance.names:
            site.allow([name], instance.address, spare_s(instance) if name in surviving else last_s)


def crash(site, instance, allowed_s):
    """The instance is the last resort of its tag, if it has one."""
    site.note(f"{instance} crashes")
    site.allow(instance.names[:1], instance.address, allowed_s)
    site.allow(instance.names[1:], instance.address, LAST_S)
    instance.signal_backend(signal.SIGKILL)
    instance.process.wait()


def recover(site, instance):
    site.note(f"{instance} starts")
    instance.start()


def withdraw(site, instance):
    site.note(f"{instance} stops")
    instance.retire()
    site.instances.remove(instance)


def disconnect(site, host):
    site.note(f"{host.address} stops responding")
    site.hosts.cut(host.network.number)


def power_off(site, hosts, spare_s=lambda instance: SILENT_S, last_s=LAST_S):
    victims = [instance for instance in site.instances if instance.host in hosts]
    allow_dead(site, victims, spare_s, last_s)
    for host in hosts:
        disconnect(site, host)
    for host in hosts:
        host.agent.kill()
    for instance in victims:
        instance.kill()


def lose_hosts(site, hosts):
    """Servers that hear no client may be the ones that are cut off, so they keep every address until a host is back."""
    is_blind = all(instance.host in hosts for instance in site.instances)
    power_off(site, hosts, last_s=OUTAGE_S + SILENT_S if is_blind else LAST_S)
    time.sleep(OUTAGE_S)
    for host in hosts:
        site.boot(host)


def restart_server(site, node, down_s=0):
    site.note(f"{node.name} stops")
    begin = time.monotonic()
    node.end()
    time.sleep(down_s)
    site.note(f"{node.name} starts")
    node.start()
    node.wait(HEALING_S)
    if len(site.nodes) == 1:  # A sample sends its queries a little after its time.
        site.record.downtimes.append((begin - SAMPLE_S, time.monotonic() + MARGIN_S))


def restart_servers(site):
    for node in site.nodes:
        restart_server(site, node)
        time.sleep(2)


@contextlib.contextmanager
def filtered(site, what, rule, sets=""):
    """Filters the packets that arrive at the servers."""
    site.note(f"begin: {what}")
    undo = [cluster_failures.add_rule(node.host, rule, "input", sets) for node in site.nodes]
    yield
    site.note(f"end: {what}")
    for step in undo:
        step()


def blocked(site, hosts):
    addresses = ", ".join(host.address for host in hosts)
    rule = f"ip saddr {{ {addresses} }} tcp dport {PORT} drop"
    return filtered(site, f"port {PORT} is blocked for {addresses}", rule)


def standalone(site):
    """As the first step of a schedule, this gives it a single server with SQLite."""
    assert len(site.nodes) == 1, "standalone must be the first step"


# ── ordinary life ──

def deploy(site):
    redeploy(site, site.rng.choice([s for s in SERVICES if s.tag != "primary"]))


def redeploy(site, service):
    """Replaces the instances of a service one by one, each with a new one on a free host."""
    for old in site.select(service=service):
        taken = [instance.host for instance in site.select(service=service)]
        new = Instance(service, site.rng.choice([h for h in site.applications if h not in taken]), old.has_tag)
        site.instances.append(new)
        recover(site, new)
        site.wait_served([new], 30)
        withdraw(site, old)


def reboot(site):
    host = site.rng.choice(site.applications)
    site.note(f"{host.address} shuts down")
    host.agent.stop(signal.SIGINT)
    elsewhere = {name for instance in site.instances if instance.host is not host for name in instance.names}
    for instance in site.select(host=host):
        site.allow(set(instance.names) - elsewhere, None, 0)  # The only instance is deregistered before it stops.
        site.allow(instance.names, instance.address, 0)  # A sample may resolve before the stop, and connect after it.
        instance.process.terminate()
    for instance in site.select(host=host):
        instance.process.wait()
    site.hosts.cut(host.network.number)
    time.sleep(site.rng.uniform(3, 10))
    site.boot(host)


def slow_backends(site):
    site.note("all backends take 1 s for each response")
    flags = [instance.state_path.with_suffix(".slow") for instance in site.instances]
    for flag in flags:
        flag.touch()
    time.sleep(10)
    for flag in flags:
        flag.unlink()
    time.sleep(70)  # The next 40 probes get a longer timeout, which would delay the next step's failover.


def crash_backend(site):
    """Nothing notices the crash of a daemon whose service file has no check, so that is left out."""
    instance = site.rng.choice(site.select(client="run") + site.select(client="agent", has_check=True))
    allowed_s = EXIT_S if is_spare(instance) or instance.service.client == "run" else LAST_S
    crash(site, instance, allowed_s)
    time.sleep(allowed_s + 5)
    recover(site, instance)


def lose_service(site):
    """The outage is long enough that it must send an alert."""
    [instance] = site.select(name="mail")
    crash(site, instance, EXIT_S)
    time.sleep(25)
    recover(site, instance)


def restart_a_server(site):
    restart_server(site, site.rng.choice(site.nodes))
    time.sleep(5)


def restart_agent(site):
    restart_agent_of(site, site.rng.choice(site.applications))


def restart_agent_of(site, host):
    site.note(f"the agent of {host.address} restarts")
    host.agent.stop()
    host.start_agent()


def lose_host(site):
    host = site.rng.choice(site.applications)
    power_off(site, [host], one_host_s)
    time.sleep(FAULT_S)
    site.boot(host)


# ── faults ──

def block_one_host(site):
    with blocked(site, [needed_host(site)]):
        time.sleep(FAULT_S)


def block_all_hosts(site):
    """A server restarts meanwhile, and a backend crashes."""
    instance = site.rng.choice(site.select(client="agent", has_check=True))
    with blocked(site, site.applications):
        time.sleep(FAULT_S)
        restart_server(site, site.rng.choice(site.nodes))
        time.sleep(5)
        allowed_s = SILENT_S if is_spare(instance) else LAST_S
        crash(site, instance, allowed_s)
        time.sleep(allowed_s + 5)
    time.sleep(RECONNECT_S)
    recover(site, instance)


def expire_certificates(site):
    """Open connections outlast a certificate, and a reload rejects an expired one, so the servers restart."""
    def issue(days):
        site.note(f"the servers' certificates are valid for {days} days")
        for node in site.nodes:
            site.credentials.ca.issue(site.directory / node.name, f"IP:{node.address},IP:127.0.0.1", days,
                                      usage="serverAuth")
    time.sleep(GROUP_WAIT_S)  # as in lose_each_server
    issue(0)
    restart_servers(site)
    time.sleep(FAULT_S + 10)
    issue(365)
    for node in site.nodes:
        reload(node.server)


def cut_off_drained(site):
    """The drained backend is in maintenance: its port is open and its check passes, but it accepts no requests."""
    instance = site.rng.choice([i for i in site.select(has_tag=False) if is_spare(i)])
    target = instance.service.name, f"{instance.address}:{instance.service.port}"
    site.admin("drain", "--wait", *target)
    instance.accept([])
    with blocked(site, [instance.host]):
        time.sleep(FAULT_S)
    time.sleep(RECONNECT_S)
    instance.accept(instance.names)
    site.admin("drain", "--off", *target)


def slow_handshakes(site):
    """Drops the data of each connection's first second, so that a handshake takes about 1.7 s. The restarts make all
    clients connect again, and the deployment shows that they can register."""
    young = "set young { type ipv4_addr . inet_service; flags dynamic, timeout; timeout 1s; };"
    addresses = ", ".join(host.address for host in site.applications)
    match = f"ip saddr {{ {addresses} }} tcp dport {PORT}"
    rule = (f"{match} tcp flags syn add @young {{ ip saddr . tcp sport }}; "
            f"{match} ip length > 100 ip saddr . tcp sport @young drop")
    with filtered(site, "TLS handshakes are slow", rule, young):
        restart_servers(site)
        time.sleep(FAULT_S)
        deploy(site)


def stall_backends(site):
    site.note("all backends stall for 8 s")
    for instance in site.instances:
        instance.signal_backend(signal.SIGSTOP)
    time.sleep(8)
    for instance in site.instances:
        instance.signal_backend(signal.SIGCONT)


def lose_each_server(site):
    """The local resolver prefers one of the servers, so each has its turn."""
    time.sleep(GROUP_WAIT_S)  # Each change of the leader would postpone the previous step's message by this time.
    for n in range(NODES):
        site.note(f"the host of node {n} loses power")
        power_on = cluster_failures.power_off(site, n)
        time.sleep(5)
        power_on()
        site.nodes[n].wait(HEALING_S)
        time.sleep(5)


def lose_two_servers(site):
    """One instance recovers and the other crashes while only the survivor can learn of it."""
    first, second = site.rng.sample(site.select(name="web"), 2)
    crash(site, first, EXIT_S)
    time.sleep(3)
    victims = site.rng.sample(range(NODES), 2)
    site.note(f"the hosts of nodes {victims} lose power")
    power_on = [cluster_failures.power_off(site, n) for n in victims]
    time.sleep(RECONNECT_S)
    recover(site, first)
    site.allow(first.names[1:], None, WANDER_S)
    time.sleep(WANDER_S + 2)
    crash(site, second, WANDER_S)
    time.sleep(15)
    recover(site, second)
    site.allow(second.names[1:], None, WANDER_S)
    time.sleep(WANDER_S + 2)
    site.note("the servers boot")
    site.allow(first.names[1:], None, RETURN_S + 2)  # They start with the stored state, until the agent's next report.
    for step in power_on:
        step()
    time.sleep(RECONNECT_S)


def lose_host_without_etcd(site):
    """The host has the most clients, which must not count as that many silent hosts."""
    site.note("etcd dies")
    start_etcd = cluster_failures.everywhere(cluster_faults.kill_member)(site, 0)
    time.sleep(5)
    host = max(site.applications, key=lambda host: len(site.select(host=host, client="run")))
    power_off(site, [host])
    time.sleep(FAULT_S)
    site.note("etcd starts")
    start_etcd()
    time.sleep(RECONNECT_S)
    site.boot(host)


def freeze_primary(site):
    """The primary's host stops responding, a replica is promoted, and the old primary returns as a replica."""
    [old] = site.select(name="db", has_tag=True)
    new = site.rng.choice(site.select(name="db", has_tag=False))
    allow_dead(site, [instance for instance in site.select(host=old.host) if instance is not old], one_host_s)
    site.allow(["db"], old.address, SILENT_S)
    site.allow(["primary.db"], old.address, PROMOTION_S)
    disconnect(site, old.host)
    site.note(f"{new} is promoted")
    new.set_role(True)
    time.sleep(16)
    old.set_role(False)
    time.sleep(4)
    site.note(f"{old} returns as a replica")
    site.hosts.plug(old.host.network.number)
    time.sleep(RECONNECT_S)


def overwrite_instance(site):
    """Another token registers an agent's ID with a dead address and a lease of 10 s."""
    instance = site.rng.choice(site.select(name="cache"))
    [row] = [row for row in json.loads(site.admin("ls", "cache", "--json")) if instance.address in row.values()]
    site.allow(["cache"], site.client_host.address, 10 + LEASE_SLACK_S)
    site.admin("register", "cache", site.client_host.address, "80", "--id", row["id"], "--ttl", "10s")
    time.sleep(20)


def lose_most_hosts(site):
    """Only the host of a replica survives, and nothing promotes it."""
    survivor = site.rng.choice(site.select(name="db", has_tag=False)).host
    lose_hosts(site, [host for host in site.applications if host is not survivor])


def lose_database_hosts(site):
    lose_hosts(site, [instance.host for instance in site.select(name="db")])


def lose_all_hosts(site):
    lose_hosts(site, site.applications)


def lose_tagged_hosts(site):
    """The canary spreads to three hosts, which die. Their tag has no other instance, but their service has one."""
    web = site.select(name="web")
    added = [Instance(web[0].service, host, has_tag=True)
             for host in site.applications if not site.select(name="web", host=host)]
    for instance in added:
        site.instances.append(instance)
        recover(site, instance)
    site.wait_served(added, 30)
    lose_hosts(site, [instance.host for instance in site.select(name="web", has_tag=True)])
    site.settle()
    for instance in added:
        withdraw(site, instance)


def reuse_address(site):
    """A host dies, and another machine gets its address and listens on its ports."""
    host = needed_host(site)
    power_off(site, [host], one_host_s, last_s=REUSE_S + STRANGER_S)
    arrival = time.monotonic() + REUSE_S
    for instance in site.select(host=host):
        instance.start_stranger()
    time.sleep(max(0, arrival - time.monotonic()))
    site.note(f"a stranger has {host.address}")
    site.hosts.plug(host.network.number)
    time.sleep(OUTAGE_S - REUSE_S)
    for instance in site.select(host=host):
        instance.kill()
    site.record.strangers[host.address].append((arrival, time.monotonic()))
    site.boot(host)


def fill_etcd(site):
    """A node restarts while etcd accepts no writes. Then a backend crashes, and another host dies."""
    site.note("etcd is full")
    free_etcd = cluster_failures.exceed_quota(site, 0)
    restart_server(site, site.rng.choice(site.nodes))
    time.sleep(5)
    instance = site.rng.choice(site.select(name="db", has_tag=False))
    host = site.rng.choice([host for host in site.applications if host is not instance.host])
    crash(site, instance, SILENT_S)
    power_off(site, [host])
    time.sleep(FAULT_S)
    site.note("etcd has space")
    free_etcd()
    recover(site, instance)
    site.boot(host)


def restart_during_block(site):
    """Each server in turn is down for long enough that the others adopt its silent instances. None may be lost."""
    with blocked(site, site.applications):
        time.sleep(site.rng.uniform(3, 5))  # The first one stops when it is about to notice the block.
        for node in site.nodes:
            restart_server(site, node, down_s=20)
        time.sleep(SILENT_S)
        site.wait_served(site.instances, RETURN_S)


def return_blocked(site):
    """The server is down for longer than a lease, and no client can reach it afterwards."""
    with blocked(site, site.applications):
        restart_server(site, site.nodes[0], down_s=35)
        time.sleep(FAULT_S)
        site.wait_served(site.instances, RETURN_S)


def return_late(site):
    restart_server(site, site.nodes[0], down_s=60)
    time.sleep(5)


ORDINARY = (deploy, reboot, slow_backends, crash_backend, lose_service, restart_a_server, restart_agent, lose_host)
FAULTS = (block_one_host, block_all_hosts, expire_certificates, cut_off_drained, slow_handshakes, stall_backends,
          freeze_primary, overwrite_instance, lose_most_hosts, lose_database_hosts, lose_all_hosts, lose_tagged_hosts,
          reuse_address)
CLUSTER_FAULTS = (lose_two_servers, lose_host_without_etcd, lose_each_server, fill_etcd, restart_during_block)
STANDALONE_FAULTS = (return_blocked, return_late)
UNEVENTFUL = (deploy, reboot, slow_backends, restart_a_server, restart_agent)  # These must send no alert.
