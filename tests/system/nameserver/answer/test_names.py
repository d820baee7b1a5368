"""Responses for each kind of name. The tests share one server because none depends on time."""

import pytest
from dns_client import additional, extended_error, flags, records

D = "service.local"


@pytest.fixture(scope="module")
def daemon(module_server):
    s = module_server(options={"dns.domain": "service.local, svc.internal", "dns.ttl": 5, "server.workers": 1,
                               "dns.txt_meta": "zone, color"})
    s.call("REGISTER", "User_Service", "10.0.0.1", 8080, "ID", "a", "TAG", "v1", "TAG", "blue", "TTL", "1h",
           "META", "zone", "eu", "META", "color", "dark blue", "PORT", "metrics", 9100, "PORT", "gossip", "7946/udp")
    s.call("REGISTER", "user-service", "10.0.0.2", 8081, "ID", "b", "TAG", "v2", "TTL", "1h", "WEIGHT", 3, "PRIORITY",
           2)
    s.call("REGISTER", "user-service", "10.0.0.3,2001:db8::3", 8082, "ID", "c-3", "TAG", "V1", "TTL", "1h")
    s.call("REGISTER", "v6only", "2001:db8::1", 80, "TTL", "1h")
    s.call("REGISTER", "nobody", "10.9.0.1", 80, "ID", "x", "TTL", "1h", "CHECK", "ttl 1h")  # starting
    return s


def sorted_answers(s, name, rdtype):
    """Merges one rotation, because a response may be narrowed if this host is in the instances' subnet."""
    return sorted({record for _ in range(3) for record in s.query_records(name, rdtype)})


ANSWERS = [
    # name, type, answer
    ("user_service", "A", ["10.0.0.1", "10.0.0.3"]),
    ("user-service", "A", ["10.0.0.1", "10.0.0.3"]),
    ("USER_Service", "A", ["10.0.0.1", "10.0.0.3"]),
    ("all.user_service", "A", ["10.0.0.1", "10.0.0.2", "10.0.0.3"]),  # includes the standby instance
    ("ALL.v1.user_service", "A", ["10.0.0.1", "10.0.0.3"]),
    ("user_service", "AAAA", ["2001:db8::3"]),
    ("v6only", "AAAA", ["2001:db8::1"]),
    ("a.user_service", "A", ["10.0.0.1"]),
    ("A.User-Service", "A", ["10.0.0.1"]),
    ("c_3.user_service", "AAAA", ["2001:db8::3"]),
    ("v1.user_service", "A", ["10.0.0.1", "10.0.0.3"]),
    ("V1.user_service", "AAAA", ["2001:db8::3"]),
    ("v2.user_service", "A", ["10.0.0.2"]),
    ("blue.user_service", "A", ["10.0.0.1"]),
    ("a.user_service", "TXT", ['"color=dark blue"', '"zone=eu"']),
    ("x.nobody", "A", ["10.9.0.1"]),  # an SRV target resolves in every state
]


@pytest.mark.parametrize("name,rdtype,expected", ANSWERS, ids=[f"{n}/{t}" for n, t, _ in ANSWERS])
@pytest.mark.parametrize("domain", [D, "svc.internal"])
def test_addresses(daemon, name, rdtype, expected, domain):
    got = sorted_answers(daemon, f"{name}.{domain}", rdtype)
    if rdtype == "TXT":  # a single record; the order of its strings is unspecified
        got = sorted(f'"{part}"' for part in got[0].strip('"').split('" "'))
    assert got == expected


SERVICES = [
    ("user_service", 3), ("_user_service._tcp", 3), ("_user-service._udp", 3), ("_USER_service._TCP", 3),
    ("_user_service._v1", 2), ("v1.user_service", 2), ("_user_service._blue", 1), ("b.user_service", 1),
    ("_metrics._tcp.user_service", 1), ("_gossip._udp.user_service", 1),
]


@pytest.mark.parametrize("name,count", SERVICES)
def test_srv_sets(daemon, name, count):
    answer = daemon.query(f"{name}.{D}", "SRV", use_edns=0, payload=1232)
    assert len(records(answer, "SRV")) == count
    assert "aa" in flags(answer)


def test_srv_carries_priority_weight_port_and_target(daemon):
    got = {r.split()[3].lower(): r.split()[:3] for r in daemon.query_records(f"user_service.{D}", "SRV")}
    assert {k.split(".")[0]: v for k, v in got.items()} == {"a": ["0", "256", "8080"], "b": ["2", "768", "8081"],
                                                            "c-3": ["0", "256", "8082"]}
    for target in got:
        assert daemon.query_records(target, "A"), f"{target} does not resolve"


@pytest.mark.parametrize("name",
                         ["user_service", "_user_service._tcp", "_metrics._tcp.user_service", "blue.USER_SERVICE"])
