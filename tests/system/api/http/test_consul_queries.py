"""The read side of the Consul API, and the outcomes that test_consul_interop.py recorded from Consul."""

import json
import random
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

import consul_compare
from consul_compare import get
from consul_reads import CATALOG, EXPRESSIONS, NODE
from http_client import count, http_request, register
from waiting import wait_until

INDEXED = ["health/service/web", "health/service/none", "health/checks/web", "health/state/any", "catalog/services",
           "catalog/service/web", "catalog/nodes", "catalog/node/none", "health/node/none", "services/web"]


@pytest.mark.parametrize("kind", ["reads", "writes", "watches"])
def test_outcomes_are_those_recorded_from_consul(server, kind):
    outcomes = getattr(consul_compare, kind)(server(options={"server.id": NODE}))
    wrong = consul_compare.unexpected(json.loads(consul_compare.recording(kind).read_text()), outcomes)
    assert not wrong, "\n".join(wrong)


# ── indexes ──

def indexes(s):
    """Returns the index of each endpoint, and checks that Lua can format all indexes in the responses."""
    found = []
    for path in INDEXED:
        _, headers, text = http_request(s, "GET", f"/v1/{path}?consistent")
        found.append(int(headers["x-consul-index"]))
        assert all(0 < int(n) < 10**14 for n in [found[-1], *re.findall(r'Index":(\d+)', text)]), path
    return found


@pytest.mark.parametrize("dev", [True, False], ids=["memory", "sqlite"])
@pytest.mark.invariant
def test_indexes_are_short_and_increase_across_a_crash(server, dev):
    s = server(dev=dev)
    for port in range(1, 20):
        assert register(s, "web", ID="web-1", Port=port, Check={"TTL": "1h"}) == 200
    before = indexes(s)
    s.kill()
    assert min(indexes(s.restart())) > max(before)


def test_indexes_are_short_and_shared_in_a_cluster(cluster):
    c = cluster(2)
    assert register(c[0], "web") == 200
    before = indexes(c[0])[0]
    assert indexes(c[1])[0] == before
    assert indexes(c[1].restart())[0] >= before


@pytest.mark.parametrize("index", ["1797520746255436", "1.7975207462554e%2B15", "3.59e+15", str(2**64 - 1)])
def test_a_client_with_a_long_index_receives_a_current_one(server, index):
    s = server()
    assert [int(http_request(s, "GET", f"/v1/{path}?index={index}")[1]["x-consul-index"]) for path in INDEXED] == \
        indexes(s)


# ── parameters that Consul 1.7.3 lacks or that depend on the configuration ──

@pytest.fixture(scope="module")
def catalog(module_server):
    s = module_server(options={"http.datacenter": "eu-1"})
    for path, body in CATALOG:
        assert http_request(s, "PUT", path, json.dumps(body))[0] == 200
    return s


def test_datacenter_name(catalog):
    for path in ("catalog/datacenters", "agent/self", "agent/services", "agent/service/web-1", "health/service/web"):
        text = json.dumps(get(catalog, f"{path}?dc=eu-1"))
        assert '"eu-1"' in text and '"dc1"' not in text
    assert http_request(catalog, "PUT", "/v1/catalog/deregister?dc=dc1", '{"Node": "far"}')[::2] == \
        (500, 'No path to datacenter "dc1": [http] datacenter is "eu-1"')


def test_other_scopes_are_refused(catalog):
    for name in ("ns", "partition", "peer", "sameness-group"):
        status, _, text = http_request(catalog, "GET", f"/v1/health/service/web?{name}=x")
        assert status == 400 and text.startswith(f'{name} "x" is not supported')
    assert http_request(catalog, "GET", "/v1/agent/services", headers={"X-Consul-Partition": "x"})[0] == 400
    assert len(get(catalog, "health/service/db?ns=default&partition=default&peer=&merge-central-config")) == 1


def test_near_lists_the_instances_of_a_node_first(catalog):
    for near, position in (("far", 0), ("_agent", -1)):
        assert get(catalog, f"catalog/service/web?near={near}")[position]["Node"] == "far"


