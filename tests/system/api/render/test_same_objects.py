"""The rollcall protocol, the native HTTP API and `rollcall --json` show each object with the same fields, in the same
order and with the same types."""

import http.client
import json

import pytest

from cli_process import CliProcess
from event_stream import EventStream
from listing import pairs
from resp_client import RespClient
from waiting import TIMEOUT_S, wait_until

CONFIG = """
[region eu]
subnets = 10.1.0.0/16
[region us]
subnets = 10.2.0.0/16
"""
RICH = """web 10.1.0.1,2001:db8::1 80 ID rich TTL 1h WEIGHT 3 PRIORITY 2 TAG blue TAG "a b" META k v META ports 1
    META "quo\\"te" "é" PORT stats 9/udp PORT admin 81 CHECK "ttl 1h" CHECK "ttl 2h tag=primary" AUTHOR remote:app
    REGION eu ADDR us 203.0.113.7 NODE n0 BOUND CLIENT 10.0.0.9 RENEW_TIMEOUT 3000 OWN_ADDRESS"""
SETUP = ["REGISTER " + " ".join(RICH.split()), "REPORT web rich PASSING fine", "REPORT web rich PASSING CHECK primary",
         "OVERRIDE web rich WEIGHT 7", "OVERRIDE web ANSWER all",
         "REGISTER web 10.2.0.2 80 ID plain TTL 0",
         "REGISTER web localhost 80 ID named TTL 1h",
         "REGISTER web 10.1.0.3 80 ID drained TTL 1h", "HOST 10.1.0.3 DRAIN disk",
         'REGISTER db 10.1.0.3 5432 ID a TTL 1h CHECK "ttl 1h"',
         'REGISTER cache 10.1.0.4 6379 ID a TTL 1h CHECK "ttl 1h"', "REPORT cache a PASSING",
         "REPORT cache a CRITICAL full", "REPORT cache a PASSING",
         "REGISTER gone 10.1.0.5 80 ID a TTL 1s", 'SILENCE db-* 1h "a move"']
# These advance between two requests, so only their types are compared.
CLOCKS = {"remaining_ms", "registered_ms", "since_ms"}


@pytest.fixture
def s(server):
    s = server(config=CONFIG, files={"static.json": '{"services": {"web": ["10.2.0.9:80"]}}'},
               options={"registry.services_dir": "{directory}"})
    with connect(s, 2) as client:
        for line in SETUP:
            reply = client.line(line)
            assert reply == "OK" or not isinstance(reply, str), f"{line}: {reply}"
    return s


def connect(s, version):
    client = RespClient((s.registry_host, s.registry_port))
    client.call("HELLO", version)
    return client


def resp(s, version, *command):
    with connect(s, version) as client:
        return client.call(*command)


def get(s, path):
    connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
    connection.request("GET", path)
    value = json.load(connection.getresponse())
    connection.close()
    return value


def cli(s, *args):
    return json.loads(s.cli("--json", *args).stdout)


def cli_lines(s, *args):
    return [json.loads(line) for line in s.cli("--json", *args).stdout.splitlines()]


def typed(value, clocks, key=None):
    """Makes types and the order of fields part of a comparison. Python would consider True equal to 1."""
    if isinstance(value, dict):
        return [(name, typed(item, clocks, name)) for name, item in value.items()]
    if isinstance(value, list) and key not in clocks:
        return "array", [typed(item, clocks) for item in value]
    return type(value).__name__, None if key in clocks else value


class AnyOf:
    def __init__(self, kind):
        self.kind = kind

    def __eq__(self, other):
        return isinstance(other, self.kind)


def as_resp2(value, clocks, key=None):
    """What a RESP2 client receives for a value: flat arrays for maps, and integers for booleans."""
    if key in clocks and value is not None:
        return AnyOf(type(value))
    if isinstance(value, dict):
        return [part for name, item in value.items() for part in (name, as_resp2(item, clocks, name))]
    if isinstance(value, list):
        return [as_resp2(item, clocks) for item in value]
    return int(value) if isinstance(value, bool) else value


def assert_same(over_http, over_resp3, over_resp2, from_cli, clocks=CLOCKS):
    assert over_http
    assert typed(over_resp3, clocks) == typed(over_http, clocks)
    assert typed(from_cli, clocks) == typed(over_http, clocks)
    assert over_resp2 == as_resp2(over_http, clocks)


def assert_command(s, over_http, command, from_cli):
    assert_same(over_http, resp(s, 3, *command), resp(s, 2, *command), from_cli)


def in_order_of(model, listing):
    """`rollcall ls` sorts what the server lists in any order."""
    def identity(item):
        return item.get("name"), item.get("host"), item.get("service"), item.get("id")

    return sorted(listing, key=lambda item: list(map(identity, model)).index(identity(item)))


