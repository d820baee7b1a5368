"""The operations, by scene. They run in this order. Each leaves the registry as it was, or restarts the server.

A row has its scale, the step that is timed, and what Consul does for the same result. The steps `before` and `after`
are not timed; `after` usually proves that a change has happened by undoing it."""

from collections import namedtuple

from . import scenes
from .steps import (FILES, HTTP, PROTOCOL, Each, client, command, distant, eventually, get, open_blocking,
                    open_commands, open_requests, over_tls, put, receive, reload, request, sequence, set_aside, stream,
                    until, verify)
from .subjects import LARGE, PER_HOST, SMALL

# The result is about one instance, host or token; about the service web; or about everything.
ONE, WEB, ALL = "one", "web", "all"
SAME = object()  # Consul gets the same steps.
BOTH = (SMALL, LARGE)

# With `is_elapsed`, the elapsed time is judged too.
Row = namedtuple("Row", "scale step consul before after layouts is_elapsed", defaults=(None, (), (), BOTH, False))

UNTIMED = {  # These have no row.
    "rollcall agent": "`make bench-agent`", "rollcall cluster": "sets up a host", "rollcall resolver": "sets up a host",
    **{f"GET /v1/agent/{path}": "the same as PUT" for path in (
        "check/deregister/{check}", "check/fail/{check}", "check/pass/{check}", "check/warn/{check}",
        "service/deregister/{service}", "service/maintenance/{service}")}}

HOST = "10.0.1.1"
IN_WEB, IN_ALL = Each("1.2.3", "web"), Each("1.2.3", "n")  # Each instance has this version.
X = {"Name": "web", "ID": "x", "Address": "10.250.0.1", "Port": 80, "Check": {"TTL": "1h"}}
NODE = {"Node": "new", "Address": "10.250.0.2", "Service": {"Service": "web", "ID": "y", "Port": 80}}
CHECK = {"Name": "c", "ID": "c", "ServiceID": "i0", "TTL": "1h"}

add, remove = command("REGISTER web 10.250.0.1 80 ID x", r"\nx\r"), command("DEREGISTER web x", "^:1")
is_gone = command("DEREGISTER web x", "^:0")
drain, undrain = command("DRAIN web i10", r"^:\d"), command("DRAIN web i10 OFF", "^[:+]")
drain_host, undrain_host = command(f"HOST {HOST} DRAIN", "^[:*]"), command(f"HOST {HOST} OFF", "^[:*+]")
is_drained = command(f"HOST {HOST}", r"\nserved\r\n:0")
is_served = command(f"HOST {HOST}", Each("\nserved\r\n:1", "per_host"))
recover = [command(f"HOST {HOST}", "warning"), command("REPORT web i10 PASSING", "OK")]
reset, reset_answer = command("OVERRIDE web i10 RESET", "^:1"), command("OVERRIDE web RESET", "^:1")
add_canary = command("REGISTER web 10.250.0.3 80 ID z TAG canary REGION eu", r"\nz\r")
remove_canary = command("DEREGISTER web z", "^:1")
share, unshare = command("GROUP web TAG canary SHARE 10", "^[:*]"), command("GROUP web TAG canary RESET", "^:1")
undrain_tag, undrain_region = command("GROUP web TAG canary OFF", "^:1"), command("GROUP * REGION eu OFF", "^:1")
crowd = [open_commands("PING", 5000), receive("PONG"), set_aside]
unsilence = command("SILENCE web 0", "")
crash = [command("REGISTER gone$serial 10.250.0.1 80 ID x", "x"), command("DEREGISTER gone$serial x CRASHED", "^:1")]

# ── Consul's API; other rows name these as their counterparts ──

register, deregister = put("/v1/agent/service/register", X), put("/v1/agent/service/deregister/x")
has_x, lacks_x = get("/v1/agent/service/x", "10.250.0.1"), request("GET /v1/agent/service/x", status=404)
passing, failing = put("/v1/agent/check/pass/service:i0"), put("/v1/agent/check/fail/service:i0")
add_node, remove_node = put("/v1/catalog/register", NODE, "true"), put("/v1/catalog/deregister", {"Node": "new"})
add_check, remove_check = put("/v1/agent/check/register", CHECK), put("/v1/agent/check/deregister/c")


def maintenance(path, is_enabled):
    return put(f"/v1/agent/{path}?enable={str(is_enabled).lower()}")