def test_a_node_is_found_by_id(catalog):
    assert "db-5" in get(catalog, "catalog/node/" + get(catalog, "agent/self")["Config"]["NodeID"])["Services"]


def test_filter_selects_the_services_and_tags_of_the_catalog(catalog):
    assert get(catalog, "catalog/services?pretty&filter=ServicePort==8003") == {"web": ["v2"]}
    status, _, text = http_request(catalog, "GET", "/v1/catalog/services?filter=ServicePort==1+or+Prot==1")
    assert status == 400 and "'Prot==1': unknown selector" in text
    assert http_request(catalog, "GET", "/v1/agent/members?filter=Name==x")[0] == 400


def test_an_error_that_quotes_part_of_a_value_is_valid_utf8(catalog):
    assert "xéé" in http_request(catalog, "GET", "/v1/catalog/nodes?filter=x" + quote("é" * 100))[2]


@pytest.mark.soak
def test_damaged_filters_get_a_response(catalog):
    rng = random.Random(1)
    for _ in range(5000):
        text = list(rng.choice(EXPRESSIONS))
        for at in rng.choices(range(len(text)), k=rng.randint(1, 3)):
            text[at:at + rng.choice([0, 0, 1, 99])] = rng.choice('"`\\[](){}.*|^$-,x9 é') * rng.choice([1, 1, 2, 300])
        assert http_request(catalog, "GET", "/v1/health/service/web?filter=" + quote("".join(text)))[0] in (200, 400)


def random_pattern(rng, depth=2):
    def piece():
        atom = f"({random_pattern(rng, depth - 1)})" if depth and rng.random() < 0.3 else \
            rng.choice(["a", "b", ".", "[^a]", "[a-b1]", r"\d", r"\W", "^", "$"])
        return atom if atom in "^$" else atom + rng.choice(["", "", "", "*", "+", "?", "{2}", "{0,2}", "{2,}", "{0}"])
    return "|".join("".join(piece() for _ in range(rng.randint(1, 2))) for _ in range(rng.randint(1, 2)))


def test_regular_expressions_agree_with_python(server):
    s, rng = server(), random.Random(1)
    texts = {f"i{n}": "".join(rng.choices("aab1é", k=n % 5)) for n in range(15)}
    for key, text in texts.items():
        assert register(s, "web", ID=key, Meta={"k": text}) == 200
    for _ in range(300):
        pattern = rng.choice(["%s", "^(%s)$"]) % random_pattern(rng)
        assert get(s, "agent/services?filter=" + quote(f"Meta.k matches `{pattern}`")).keys() == \
            {key for key, text in texts.items() if re.search(pattern, text, re.ASCII)}, pattern


# ── replayed clients: the requests are derived from their source code, and the clients themselves do not run ──

REPLAYS = {  # (watched for changes, then read)
    "Fabio": ("health/state/any?consistent=", "catalog/service/web?consistent="),
    "APISIX": ("catalog/services?wait=60s", "catalog/service/web"),
    "grpc-consul-resolver": ("health/service/web?near=_agent&passing=1&stale=&tag=v1&wait=60000ms",) * 2,
    "Spring Cloud Consul": ("catalog/services?wait=60s&token=", "health/service/web?passing=true&tag=v1&token="),
}


@pytest.mark.parametrize("client", REPLAYS)
def test_replayed_watch_blocks_and_finds_an_instance(server, client):
    s, (watched, read) = server(), REPLAYS[client]
    index = "%.14g" % int(http_request(s, "GET", f"/v1/{watched}")[1]["x-consul-index"])  # Lua's number format
    with ThreadPoolExecutor() as pool:
        watch = pool.submit(get, s, f"{watched}&index={index}")
        wait_until(lambda: watch.done() or count(s, "http_waiting") == 1)
        assert register(s, "web", Tags=["v1"], Check={"TTL": "1h", "Status": "passing"}) == 200
        assert '"web"' in json.dumps(watch.result())
    assert '"10.0.0.1"' in json.dumps(get(s, read))
