"""An ID that the user has stated is a DNS name and an SRV target, although the agent adds a suffix to it."""

import signal

import pytest

from agent_site import UNWATCHED, listener, port_of, put, tcp_check, wait_states
from certificates import reload
from cli_process import CliProcess
from fake_engine import FakeEngine
from listing import instance, listed
from waiting import wait_until

A, B = "127.0.0.2", "127.0.0.3"
M1 = {"name": "db", "id": "m1", "address": A, "port": 80, **UNWATCHED}


def addresses(s, label="m1"):
    return sorted(s.query_records(s.name(label, "db"), "A"))


def targets(s, name="peers.db"):
    """The first labels of the SRV targets. The query is repeated, so that the server caches the response."""
    s.query(s.name(name), "SRV")
    return sorted(record.split()[3].split(".")[0] for record in s.query_records(s.name(name), "SRV"))


def state(s, exact_id, address, *more, stated="m1"):
    """Registers what an agent would."""
    s.call("REGISTER", "db", address, 80, "ID", exact_id, "STATED_ID", stated, *more)


@pytest.mark.parametrize("stated, label", [("m1", "m1"), ("Member_1", "member-1"), ("m" * 63, "m" * 63)])
def test_id_in_a_file_is_a_name_and_the_srv_target(server, start_agent, tmp_path, stated, label):
    s = server(options={"dns.txt_meta": "k"})
    put(tmp_path / "services.d", "db.json",
        {**M1, "id": stated, "tags": ["blue"], "ports": {"peer": 81}, "meta": {"k": "v", **UNWATCHED["meta"]}})
    start_agent(s)
    [row] = wait_states(s, "db", "passing")
    assert addresses(s, stated) == addresses(s, row["id"]) == [A]
    assert s.query_records(s.name(label, "db"), "TXT") == ['"k=v"']
    for name in "db", "_db._tcp", "blue.db", "peers.db", "_peer._tcp.peers.db", f"{label}.db", f"{row['id']}.db":
        assert targets(s, name) == [label]
    (tmp_path / "services.d/db.json").unlink()
    wait_states(s, "db")
    assert s.dns.rcode(s.name(label, "db")) == "NXDOMAIN"


def test_name_ignores_health_and_a_derived_id_has_none(server, start_agent, tmp_path):
    s = server(options={"dns.on_empty": "nxdomain"})
    put(tmp_path / "services.d", "db.json",
        [{**M1, "check": tcp_check(1)}, {"name": "db", "address": B, "port": 80, **UNWATCHED}])
    start_agent(s)
    [derived] = [row["id"] for row in wait_states(s, "db", "critical", "passing") if row["address"] == B]
    assert (addresses(s), targets(s), targets(s, "db")) == ([A], [derived, "m1"], [derived])


def test_names_stay_when_the_agent_takes_over_the_servers_file(server, start_agent, tmp_path):
    put(tmp_path / "services.d", "db.json", M1)
    s = server(config=f"[registry]\nservices_dir = {tmp_path}/services.d\n")
    agent = start_agent(s)
    agent.wait_log("event=connected")
    assert (addresses(s), targets(s)) == ([A], ["m1"])
    s.write("rollcalld.conf", "[registry]\nservices_dir =\n")
    reload(s)
    agent.wait_log("event=registered")
    assert (addresses(s), targets(s)) == ([A], ["m1"])


def test_label_names_a_container_and_its_replacement(server, start_agent):
    s = server()
    labels = {"rollcall.service": "db", "rollcall.id": "m1"}
    with FakeEngine(s.path("engine.sock"), "docker-1.52") as engine:
        old = engine.run("old", labels)
        engine.run("faulty", {**labels, "rollcall.id": "m.1"})
        agent = start_agent(s, "--engine", engine.path, "--address", "127.0.0.1")
        agent.wait_log("invalid label rollcall.id")
        wait_until(lambda: (addresses(s), targets(s)) == ([old.address], ["m1"]))
        new = engine.run("new", labels)
        wait_until(lambda: len(targets(s)) == 2)
        old.exit()
        wait_until(lambda: (addresses(s), targets(s)) == ([new.address], ["m1"]))