def test_instances_checks_and_regions(s):
    wait_until(lambda: any(i.get("resolved") for i in cli(s, "ls", "web")), what="localhost is resolved")
    service = get(s, "/v1/services/web")
    assert_command(s, service["instances"], ["LIST", "web"], in_order_of(service["instances"], cli(s, "ls", "web")))
    rich = next(i for i in service["instances"] if i["id"] == "rich")
    assert rich["served"] is True and rich["draining"] is False and rich["file"] is None
    assert {"check_tags", "override_weight", "host_drain", "resolved"} <= {k for i in service["instances"] for k in i}
    assert_same(service["regions"], resp(s, 3, "REGIONS", "web"), resp(s, 2, "REGIONS", "web"), service["regions"])
    on_host = get(s, "/v1/host-instances/10.1.0.3")
    assert_command(s, on_host, ["HOST", "10.1.0.3"], in_order_of(on_host, cli(s, "ls", "--host", "10.1.0.3")))
    overrides = get(s, "/v1/overrides")
    assert_command(s, overrides, ["OVERRIDE"], in_order_of(overrides, cli(s, "ls", "--overrides")))


def test_services_alerts_and_silences(s):
    wait_until(lambda: resp(s, 3, "EXPLAIN"), what="the service gone has expired")
    services = get(s, "/v1/services")
    assert services[-1]["name"] == "gone"
    assert_same(services, *(resp(s, v, "LIST") + resp(s, v, "EXPLAIN") for v in (3, 2)),
                in_order_of(services, cli(s, "ls")))
    assert_command(s, get(s, "/v1/history"), ["EVENTS"], cli_lines(s, "events", "--alerts"))
    assert_command(s, get(s, "/v1/server")["silences"], ["SILENCE"], cli(s, "silence"))
    assert_command(s, resp(s, 3, "AUDIT"), ["AUDIT"], cli_lines(s, "events"))  # HTTP has no audit trail.


def test_snapshots_and_changes(s):
    n_present = len(cli(s, "ls", "web"))
    stream = EventStream(s, "?service=web")
    assert stream.next()[0] == "reset"
    with connect(s, 3) as three, connect(s, 2) as two, connect(s, 2) as subscriber, \
            CliProcess(s, "watch", "--json", "web") as watch:
        assert three.call("WATCH", "web") == two.call("WATCH", "web") == "OK"
        subscriber.call("SUBSCRIBE", "web")
        watch.wait_line("present", count=n_present)
        s.call("REPORT", "web", "rich", "CRITICAL", "CHECK", "primary")
        watch.wait_line('"kind":"tags"')
        n_frames = n_present + 2  # with "live" and the change
        events = [stream.next() for _ in range(n_frames)]
        over_http = [data for kind, data in events if kind != "live"]
        over_resp = [[f[2] for f in (c.read() for _ in range(n_frames)) if f[0] != "live"] for c in (three, two)]
        assert_same(over_http, *over_resp, [json.loads(line) for line in watch.lines()], clocks={"time_us"})
        assert typed(json.loads(subscriber.read()[2]), ()) == typed(over_http[-1], ())
    stream.close()


def test_results_of_writes(s):
    def over_http(method, path):
        connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
        connection.request(method, path)
        return json.load(connection.getresponse())

    for command, method, path in [("drain web rich", "PUT", "instances/web/plain?drain=yes"),
                                  ("drain --off web rich", "PUT", "instances/web/plain?drain=no"),
                                  ("drain --host 10.1.0.1", "PUT", "hosts/10.2.0.2?drain=yes"),
                                  ("drain --off --host 10.1.0.1", "PUT", "hosts/10.2.0.2?drain=no"),
                                  ("set --weight 4 web rich", "PUT", "instances/web/plain?weight=4"),
                                  ("set --reset web rich", "PUT", "instances/web/plain?reset=yes"),
                                  ("deregister web rich", "DELETE", "instances/web/plain")]:
        printed = cli(s, *command.split())
        assert typed(printed, {"safe_s"}) == typed(over_http(method, f"/v1/{path}"), {"safe_s"}), command


@pytest.mark.parametrize("name", ["web", "cache", "wbe"])
def test_explanations(s, name):
    wait_until(lambda: any(i.get("resolved") for i in cli(s, "ls", "web")), what="localhost is resolved")
    clocks = {"since_us", "text"}  # The sentence about an instance tells the age of its state.
    assert_same(get(s, f"/v1/explain/{name}"), *(resp(s, v, "EXPLAIN", name) for v in (3, 2)), cli(s, "explain", name),
                clocks)


def test_queries(s):
    with CliProcess(s, "queries", "--json", "--count", 1, "web") as reader:
        def has_printed():
            s.query(s.name("web"), "SRV")
            return reader.lines()

        [printed] = wait_until(has_printed, what="the client prints a query")
    readers = [lambda cursor: get(s, f"/v1/queries?name=web&cursor={cursor}")["queries"],
               lambda cursor: resp(s, 3, "QUERIES", "web", "CURSOR", cursor)["queries"],
               lambda cursor: pairs(resp(s, 2, "QUERIES", "web", "CURSOR", cursor))["queries"]]
    cursors = [get(s, "/v1/queries?name=web")["cursor"] for _ in readers]
    s.query(s.name("web"), "SRV")
    logged = [wait_until(lambda: read(cursor))[-1] for read, cursor in zip(readers, cursors)]
    assert_same(*logged, json.loads(printed), clocks={"time_us", "port", "answer"})


def test_nodes(cluster):
    node = cluster(nodes=2)[0]
    wait_until(lambda: any(n["leader"] for n in resp(node, 3, "NODES")), what="there is a leader")
    assert_command(node, get(node, "/v1/server")["nodes"], ["NODES"],
                   cli(node, "status", "cluster")["cluster"]["nodes"])
