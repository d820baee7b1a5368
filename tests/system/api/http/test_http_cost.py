"""A request about one host, or for the failed checks, costs no more in a larger registry, and watchers share a list."""

import itertools
import json

import pytest

from consul_hosts import TTL
from consul_watch import Watch, read
from http_client import count, http_request
from instruction_count import Counter
from waiting import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.no_sanitizer]
FEW, MANY, PLAIN, WATCHERS = 10, 300, 2000, 8
UNTRIED = ("rollcall-port-check", "no")  # The SYNs for other instances would count towards a request.


def address(host):
    return f"10.0.{host // 250}.{host % 250 + 1}"


def call(s, host, method, path, body=None):
    headers = {"X-Forwarded-For": address(host)}
    assert http_request(s, method, f"/v1/{path}", body and json.dumps(body), headers=headers)[0] == 200


def register(s, host, name="web"):
    call(s, host, "PUT", "agent/service/register", {"Name": name, "Port": 80, "Check": TTL, "Meta": dict([UNTRIED])})
    s.call("HOSTINFO", f"agent{host}", f"host{host}", address(host), "4.0.0", "fresh")


def cost_of_change(counted, path, n_watchers, change, wakes=True):
    s = counted.server
    watches = [Watch(s, path) for _ in range(n_watchers)]
    wait_until(lambda: count(s, "http_waiting") == n_watchers)

    def action():
        change()
        for watch in watches if wakes else []:
            assert watch.result() != watch.before
        call(s, 0, "GET", "agent/self")  # The woken queries have had their turns.

    cost = counted.of_server(action)
    for watch in watches:
        watch.connection.close()
    wait_until(lambda: count(s, "http_waiting") == 0)
    return cost


def costs(counted):
    s, host = counted.server, address(3)

    def repeated(method, *paths):
        return counted.of_server(lambda: [call(s, 3, method, path) for path in paths * 3])

    found = {path: repeated("GET", path) for path in (
        "agent/services", "agent/checks", "agent/health/service/name/web", "agent/service/web", f"catalog/node/{host}",
        f"health/node/{host}", "health/node/none", f"host-instances/{host}", "health/state/critical")}
    found["FIND"] = counted.of_server(lambda: [counted.client.call("FIND", "", host) for _ in range(3)])
    found["heartbeat"] = repeated("PUT", "agent/check/pass/service:web")
    found["drain"] = repeated("PUT", f"hosts/{host}?drain=yes", f"hosts/{host}?drain=no")
    found["watchers of failures"] = cost_of_change(counted, "health/state/critical", WATCHERS,
                                                   lambda: call(s, 3, "PUT", "agent/check/fail/service:web"))
    call(s, 3, "PUT", "agent/check/pass/service:web")
    found["watchers of nodes"] = cost_of_change(counted, "catalog/nodes", WATCHERS, lambda: register(s, 3, "db"), False)
    call(s, 3, "PUT", "agent/service/deregister/db")
    return found


@pytest.mark.seconds(180)
def test_cost_follows_the_result(server, tmp_path):
    counted = Counter(tmp_path)
    s = counted.start(server)
    for host in range(FEW):
        register(s, host)
    small = costs(counted)
    for host in range(FEW, MANY):
        register(s, host)
    others = s.redis().pipeline(transaction=False)  # They are cheap to add, and show a walk that does little for each.
    for k in range(PLAIN):
        others.execute_command("REGISTER", f"other-{k // 4}", "10.1.0.1", k + 1, "META", *UNTRIED)
    others.execute()
    ratios = {name: cost / small[name] for name, cost in costs(counted).items()}
    assert [name for name, ratio in ratios.items() if ratio > 1.5] == [], ratios

    for k, path in enumerate(["catalog/nodes", "health/state/any"]):
        one, several = (cost_of_change(counted, path, n, lambda host=MANY + 2 * k + (n > 1): register(s, host))
                        for n in (1, WATCHERS))
        assert several < 3 * one, path


def test_a_list_costs_little_for_the_instances_that_it_omits(server, tmp_path):
    counted = Counter(tmp_path)
    s = counted.start(server)

    def fill(ports):
        pipeline = s.redis().pipeline(transaction=False)
        for host, port in itertools.product(range(40), ports):
            pipeline.execute_command("REGISTER", "web", address(host), port, "META", *UNTRIED, "CHECK", "ttl 1h",
                                     "HOST_NAME", f"host{host}", "HOST_ADDRESS", address(host))
        pipeline.execute()

    def cost(path):
        return counted.of_server(lambda: call(s, 0, "GET", path))

    fill([1])
    cost("health/service/web")  # The first request also resolves symbols.
    one_entry_each = cost("catalog/service/web")
    nodes = cost("catalog/nodes")
    fill(range(2, 11))
    assert cost("catalog/nodes") < min(one_entry_each, 1.05 * nodes)
    assert cost("catalog/nodes?filter=Node==none") < 0.5 * nodes
    for path, rejects_all in (("health/service/web", ["Service.Port==99", "Checks.Status==warning"]),
                              ("health/checks/web", ["Status==warning"]), ("catalog/service/web", ["ServicePort==99"])):
        whole = cost(path)
        for expression in rejects_all:
            assert cost(f"{path}?filter={expression}") < 0.5 * whole, expression


def test_a_narrow_token_pays_nothing_for_the_nodes_that_it_cannot_see(server, tmp_path):
    (tmp_path / "tokens").write_text("root root-12345678 admin\ndb db-123456789 read=db\n")
    (tmp_path / "tokens").chmod(0o600)
    counted = Counter(tmp_path)
    s = counted.start(server, options={"access.tokens": tmp_path / "tokens"})
    counted.client.call("AUTH", "root-12345678")

    def fill(service, hosts):
        for host in hosts:
            counted.client.call("REGISTER", service, address(host), 0, "HOST_NAME", f"host{host}")

    def fetch():
        assert len(read(s, "catalog/nodes", "db-123456789")[1]) == 2

    fill("db", [0])
    fill("web", [1])
    fetch()
    few = counted.of_server(fetch)
    fill("web", range(2, 1000))
    assert counted.of_server(fetch) < 1.2 * few