def test_srv_targets_are_valid_host_names_and_preserve_case(daemon, name):
    answer = daemon.query(f"{name}.{D}", "SRV", use_edns=0, payload=1232)
    target = next(r.split()[3] for r in records(answer, "SRV") if r.split()[3].startswith("a."))
    assert target == f"a.User-Service.{D}."
    assert additional(answer)[target] == daemon.query_records(target, "A") == \
        daemon.query_records(target.replace("-", "_"), "A") == ["10.0.0.1"]


def test_srv_lower_priority_value_comes_first(daemon):
    for _ in range(6):
        assert [r.split()[0] for r in daemon.query_records(f"user_service.{D}", "SRV")] == ["0", "0", "2"]


def test_srv_response_includes_a_and_aaaa_records(daemon):
    answer = daemon.query(f"user_service.{D}", "SRV", use_edns=0, payload=1232)
    assert sorted(sum(additional(answer, "A").values(), [])) == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    assert sum(additional(answer, "AAAA").values(), []) == ["2001:db8::3"]


def test_named_ports_have_their_own_numbers_and_protocols(daemon):
    assert [r.split()[2] for r in daemon.query_records(f"_metrics._tcp.user_service.{D}", "SRV")] == ["9100"]
    assert [r.split()[2] for r in daemon.query_records(f"_gossip._udp.user_service.{D}", "SRV")] == ["7946"]
    assert daemon.dns.rcode(f"_gossip._tcp.user_service.{D}", "SRV") == "NXDOMAIN"


MISSING = ["absent", "absent.user_service", "a.absent", "_absent._tcp", "x.a.user_service", "_user_service._absent",
           "_absent._tcp.user_service", "user__service"]


@pytest.mark.parametrize("name", MISSING)
@pytest.mark.parametrize("rdtype", ["A", "SRV", "TXT"])
def test_unknown_name_is_nxdomain(daemon, name, rdtype):
    answer = daemon.query(f"{name}.{D}", rdtype)
    assert answer.rcode() == 3 and "aa" in flags(answer)
    assert answer.authority[0].rdtype == 6 and answer.authority[0].name.to_text() == f"{D}."
    assert answer.authority[0].ttl <= 5


EXISTING = [("user_service", "TXT"), ("user_service", "MX"), ("v6only", "A"), ("a.user_service", "AAAA"),
            ("v2.user_service", "AAAA"), ("_user_service._tcp", "A"), ("_tcp", "A"), ("_tcp.user_service", "SRV"),
            ("v6only", "CNAME"), ("v6only", "TYPE65280")]


@pytest.mark.parametrize("name,rdtype", EXISTING)
def test_missing_type_is_nodata(daemon, name, rdtype):
    answer = daemon.query(f"{name}.{D}", rdtype)
    assert (answer.rcode(), answer.answer) == (0, [])
    assert answer.authority[0].rdtype == 6 and "aa" in flags(answer)


@pytest.mark.parametrize("domain", [D, "svc.internal"])
def test_apex(daemon, domain):
    soa = daemon.query_records(domain, "SOA")[0].split()
    assert soa[:2] == [f"ns.{domain}.", f"hostmaster.{domain}."]
    assert daemon.query_records(domain, "NS") == [f"ns.{domain}."]
    assert daemon.query_records(f"ns.{domain}", "A") == ["127.0.0.1"]
    answer = daemon.query(domain, "A")
    assert (answer.rcode(), answer.answer) == (0, [])


def test_service_without_healthy_instances_is_nodata_with_ede(daemon):
    answer = daemon.query(f"nobody.{D}", "A", use_edns=0)
    assert (answer.rcode(), answer.answer) == (0, [])
    assert extended_error(answer)[0] == 14


@pytest.mark.parametrize("name", ["example.com", "local", "xservice.local", "service.localx", "."])
def test_out_of_zone_names_are_refused(daemon, name):
    answer = daemon.query(name, "A", use_edns=0)
    assert answer.rcode() == 5 and extended_error(answer)[0] == 20
    assert "aa" not in flags(answer)


def test_question_case_is_preserved(daemon):
    for text in ("uSeR_sErViCe.SERVICE.local", "ABSENT.service.LOCAL", "example.COM"):
        assert daemon.query(text, "A").question[0].name.to_text() == text + "."