def test_id_of_run_is_a_name_and_the_srv_target(server):
    s = server()
    with listener() as port, CliProcess(s, "run", "--service", "db", "--id", "m1", "--address", "127.0.0.1", "--port",
                                        port_of(port), "--drain-wait", "0s", "--", "sleep", 60):
        wait_until(lambda: (addresses(s), targets(s)) == (["127.0.0.1"], ["m1"]))


def test_shared_name_has_the_instances_whose_agents_are_heard_at_every_node(cluster, start_agent, tmp_path):
    c = cluster(nodes=0)
    nodes = [c.add("a"), c.add("b")]
    nodes[0].call("REGISTER", "alias", nodes[0].name("m1", "db"), 80)
    agents = {}
    for node, address in zip(nodes, (A, B)):
        put(tmp_path / address, "db.json", {**M1, "address": address, "renew_timeout": 2})
        agents[address] = start_agent(node, "--services", tmp_path / address)
    exact = {row["address"]: row["id"] for row in wait_states(nodes[0], "db", "passing", "passing")}

    def expect(in_name, *in_srv):
        for s in nodes:
            wait_until(lambda s=s: (addresses(s), targets(s)) == (in_name, sorted(in_srv)))
            wait_until(lambda s=s: sorted(s.query_records(s.name("alias"), "A")) == in_name)
            explanation = s.cli("explain", "db", "m1").stdout
            assert [address for address in (A, B) if exact[address] in explanation] == in_name
            assert (addresses(s, exact[A]), addresses(s, exact[B])) == ([A], [B])

    expect([A, B], exact[A], exact[B])
    agents[A].signal(signal.SIGSTOP)
    expect([B], exact[A], "m1")
    agents[B].signal(signal.SIGSTOP)
    expect([A, B], exact[A], exact[B])
    agents[A].signal(signal.SIGCONT)
    expect([A], "m1", exact[B])


def test_exports_have_the_names_that_dns_has(server):
    s = server()
    state(s, "a", A)
    for exact_id, address in ("b", A), ("c", B):
        state(s, exact_id, address, stated="shared")
    state(s, "d", A, stated="blue")
    state(s, "e", B, "TAG", "blue", stated="a")
    records = [line.split() for line in s.cli("export", "--format", "zone").stdout.splitlines()]
    for label in "m1", "shared", "blue", "a":
        assert sorted(r[3] for r in records if r[:3] == [f"{label}.db", "IN", "A"]) == addresses(s, label)
    assert sorted(r[6].split(".")[0] for r in records if r[:3] == ["peers.db", "IN", "SRV"]) == targets(s)
    hosts = s.cli("export", "--format", "hosts").stdout
    assert [line.split()[0] for line in hosts.splitlines() if " m1.db." in line] == [A]


def test_a_drained_member_has_the_name_until_it_is_replaced(server):
    s = server()
    state(s, "old", A)
    s.cli("drain", "db", "m1")
    assert addresses(s) == [A]
    state(s, "new", B)
    assert (addresses(s), targets(s, "db")) == ([B], ["m1"])


def test_shared_name_omits_only_the_silent(server):
    s = server(options={"dns.answer": "one"})
    state(s, "a", A, "CHECK", "ttl 1h")
    state(s, "b", B, "PRIORITY", 5)
    state(s, "c", "127.0.0.4", "RENEW_TIMEOUT", 1, "HOLDER", "c")
    wait_until(lambda: addresses(s) == [A, B])
    assert targets(s) == ["a", "b", "c"]


