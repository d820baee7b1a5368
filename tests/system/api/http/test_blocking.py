"""Whenever the response to a blocking query changes, its index rises and the query returns. Nothing else wakes it."""

import json
import random

import pytest

import mixed_catalog
from certificates import reload
from consul_watch import Watch, read
from http_client import count, http_request, metrics, register
from mixed_catalog import ADDRESSES, ALL, DB, ROOT, WEB
from waiting import wait_until

CHECKS = [{"CheckID": name, "TTL": "1h", "Status": "passing"} for name in ("first", "second")]
OF_CHECKS = ["health/service/web", "health/checks/web", "health/state/any", "health/state/critical"]
PATHS = [*OF_CHECKS, "health/service/web?passing", "health/service/web?passing&tag=a", "health/service/db",
         "health/state/warning", "health/node/app1", "health/node/10.77.0.1", "catalog/service/web",
         "catalog/services", "catalog/services?filter=Node==app1", "catalog/nodes", "catalog/node/app1"]


@pytest.fixture
def tokens(tmp_path):
    (tmp_path / "tokens").write_text(mixed_catalog.TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    return {"access.tokens": tmp_path / "tokens"}


def put(s, path):
    assert http_request(s, "PUT", f"/v1/{path}")[0] == 200


def rename_datacenter(s):
    s.write("rollcalld.conf", "[http]\ndatacenter = eu-1\n")
    reload(s)


def watch_all(s, paths):
    watches = [Watch(s, path) for path in paths]
    wait_until(lambda: count(s, "http_waiting") == len(paths))
    return watches


def assert_woken(watches, s):
    for watch in watches:
        assert watch.result() != watch.before and read(s, watch.path)[0] > watch.index, watch.path


# ── random changes ──

def change(rng):
    """Adds instances with several checks, their reports, overrides and competing hosts to mixed_catalog.change."""
    service, n = rng.choice(["web", "web", "db"]), rng.randrange(2)
    host, token = ADDRESSES[n], rng.choice([ALL, WEB if service == "web" else DB])
    checks = ["CHECK", "ttl 1h", "CHECK", "ttl 2h", "CHECK", "ttl 3h tag=a"]
    claim = ["HOST_NAME", "app1", "HOST_ADDRESS", host, "HOLDER", f"h{n}"]
    report = ["REPORT", service, f"m{n}", rng.choice(["passing", "passing", "warning", "critical"]),
              "CHECK", rng.randint(1, 3)]
    request = rng.choice([
        *[["REGISTER", service, host, 82, "ID", f"m{n}", *checks, *claim]] * 3, *[report] * 10,
        ["DRAIN", service, f"m{n}", *rng.choice([[], ["OFF"]])], ["DEREGISTER", service, f"m{n}"],
        ["HOST", host, *rng.choice([["DRAIN", "disk"], ["DRAIN", "kernel"], ["OFF"]])],
        ["OVERRIDE", service, f"m{n}", rng.choice(["WEIGHT", "PRIORITY"]), rng.randint(1, 3)],
        *[None] * 6,
    ])
    if request is None:
        return mixed_catalog.change(rng)
    return ROOT if request[0] in ("HOST", "OVERRIDE") else token, host, request


def view(s, path, query):
    """Returns the index and the response without the checks' output, for which Consul does not wake either."""
    _, headers, text = http_request(s, "GET", f"/v1/{path}{'&' if '?' in path else '?'}{query}", token=ROOT)
    body = json.loads(text, object_hook=lambda members: {k: v for k, v in members.items() if k != "Output"})
    if isinstance(body, list):
        body.sort(key=json.dumps)
    return int(headers["x-consul-index"]), body


def assert_no_change_is_missed(servers, seed):
    rng, n_accepted = random.Random(seed), 0
    last = {(s, path): view(s, path, "consistent") for s in servers for path in PATHS}
    for _ in range(150):
        step = change(rng)
        n_accepted += mixed_catalog.apply(rng.choice(servers), *step)
        for (s, path), (old_index, old_body) in last.items():
            index, body = view(s, path, "consistent")
            if body != old_body and index == old_index:  # The change may still be on its way to the store.
                index, body = view(s, path, f"index={index}&wait=5s")
            assert index > old_index or (index, body) == (old_index, old_body), (path, step)
            last[s, path] = index, body
    assert n_accepted > 75


@pytest.mark.parametrize("seed", range(3))
def test_no_change_is_missed(server, tokens, seed):
    assert_no_change_is_missed([server(options=tokens, dev=seed != 0)], seed)


def test_no_change_is_missed_in_a_cluster(cluster, tokens):
    assert_no_change_is_missed(list(cluster(2, options=tokens)), 3)


# ── changes without a revision ──

@pytest.mark.parametrize("cause", ["agent/service/maintenance/web?enable=true", "hosts/10.0.0.1?drain=yes",
                                   "agent/check/fail/first"])
@pytest.mark.parametrize("is_cluster", [False, True], ids=["standalone", "cluster"])
def test_check_of_an_instance_that_is_out_anyway(server, cluster, is_cluster, cause):
    s = cluster(1)[0] if is_cluster else server()
    assert register(s, "web", Checks=CHECKS) == register(s, "db") == 200
    put(s, cause)
    other = read(s, "health/service/db")[0]
    for status in ["fail", "pass"] * 5:  # The check becomes too noisy for the store.
        watches = watch_all(s, OF_CHECKS)
        put(s, f"agent/check/{status}/second")
        assert_woken(watches, s)
    assert cause.startswith("hosts") or read(s, "health/service/db")[0] == other


def test_new_reason_for_the_drain_of_a_host(server):
    s = server()
    assert register(s, "web") == 200
    s.call("HOST", "10.0.0.1", "DRAIN", "disk")
    watches = watch_all(s, OF_CHECKS)
    s.call("HOST", "10.0.0.1", "DRAIN", "kernel")
    assert_woken(watches, s)


def test_node_that_stops_leaves_the_list(cluster):
    c = cluster(2, options={"etcd.node_grace": "5s"})
    c[1].stop()
    wait_until(lambda: metrics(c[0])["rollcall_cluster_nodes"] == 1)
    watch = Watch(c[0], "health/state/any?consistent")
    assert [check["Node"] for check in watch.result()] == ["n0"]


def test_reload_wakes_only_for_what_it_changes(server):
    s = server(config="")
    assert register(s, "web") == 200
    watches = watch_all(s, ["health/service/web", "catalog/nodes"])
    reload(s)
    assert count(s, "http_waiting") == 2
    rename_datacenter(s)
    assert_woken(watches, s)


# ── the opposite error ──

@pytest.mark.parametrize("dev", [True, False], ids=["memory", "sqlite"])
def test_a_change_wakes_once_and_a_heartbeat_never(server, dev):
    s = server(dev=dev)
    assert register(s, "web", Checks=CHECKS) == 200
    for status in "fail", "warn", "pass":
        watch, = watch_all(s, ["health/service/web"])
        put(s, f"agent/check/{status}/first")
        index, body = read(s, watch.path)
        assert (index, body) == (watch.index + 2, watch.result())  # That is one revision.
        put(s, f"agent/check/{status}/first?note=again")
        assert [read(s, path)[0] for path in OF_CHECKS] == [index] * len(OF_CHECKS)


def test_index_that_one_node_has_counted_blocks_at_another(cluster):
    """A client behind a load balancer would otherwise get an immediate response from each node in turn."""
    c = cluster(1)
    other = c.add("n1", config="")
    assert register(c[0], "web", Checks=CHECKS) == 200
    put(c[0], "agent/check/fail/first")
    for status in ["fail", "pass"] * 5:
        put(c[0], f"agent/check/{status}/second")
        index = read(c[0], "health/service/web")[0]
    assert index > read(other, "health/state/any?consistent")[0]
    watch = Watch(other, "health/service/web", index=index)
    wait_until(lambda: count(other, "http_waiting") == 1)
    rename_datacenter(other)
    assert watch.result()[0]["Node"]["Datacenter"] == "eu-1"


def test_outage_of_etcd_wakes_nobody(cluster):
    """The second node starts to probe the instance, and stops again."""
    c = cluster(2, options={"etcd.stale_after": "3s"})
    host, port = c[0].http.split(":")
    check = {"TCP": c[0].http, "Interval": "1s", "Status": "passing"}
    assert register(c[0], "web", Address=host, Port=int(port), Check=check) == 200
    index = read(c[1], "health/service/web?consistent")[0]
    c.etcd.members[0].pause()
    wait_until(lambda: read(c[1], "health/checks/web")[1][0]["Output"])
    assert read(c[1], "health/service/web")[0] == index
    c.etcd.members[0].resume()
    wait_until(lambda: not read(c[1], "health/checks/web")[1][0]["Output"])
    assert read(c[1], "health/service/web")[0] == index