def own_health(status):
    return request("GET /v1/agent/health/service/id/i0", status=status)


def read(scale, target, expected):
    return Row(scale, get(target, expected), SAME)


def write(step, before=(), after=()):
    return Row(ONE, step, SAME, before, after)


def watchers(count, target, what, change, marker, after, is_required=True):
    step = sequence(f"GET {target}: {count:,} watchers, {what}", change, receive(marker, is_required))
    return Row(ALL if "nodes" in target else ONE, step, SAME, [open_blocking(target, count)], after, (SMALL,))


REGISTER = write(register, after=[has_x, deregister])
DEREGISTER = write(deregister, [register], [lacks_x])
HEARTBEAT = write(passing, after=[own_health(200)])
REPORT = write(put("/v1/agent/check/warn/service:i0"), after=[own_health(429), passing])
DRAIN = write(maintenance("service/maintenance/i0", True),
              after=[own_health(503), maintenance("service/maintenance/i0", False)])
UNDRAIN = write(maintenance("service/maintenance/i0", False), [DRAIN.step], [own_health(200)])
DRAIN_HOST = write(maintenance("maintenance", True),
                   after=[get("/v1/agent/checks", "_maintenance"), maintenance("maintenance", False)])
SERVICE = read(WEB, "/v1/health/service/web", IN_WEB)
SERVICES = read(ALL, "/v1/catalog/services", Each("blue", "services"))
NODES = read(ALL, "/v1/catalog/nodes", Each('"Node"', "hosts"))
ONE_NODE = read(ONE, "/v1/catalog/node/host1", '"Port": ?1009')
CHECKS = read(ALL, "/v1/health/state/any", Each('"CheckID"', "n"))
CRITICAL = read(ONE, "/v1/health/state/critical", r"^\[\]")
LEADER = read(ONE, "/v1/status/leader", r":\d")
SELF = read(ONE, "/v1/agent/self", "Datacenter")

CONSUL_API = [
    REGISTER, DEREGISTER, HEARTBEAT, REPORT, DRAIN, UNDRAIN, DRAIN_HOST,
    write(failing, after=[own_health(503), passing]),
    write(put("/v1/agent/check/update/service:i0", {"Status": "warning"}), after=[own_health(429), passing]),
    write(add_check, after=[own_health(503), remove_check]),
    write(remove_check, [add_check], [own_health(200)]),
    write(add_node, after=[get("/v1/catalog/node/new", "10.250.0.2"), remove_node]),
    write(remove_node, [add_node], [get("/v1/catalog/node/new", "^null")]),
    SERVICE, SERVICES, NODES, ONE_NODE, CHECKS, CRITICAL, LEADER, SELF,
    read(WEB, "/v1/health/service/web?passing&tag=blue&near=_agent", IN_WEB),
    read(WEB, "/v1/health/service/web?tag=none", r"^\[\]"),
    read(WEB, "/v1/health/service/web?filter=Service.Port==1000", '"i0"'),
    read(WEB, '/v1/health/service/web?filter=Checks.Status==critical%20or%20Node.Node==host1', 'i10"'),
    read(WEB, "/v1/health/service/web?filter=blue%20in%20Service.Tags", IN_WEB),
    read(WEB, "/v1/catalog/service/web?filter=ServiceMeta.rack==r8", r"^\[\]"),
    read(WEB, "/v1/health/checks/web?filter=Status==critical", r"^\[\]"),
    read(ALL, "/v1/catalog/nodes?filter=Node==host1", '"host1"'),
    read(WEB, "/v1/health/checks/web", Each('"CheckID"', "web")),
    read(WEB, "/v1/catalog/service/web", IN_WEB),
    read(ONE, "/v1/health/node/host1", "i19"),
    read(ONE, "/v1/catalog/node-services/host1", '"Port": ?1009'),
    read(ONE, "/v1/catalog/datacenters", "dc1"),
    read(ONE, "/v1/agent/services", '"i9"'),
    read(ONE, "/v1/agent/services?filter=Port==1009", '"i9"'),
    read(ONE, "/v1/agent/service/i0", "1.2.3"),
    read(ONE, "/v1/agent/checks", "service:i9"),
    read(ONE, "/v1/agent/health/service/name/web", '"i0"'),
    read(ONE, "/v1/agent/health/service/id/i0", '"i0"'),
    read(ONE, "/v1/agent/members", '"Addr"'),
    read(ONE, "/v1/status/peers", r":\d"),
    Row(ALL, get("/v1/catalog/services?filter=ServicePort==1000", '"web"')),  # Consul 1.7 ignores this filter.
    *(Row(ONE, request(f"GET /v1/kv/{key}", status=404), SAME) for key in ("key", "?recurse")),
    Row(ONE, over_tls("/v1/health/node/host1", "i19"), SAME),
    Row(WEB, over_tls("/v1/health/service/web", IN_WEB), SAME),
    watchers(1000, "/v1/health/service/web", "a new instance", register, "10.250.0.1", [deregister]),
    watchers(100, "/v1/health/state/critical", "a failure", failing, "service:i0", [passing]),
    watchers(100, "/v1/catalog/nodes", "a new node", add_node, "10.250.0.2", [remove_node]),
    watchers(100, "/v1/catalog/nodes", "no new node", register, '"host1"',
             [add_node, receive('"host1"'), remove_node, deregister], is_required=False)._replace(scale=ONE),
    Row(ALL, sequence("GET /v1/catalog/nodes: 100 watchers reach their time limit", register, receive('"host1"')), SAME,
        [open_blocking("/v1/catalog/nodes", 100, "1s")], [deregister], (SMALL,)),
    watchers(100, "/v1/catalog/services", "a new tag", put("/v1/agent/service/register", X | {"Tags": ["fresh"]}),
             "fresh", [deregister])._replace(scale=ALL),
]