@pytest.mark.parametrize("options, in_name, target", [
    (["ID", "m1"], [B], "m1"),
    (["ID", "m1", "STATED_ID", "other"], [B], "other"),
    (["ID", "x", "TAG", "M1"], [B], "x"),
    (["ID", "x", "TAG", "m1", "CHECK", "ttl 1h"], [], "x"),
    (["ID", "x", "CHECK", "ttl 1h tag=m1"], [], "x"),
])
def test_exact_ids_tags_and_the_tags_of_checks_keep_their_names(server, options, in_name, target):
    s = server()
    s.call("REGISTER", "db", B, 80, *options)
    state(s, "a", A)
    assert (addresses(s), targets(s)) == (in_name, ["a", target])
    s.call("DEREGISTER", "db", options[1])
    assert (addresses(s), targets(s)) == ([A], ["m1"])
    s.call("REGISTER", "db", B, 80, *options)
    assert (addresses(s), targets(s)) == (in_name, ["a", target])


def test_demoted_instance_does_not_answer_for_its_former_role(server):
    s = server()
    state(s, "a", A, "CHECK", "ttl 1h tag=primary", stated="primary")
    for status, in_name in ("PASSING", [A]), ("CRITICAL", []):
        s.call("REPORT", "db", "a", status)
        wait_until(lambda in_name=in_name: addresses(s, "primary") == in_name)
        assert targets(s) == ["a"]


@pytest.mark.parametrize("config, in_name", [("[service db]\ncheck = tcp://:1 tag=m1\n", []),
                                             ("[dns]\nzone_file = {}\n", [B])])
def test_default_check_and_zone_file_take_the_name_and_return_it(server, config, in_name):
    s = server(config="", files={"zone": f"m1.db 60 A {B}\n"})
    state(s, "a", A)
    for text, expected in (config.format(s.path("zone")), (in_name, ["a"])), ("", ([A], ["m1"])):
        s.write("rollcalld.conf", text)
        reload(s)
        assert (addresses(s), targets(s)) == expected


@pytest.mark.parametrize("label", ["all", "peers"])
def test_reserved_labels_keep_their_names(server, label):
    s = server()
    s.call("REGISTER", "db", B, 80, "ID", "b")
    state(s, "a", A, stated=label)
    assert (addresses(s, label), targets(s)) == ([A, B], ["a", "b"])


def test_another_service_cannot_claim_the_name(server):
    """A token needs the right to write the service itself, with which it could also deregister the instance."""
    s = server()
    state(s, "a", A)
    for service in "web", "m1.db":
        s.call("REGISTER", service, B, 80, "STATED_ID", "m1", "CHECK", "ttl 1h tag=m1")
    assert (addresses(s), targets(s)) == ([A], ["m1"])


def test_commands_accept_the_id(server):
    s = server()
    state(s, "a", A, "CHECK", "ttl 1h")
    s.cli("report", "db", "m1", "passing")
    s.cli("renew", "db", "m1")
    assert A in s.cli("pick", "db", "--tag", "m1").stdout
    for operands in ["db", "m1"], ["m1"], [s.name("m1", "db")]:
        s.cli("drain", *operands)
        assert instance(s, "db", "a")["state"] == "draining"
        s.cli("drain", "--off", *operands)
        assert instance(s, "db", "a")["state"] == "passing"
    for option, priority in (["--priority", 7], "7"), (["--reset"], "0"):
        s.cli("set", "db", "m1", *option)
        assert s.query_records(s.name("db"), "SRV")[0].split()[0] == priority
    s.cli("deregister", "db", "m1")
    assert listed(s, "db") == []


def test_commands_refuse_a_shared_id_and_prefer_an_exact_one(server):
    s = server()
    state(s, "a", A)
    state(s, "b", B)
    for command in "drain", "deregister":
        done = s.cli(command, "db", "m1", check=False)
        assert done.returncode == 2 and f"db a  {A}" in done.stderr and f"db b  {B}" in done.stderr
    s.call("REGISTER", "db", "127.0.0.4", 80, "ID", "m1")
    s.cli("drain", "m1")
    assert {row["id"]: row["state"] for row in listed(s, "db")} == {"a": "passing", "b": "passing", "m1": "draining"}