def test_dotted_tag_and_its_parents(server):
    s = server(options={"dns.on_empty": "nxdomain"})
    s.call("REGISTER", "web", "10.0.0.2", 80, "TAG", "3", "CHECK", "ttl 1h")  # starting
    too_long = ".".join(["x" * 60] * 4)
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TAG", "V1.2.3", "TAG", "x..y", "TAG", "z.", "TAG", too_long)
    for name in ("3.web", "2.3.web"):  # A resolver that minimises query names stops at NXDOMAIN (RFC 9156).
        assert (s.dns.rcode(f"{name}.{D}"), s.query_records(f"{name}.{D}")) == ("NOERROR", [])
    assert s.query_records(f"all.v1.2.3.web.{D}") == s.query_records(f"v1.2.3.web.{D}") == ["10.0.0.1"]
    for name in (r"v1\.2\.3.web", "v2.2.3.web", "all.2.3.web", "y.web", "z.web", "all.a.web", "all.all.web"):
        assert s.dns.rcode(f"{name}.{D}") == "NXDOMAIN", name
    s.call("DEREGISTER", "web", "a")
    for name in ("2.3.web", "v1.2.3.web", "all.v1.2.3.web"):
        assert s.dns.rcode(f"{name}.{D}") == "NXDOMAIN", name


@pytest.mark.parametrize("tag", ["_mongodb._tcp", "_Admin", "v1._my_app._udp", "old_", "_"])
def test_tag_with_underscores(server, tag):
    s = server()
    s.call("REGISTER", "db", "10.0.0.1", 27017, "ID", "a", "TAG", tag)
    s.call("REGISTER", "db", "10.0.0.2", 27017, "ID", "b", "TAG", "mongodb.tcp", "TAG", "-admin")
    for name in (f"{tag}.db.{D}", f"all.{tag}.db.{D}", f"peers.{tag}.db.{D}"):
        assert s.query_records(name, "SRV") == [f"0 1 27017 a.db.{D}."]
        assert s.query_records(name) == ["10.0.0.1"]
        explained = str(s.call("EXPLAIN", name))
        assert "'id', 'a'" in explained and "'id', 'b'" not in explained
    assert "10.0.0.1" in str(s.call("PICK", "db", "TAG", tag))
    s.call("DEREGISTER", "db", "a")
    assert s.dns.rcode(f"{tag}.db.{D}", "SRV") == "NXDOMAIN"


@pytest.mark.parametrize("first, second", [("tagged", "ported"), ("ported", "tagged")])
def test_named_port_takes_precedence_over_a_tag(server, first, second):
    s = server()
    options = {"tagged": ("TAG", "_http._tcp"), "ported": ("PORT", "http", 8080)}
    records = {"tagged": [f"0 1 80 tagged.web.{D}."], "ported": [f"0 1 8080 ported.web.{D}."]}
    for id in (first, second):
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", id, *options[id])
    assert s.query_records(f"_http._tcp.web.{D}", "SRV") == records["ported"]
    assert s.query_records(f"all._http._tcp.web.{D}", "SRV") == records["tagged"]
    s.call("DEREGISTER", "web", first)
    assert s.query_records(f"_http._tcp.web.{D}", "SRV") == records[second]


@pytest.mark.parametrize("service", ["web", "all"])
def test_precedence_is_all_then_id_then_tag(server, service):
    s = server()
    s.call("REGISTER", service, "10.0.0.1", 80, "ID", "all", "TAG", "b", "TAG", "x", "TAG", "v.c")
    s.call("REGISTER", service, "10.0.0.2", 80, "ID", "b", "TAG", "all", "TAG", "all.x")
    s.call("REGISTER", service, "10.0.0.3", 80, "ID", "c", "TAG", "v.all")
    expected = {"all": "123", "b": "2", "all.x": "1", "c": "3", "v.c": "1", "v.all": "3", "all.all": "1"}
    for name, numbers in expected.items():
        assert sorted(s.query_records(f"{name}.{service}.{D}")) == [f"10.0.0.{n}" for n in numbers], name
    s.call("DEREGISTER", service, "b")
    assert s.query_records(f"b.{service}.{D}") == s.query_records(f"all.x.{service}.{D}") == ["10.0.0.1"]
    s.call("DEREGISTER", service, "all")
    assert s.query_records(f"all.{service}.{D}") == s.query_records(f"{service}.{D}") == ["10.0.0.3"]


@pytest.mark.parametrize("instance", ["all", "ALL"])
def test_target_of_the_id_all_leads_to_that_instance_only(server, instance):
    s = server(options={"dns.txt_meta": "k"})
    target = f"all.{instance}.web.{D}."
    s.call("REGISTER", "web", "10.0.0.1", 81, "ID", instance, "META", "k", "v")
    s.call("REGISTER", "web", "10.0.0.2", 82)
    assert f"0 1 81 {target}" in s.query_records(f"web.{D}", "SRV")
    assert f"{target} 1 IN A 10.0.0.1" in map(str, s.query(f"web.{D}", "SRV").additional)
    assert (s.query_records(target), s.query_records(target, "TXT")) == (["10.0.0.1"], ['"k=v"'])
    s.call("DEREGISTER", "web", instance)
    assert s.dns.rcode(target) == "NXDOMAIN"