# ── the protocol ──

def each_instance(title, form, reply):
    return sequence(title, lambda s: verify(s, s.for_each(form, range(PER_HOST, s.n)), reply), interface=PROTOCOL)


def client_hellos(s):
    for _ in range(500):
        s.send(s.https, (s.keys / "hello").read_bytes())


def with_canary(scale, step, *after):
    return Row(scale, step, None, [add_canary], [*after, remove_canary])


def subscribers(title, opening, ready, interface):
    step = sequence(f"{title}: 1,000 watchers, a new instance", add, receive("10.250.0.1"), interface=interface)
    return Row(ONE, step, None, [opening, receive(ready)], [remove], (SMALL,))


COMMANDS = [
    Row(ONE, add, REGISTER, after=[remove]),
    Row(ONE, remove, DEREGISTER, [add]),
    Row(ONE, command("RENEW web i10", "^:3600"), HEARTBEAT),
    Row(ONE, command("HEARTBEAT h0000001", r"^:\d"), HEARTBEAT),
    Row(ONE, command("REPORT web i10 WARNING", "OK"), REPORT, after=recover),
    Row(ALL, each_instance("RENEW of each instance, pipelined", "RENEW {}", "^:3600")),
    Row(ALL, each_instance("REPORT of each instance, pipelined", "REPORT {} PASSING", "OK")),
    Row(ONE, drain, DRAIN, after=[is_drained, undrain]),
    Row(ONE, undrain, UNDRAIN, [drain], [is_served]),
    Row(ONE, drain_host, DRAIN_HOST, after=[is_drained, undrain_host]),
    Row(ONE, command(f"HOST {HOST}", "i19"), ONE_NODE),
    Row(ONE, command(f"HOST {HOST} SERVICES", "^[*]")),
    Row(ONE, command("AGENT qblyb9kf", "x-qblyb9kf"), None,
        [command("REGISTER web 10.250.0.1 80 ID x-qblyb9kf", "x")], [command("DEREGISTER web x-qblyb9kf", "^:1")]),
    Row(ONE, command(f"HOSTINFO h0000001 host1 {HOST} 4.0.$serial fresh", ""),
        after=[command("HOSTS", r"4\.0\.$serial\r")]),
    Row(ALL, command("HOSTS", Each("\nversion\r", "hosts")), NODES),
    Row(ONE, command("OVERRIDE web i10 WEIGHT 5", "^:0"), after=[reset]),
    Row(WEB, command("OVERRIDE web ANSWER one", "^:0"), after=[reset_answer]),
    with_canary(WEB, share, unshare),
    with_canary(WEB, command("GROUP web TAG canary DRAIN", r"^:\d"), undrain_tag),
    with_canary(ALL, command("GROUP * REGION eu DRAIN", r"^:\d"), undrain_region),
    Row(WEB, sequence("REGISTER in a service with a share", add), None, [add_canary, share],
        [remove, unshare, remove_canary]),
    Row(ALL, command("DRAINS", "i10"), None, [drain], [undrain]),
    Row(ALL, command("LIST", Each("\nregistered\r", "services")), SERVICES),
    Row(WEB, command("LIST web", IN_WEB), SERVICE),
    Row(WEB, command("LIST web SECRETS CONSISTENT", IN_WEB), SERVICE),
    Row(ONE, command('FIND i10 "" web CONSISTENT', r"\ni10\r")),
    Row(ONE, command(f'FIND "" {HOST}', "i19"), ONE_NODE),
    Row(ALL, command("EXPLAIN wbe", "web")),
    Row(WEB, stream("WATCH web", "\r\nlive\r\n"), SERVICE),
    Row(ALL, stream("WATCH", "\r\nlive\r\n"), CHECKS),
    subscribers("WATCH web", open_commands("WATCH web", 1000), "\r\nlive\r\n", PROTOCOL),
    subscribers("SUBSCRIBE web", open_commands("SUBSCRIBE web", 1000), "web", PROTOCOL),
    Row(ONE, sequence("WATCH web, beside 5,000 connections", stream("WATCH web", "\r\nlive\r\n")), SERVICE,
        crowd, layouts=(SMALL,)),
    Row(ONE, stream("PSUBSCRIBE w*", "psubscribe")),
    Row(ONE, stream("UNSUBSCRIBE", "unsubscribe")),
    Row(ONE, stream("PUNSUBSCRIBE", "punsubscribe")),
    Row(ONE, command("EVENTS COUNT 10", "gone"), before=crash),
    Row(ALL, command("EVENTS gone$serial SINCE 1h UNTIL 0s", r"^\*"), before=crash),
    Row(ONE, command("AUDIT COUNT 10", "gone"), before=crash),
    Row(ALL, command("AUDIT SINCE 1d", "gone"), before=crash),
    Row(ONE, command("ALERTS DISMISS gone$serial", "^:1"), before=crash),
    Row(ONE, command("SILENCE web 1h", ""), after=[command("SILENCE", "web"), unsilence]),
    Row(ONE, command("QUERIES * TOP", "nxdomains")),
    Row(ONE, command("CALLERS web", "since_us")),
    Row(ONE, command("INFO", "instances:"), SELF),
    Row(ONE, command("PING", "PONG"), LEADER),
    *(Row(ONE, command(line, expected)) for line, expected in (
        ("OVERRIDE", r"^\*0"), ("NODES", r"^\*0"), ("SHARED", "version"), ("FLUSH", "^:0"), ("HELP", "REGISTER"),
        ("ECHO x", "x"), ("CLIENT ID", r"^:\d"), ("SELECT 0", "OK"), ("CONFIG GET *", r"^\*"),
        ("COMMAND DOCS", "(?i)register"))),
    *(Row(ONE, stream(line, marker)) for line, marker in (("HELLO 3", "proto"), ("RESET", "RESET"), ("QUIT", "OK"))),
]

# ── the native HTTP API ──

NATIVE = [
    Row(ALL, get("/v1/services", Each('"registered"', "services")), SERVICES),
    Row(WEB, get("/v1/services/web", IN_WEB), SERVICE),
    Row(WEB, get("/v1/services/web?routing", "share_ppm"), SERVICE),
    Row(WEB, get("/v1/forecast?service=web&id=i10", "will have")),
    Row(ALL, get("/v1/instances", IN_ALL), CHECKS),
    Row(ALL, get("/v1/hosts", Each('"version"', "hosts")), NODES),
    Row(ONE, get(f"/v1/host-instances/{HOST}", "i19"), ONE_NODE),
    Row(ALL, get("/v1/prometheus", IN_ALL), CHECKS),
    Row(WEB, get("/v1/prometheus/web", IN_WEB), SERVICE),
    Row(WEB, request("POST /v3/discovery:endpoints", Each("socket", "web"), {"resource_names": ["web"]}), SERVICE),
    Row(ALL, get("/metrics", 'service="')),
    Row(ONE, put("/v1/instances/web/i10?drain=yes"), DRAIN, after=[is_drained, undrain]),
    Row(ONE, put("/v1/instances/web/i10?weight=5"), after=[reset]),
    Row(WEB, put("/v1/services/web?answer=one"), after=[reset_answer]),
    with_canary(WEB, get("/v1/tags/web/canary", "10.250.0.3")),
    with_canary(ALL, get("/v1/regions/eu", "10.250.0.3")),
    with_canary(WEB, put("/v1/tags/web/canary?share=10"), unshare),
    with_canary(ALL, put("/v1/regions/eu?drain=yes"), undrain_region),
    Row(ONE, request("DELETE /v1/instances/web/x"), DEREGISTER, [add], [is_gone]),
    Row(ONE, put(f"/v1/hosts/{HOST}?drain=yes"), DRAIN_HOST, after=[is_drained, undrain_host]),
    Row(ONE, request("DELETE /v1/alerts/gone$serial"), None, crash, [command("ALERTS DISMISS gone$serial", "^:0")]),
    Row(ONE, put("/v1/silences/web?duration=1h", expected="web"), after=[unsilence]),
    Row(ONE, get("/v1/history?count=10", "gone"), before=crash),
    Row(ALL, get("/v1/history?audit&since=1d", "gone"), before=crash),
    Row(WEB, stream("GET /v1/events?service=web", "event: live"), SERVICE),
    Row(ALL, stream("GET /v1/events", "event: live"), CHECKS),
    subscribers("GET /v1/events?service=web", open_requests("/v1/events?service=web", 1000), "event: live", HTTP),
    Row(ONE, sequence("500 TLS handshakes at once", client_hellos, receive("\x16\x03\x03"), interface=HTTP),
        layouts=(SMALL,)),
    Row(ONE, get("/v1/server", '"n1"'), SELF),
    *(Row(ONE, get(target, expected)) for target, expected in (
        ("/v1/overrides", r"^\[\]"), ("/v1/queries?name=*", "cursor"), ("/healthz", "."), ("/readyz", "."),
        ("/", "<title"), ("/page/index.html", "<title"), ("/v1/openapi.json", "paths"),
        ("/v1/callers/web", "since_us"))),
]

# ── the client ──

CONSUL_REGISTER = Row(ONE, client("services register -name web -id x -address 10.250.0.1 -port 80"),
                      after=REGISTER.after)
CONSUL_DRAIN = Row(ONE, client("maint -enable -service i0"), after=DRAIN.after)
CONSUL_LIST = Row(WEB, client("watch -type service -service web", IN_WEB))
CONSUL_STATUS = Row(ONE, client("info", "leader"))
CONSUL_BACKUP = Row(ALL, client("snapshot save snapshot", "Saved"))
SETTINGS = "[service web]\nmax_answers = $serial\n"


def write_settings(s):
    (s.dir / "shared.conf").write_text(s.expand(SETTINGS))


CLIENTS = [
    Row(ONE, client("register --id x web 10.250.0.1 80"), CONSUL_REGISTER, after=[remove]),
    Row(ONE, client("--tls-ca $keys/ca.pem register --id x web 10.250.0.1 80"), CONSUL_REGISTER, after=[remove]),
    Row(ONE, client("deregister web x"), Row(ONE, client("services deregister -id x"), None, [register], [lacks_x]),
        [add], [is_gone]),
    Row(ONE, client("run --service web --id x --address 10.250.0.1 --port 80 --wait-port 0 -- echo ran", "ran"),
        after=[is_gone]),
    Row(ONE, client("renew web i10")),
    Row(ONE, client("report web i10 warning"), after=recover),
    Row(ONE, client("drain web i10"), CONSUL_DRAIN, after=[is_drained, undrain]),
    Row(ONE, client(f"drain {HOST}:1000"), CONSUL_DRAIN, after=[is_drained, undrain]),
    Row(ONE, distant(client(f"drain {HOST}:1000"), 0.02), None, (), [is_drained, undrain], (SMALL,), True),
    Row(ONE, client("drain --off web i10"), Row(ONE, client("maint -disable -service i0"), None, *UNDRAIN[3:5]),
        [drain], [is_served]),
    Row(ONE, client(f"drain --host {HOST}"), Row(ONE, client("maint -enable"), after=DRAIN_HOST.after),
        after=[is_drained, undrain_host]),
    Row(ONE, client(f"drain --off --host {HOST}"), None, [drain_host], [is_served]),
    Row(ONE, client(f"drain --host {HOST} --wait", "safe"), after=[is_drained, undrain_host], layouts=(SMALL,)),
    Row(ONE, client("set --weight 5 web i10"), after=[reset]),
    Row(WEB, client("set --answer one web"), after=[reset_answer]),
    with_canary(WEB, client("set web --tag canary --share 10%"), unshare),
    with_canary(WEB, client("drain web --tag canary"), undrain_tag),
    with_canary(ALL, client("drain --region eu"), undrain_region),
    Row(ALL, client("ls", Each("\n", "services")),
        Row(ALL, client("catalog services -tags", Each("blue", "services")))),
    Row(WEB, client("ls web", Each("passing", "web")), CONSUL_LIST),
    Row(WEB, client("--json ls web", IN_WEB), CONSUL_LIST),
    Row(ONE, client(f"ls --host {HOST}", "i19"), Row(ONE, client("catalog services -node host1", "web"))),
    with_canary(WEB, client("ls web --tag canary", "10.250.0.3")),
    with_canary(WEB, client("ls canary.web", "10.250.0.3")),
    with_canary(ALL, client("ls --region eu", "10.250.0.3")),
    Row(ALL, client("ls 'w*'", "web")),
    Row(ALL, client("ls --overrides", "canary"), None, [add_canary, share], [unshare, remove_canary]),
    Row(WEB, client("watch web", Each("passing", "web"), is_endless=True), CONSUL_LIST),
    Row(ALL, client("hosts", Each("4.0.", "hosts")), Row(ALL, client("catalog nodes", Each("dc1", "hosts")))),
    Row(ALL, client("explain wbe", "web", (0, 1))),
    Row(ALL, distant(client("explain wbe", "web", (0, 1)), 0.02), layouts=(SMALL,), is_elapsed=True),
    Row(ALL, client("status", "instances .* passing"), CONSUL_STATUS),
    Row(ONE, client("status all", "instances"), CONSUL_STATUS),
    Row(ONE, client("events --count 10", "gone"), before=crash),
    Row(ALL, client("events --since 1d", "gone"), before=crash),
    Row(ONE, client("alerts dismiss gone$serial"), before=crash),
    Row(ONE, client("silence web 1h"), after=[command("SILENCE", "web"), unsilence]),
    Row(ONE, client("queries --top --duration 50ms", "(?i)quer")),
    Row(ONE, client("queries --callers web", "DNS client")),
    Row(ONE, client("flush", "0")),
    Row(ALL, client("config apply shared.conf", "applied"), before=[write_settings]),
    Row(ONE, client("config diff shared.conf", "max_answers"), before=[write_settings]),
    Row(ONE, client("config show", "version")),
    Row(ALL, client("export", IN_ALL), CONSUL_BACKUP),
    *(Row(ALL, client(f"export --format {name}", Each(text, "n"))) for name, text in (
        ("hosts", "\n"), ("zone", "SRV"), ("prometheus", "1.2.3"), ("haproxy", " server "), ("nginx", " server "))),
    Row(ALL, client("backup -", IN_ALL), CONSUL_BACKUP),
    Row(ALL, sequence("backup -, beside 5,000 connections", client("backup -", IN_ALL)), CONSUL_BACKUP,
        crowd, layouts=(SMALL,)),
]

# These make the publisher build responses, which it then keeps up to date.
RESPONSES = [
    Row(ONE, command("PICK web", r"\ni\d")),
    Row(ONE, command("PICK web TAG blue", r"\ni\d")),
    Row(WEB, command("RESOLVE web", Each("\ni", "web")), SERVICE),
    Row(WEB, command("EXPLAIN web", "web.service.local")),
    Row(WEB, get("/v1/query?name=web.service.local", "NOERROR")),
    Row(WEB, get("/v1/explain/web", "web.service.local")),
    Row(ONE, client("pick web", r":100\d| 100\d")),
    Row(WEB, client("explain web", "served"), CONSUL_LIST),
    Row(ONE, client("explain i10.web.service.local", "i10")),
    Row(WEB, client("doctor --root $dir web", "web", (0, 1))),  # This host's resolver does not use the server.
    Row(ALL, client("doctor --root $dir", "service.local", (0, 1))),
    Row(ONE, sequence("REGISTER after PICK", add), REGISTER, [command("PICK web", "i")], [remove]),
]

has_all, has_file = until("instances", "n"), eventually("/v1/catalog/service/one", "at-$serial-")
remove_file = [lambda s: (s.files / "one.json").unlink(), eventually("/v1/catalog/service/one", r"^\[\]")]
WHOLE = [
    Row(ALL, sequence("a reload without changes", reload(), interface=FILES)),
    Row(ALL, sequence("a reload with a new TTL", reload("[dns]\nttl = ${serial}s\n"), interface=FILES)),
    Row(ONE, sequence("a changed service file", scenes.add_file, has_file, interface=FILES),
        Row(ONE, sequence("", scenes.add_file, put("/v1/agent/reload"), has_file, interface=FILES)), after=remove_file),
    Row(ALL, client("restore backup.json"), Row(ALL, client("snapshot restore snapshot", "Restored"), None,
                                                [CONSUL_BACKUP.step]),
        [scenes.saved("backup.json", "backup backup.json")], [has_all]),
    Row(ALL, client("import export.json"), None, [scenes.saved("export.json", "export -o export.json")], [has_all]),
    Row(ALL, sequence("REGISTER of each instance, pipelined", lambda s: s.register(range(s.n)), interface=PROTOCOL),
        None, [scenes.empty], [has_all]),
    Row(ALL, sequence("the expiry of all leases", until("instances", 0), interface=PROTOCOL), None,
        [scenes.short_leases]),
]

# ── other scenes ──

CONSUL_TOKEN = Row(ONE, put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]}, "SecretID"))
create = command("TOKEN CREATE t$serial $digest write=web", "OK")
revoke = command("TOKEN REVOKE t$serial", "OK")

TOKENS = [
    Row(ONE, create, CONSUL_TOKEN, after=[revoke]),
    Row(ONE, revoke, before=[create]),
    Row(ONE, command("TOKEN GRANT host-1 read=s$serial", "OK"), after=[
        command(f"TOKEN REPLACE host-1 {scenes.digest('secret-1')} write=web", "OK")]),
    Row(ONE, stream("AUTH secret-2", "+OK"), Row(ONE, get("/v1/acl/token/self", "SecretID"))),
    Row(ONE, sequence("GET /v1/catalog/services, with a token", get("/v1/catalog/services", "^{")), SAME),
    Row(ALL, command("TOKEN LIST", Each("host-", "hosts")), Row(ALL, get("/v1/acl/tokens", Each("host-", "hosts")))),
    Row(ONE, client("token create t$serial write=web", r"\w{20}"),
        Row(ONE, client("acl token create -service-identity web", "SecretID")), after=[revoke]),
    Row(ONE, client("token revoke --yes t$serial"), None, [create], [command("TOKEN LIST", r"\nt$serial\r")]),
    Row(ALL, client("token list", Each("host-", "hosts")), Row(ALL, client("acl token list", Each("host-", "hosts")))),
    Row(ALL, sequence("restore backup.json, with a token for each host", client("restore backup.json")), None,
        [scenes.saved("backup.json", "backup backup.json")], [command("TOKEN LIST", Each("host-", "hosts"))]),
    Row(ALL, sequence("a reload with a token for each host in a file", reload(), interface=FILES), None,
        [scenes.write_token_file], [stream("AUTH file-secret-$serial-00000001", "+OK")]),
]

SERVICE_FILES = [
    Row(ONE, sequence("a changed service file, beside files with all instances", scenes.add_file, has_file,
                      interface=FILES), after=remove_file),
    Row(ALL, sequence("a reload with all instances in files", reload(), interface=FILES)),
    Row(ALL, sequence("the removal of all service files", scenes.remove_files, until("instances", 0), interface=FILES),
        before=[scenes.files]),
    Row(ALL, sequence("new files with all instances", scenes.write_files, has_all, interface=FILES),
        before=[scenes.empty]),
    Row(ALL, sequence("a file with top-level checks for a fifth of the instances", scenes.write_checks,
                      until("instances", "fifth"), interface=FILES),
        None, [scenes.empty], [get("/v1/health/state/any", Each('"CheckID"', "fifth"))]),
]

ZONE = [
    Row(ALL, sequence("a reload with an unchanged zone file", reload(), interface=FILES)),
    Row(ALL, sequence("a reload with a changed zone file", reload(), interface=FILES), None, [scenes.write_zone],
        [get("/v1/query?name=serial.service.local&type=TXT", r'\b$serial\b')]),
    Row(ALL, command("ZONE service.local", "records")),
]

DOWN = [
    Row(ALL, sequence("status, with services down", client("status", "down"))),
    Row(ALL, sequence("ls, with services down", client("ls", Each("critical", "down")))),
    Row(ALL, command("EXPLAIN", "gone$serial"), before=crash),
    Row(ALL, command("ALERTS", "service_down")),
    Row(ALL, client("alerts", "critical")),
    Row(ALL, sequence("GET /metrics, with services down", get("/metrics", "service_down"))),
    Row(ALL, sequence("GET /v1/server, with services down", get("/v1/server", "service_down"))),
]

CONFIGURED = [
    Row(WEB, command("VIRTUAL web", "198.18.0.1:80")),
    Row(ALL, command("VIRTUAL", Each("198.18.", "virtual"))),
    Row(ALL, client("export --format nftables", Each("198.18.", "virtual"))),
    Row(ONE, command("REGIONS web", "here")),
    Row(ONE, command("NOTIFY TEST ops", r"delivered\r\n:1"), after=[scenes.delivered("test")]),
    Row(ONE, client("notify test ops"), after=[scenes.delivered("test")]),
    Row(ONE, sequence("the notification of a failure", command("REPORT web i10 CRITICAL", "OK"),
                      scenes.delivered('"critical"')),
        after=[command("REPORT web i10 PASSING", "OK"), scenes.delivered('"passing"')]),
    Row(ALL, sequence("the notifications of failures on each host", scenes.report_tenth("CRITICAL"),
                      scenes.delivered('"critical"'), interface=PROTOCOL),
        after=[scenes.report_tenth("PASSING"), scenes.delivered('"passing"')]),
]

SYNS = [
    Row(ONE, sequence("REGISTER without a check, until its first SYN",
                      command("REGISTER new 127.250.0.$serial $open_port ID x", "x"),
                      eventually("/v1/services/new", '"tried"')), after=[command("DEREGISTER new x", "^:1")]),
    Row(ALL, sequence("a second of SYNs", scenes.idle_second, interface=PROTOCOL),
        after=[eventually("/v1/services/web", '"accepted"')]),
]


def in_cluster(scale, step, before=(), after=()):
    return Row(scale, sequence(f"{step.title}, in a cluster", step), None, before, after)


CLUSTER = [
    in_cluster(ONE, add, after=[remove]),
    in_cluster(ONE, remove, [add]),
    in_cluster(ONE, drain, after=[is_drained, undrain]),
    in_cluster(WEB, share, [add_canary], [unshare, remove_canary]),
    in_cluster(ONE, command("SILENCE web 1h", ""), after=[unsilence]),
    in_cluster(WEB, command("LIST web CONSISTENT", IN_WEB)),
    in_cluster(ONE, command("NODES", "n2")),
    in_cluster(ONE, get("/v1/server", '"n2"')),
    in_cluster(ONE, client("status cluster", "n2")),
    in_cluster(ONE, client("queries --callers web", "DNS client")),
    in_cluster(ALL, client("events --since 1d", "gone"), crash),
    in_cluster(ALL, client("config apply shared.conf", "applied"), [write_settings]),
    Row(ONE, sequence("PEER with a renewal that another node has received",
                      scenes.at_other_node("RENEW web i10", "^:3600"), interface=PROTOCOL)),
    Row(ONE, sequence("NODE of a node that starts", scenes.add_node, interface=PROTOCOL), after=[scenes.stop_node]),
    Row(ALL, command("FORGET new$serial", "^:[01]"), None, [scenes.add_node, scenes.stop_node]),
    Row(ALL, client("forget new$serial"), None, [scenes.add_node, scenes.stop_node]),
]

ONE_ID = [write(sequence("PUT /v1/agent/check/pass/service:app, an ID that each host uses",
                         put("/v1/agent/check/pass/service:app")))]


def changed(row):
    """Lets a change precede each sample, so that a read cannot get the response that the previous one has cached."""
    return row if row.before else row._replace(before=[REPORT.step, passing])


# (scene, rows, layouts)
SCENES = (
    (scenes.registry, [*map(changed, CONSUL_API + COMMANDS + NATIVE + CLIENTS + RESPONSES), *WHOLE], BOTH),
    (scenes.configured, CONFIGURED, BOTH),
    (scenes.files, SERVICE_FILES, BOTH),
    (scenes.one_id, ONE_ID, (LARGE,)),
    (scenes.tokens, TOKENS, (SMALL,)),
    (scenes.services_down, DOWN, (SMALL,)),
    (scenes.zone, ZONE, (SMALL,)),
    (scenes.unchecked, SYNS, (SMALL,)),
    (scenes.cluster, CLUSTER, (SMALL,)),
)
