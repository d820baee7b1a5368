"""health/service with ?passing omits a standby as A records do."""

import signal
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from consul_compare import get
from http_client import count, http_request
from waiting import wait_until

PRIMARY, STANDBY, RESERVE = "203.0.113.1", "203.0.113.2", "203.0.113.3"
ALL = [PRIMARY, STANDBY, RESERVE]


def with_standbys(s):
    s.call("REGISTER", "web", PRIMARY, 80, "ID", "a", "TAG", "v1", "CHECK", "ttl 1h initial=passing")
    s.call("REGISTER", "web", STANDBY, 81, "ID", "b", "PRIORITY", 1, "TAG", "v1", "TAG", "spare", "TAG", "rack=2")
    s.call("REGISTER", "web", RESERVE, 82, "ID", "c", "PRIORITY", 2, "TAG", "spare")
    return s


def addresses(s, query="passing", service="web"):
    return sorted(entry["Service"]["Address"] for entry in get(s, f"health/service/{service}?{query}"))


def in_dns(s, *labels):
    return sorted(address for kind in ("A", "AAAA") for address in s.query_records(s.name(*labels), kind))


@pytest.mark.parametrize("near", ["", "&near=_agent", "&near=elsewhere"])
def test_passing_omits_standbys_unless_only_they_are_selected(server, near):
    s = with_standbys(server())
    assert addresses(s, f"passing{near}") == in_dns(s, "web") == [PRIMARY]
    assert addresses(s, f"passing&tag=V1{near}") == in_dns(s, "v1", "web") == [PRIMARY]
    assert addresses(s, f"passing&tag=spare{near}") == in_dns(s, "spare", "web") == [STANDBY]
    assert addresses(s, f"passing&filter={quote('Service.Port != 82')}{near}") == [PRIMARY]
    for selection in "tag=v1&tag=spare", "tag=rack%3D2", "filter=" + quote("Service.Port == 81"):
        assert addresses(s, f"passing&{selection}{near}") == [STANDBY], selection
    assert addresses(s, f"passing&tag=none{near}") == []

    s.call("REPORT", "web", "a", "WARNING")  # As in Consul, ?passing omits it.
    assert addresses(s, f"passing&tag=v1{near}") == [STANDBY]


def test_other_listings_show_standbys_as_passing(server):
    s = with_standbys(server())
    assert addresses(s, "") == addresses(s, "passing=false") == ALL
    assert {check["Status"] for entry in get(s, "health/service/web") for check in entry["Checks"]} == {"passing"}
    assert len(get(s, "catalog/service/web")) == 3


@pytest.mark.parametrize("primary, standby, n_active", [(PRIMARY, "2001:db8::2", 1), ("2001:db8::1", "2001:db8::2", 1),
                                                        ("2001:db8::1", STANDBY, 2)])
def test_families_and_regions_count_as_in_dns(server, primary, standby, n_active):
    s = server(config="[region eu]\n[region us]\n")
    for service in "web", "not.in.dns":
        s.call("REGISTER", service, primary, 80, "REGION", "eu")
        s.call("REGISTER", service, standby, 80, "REGION", "us", "PRIORITY", 1)
        assert addresses(s, service=service) == in_dns(s, "web") == [primary, standby][:n_active]


def test_reloaded_answer_mode_applies(server):
    s = with_standbys(server(config=""))
    assert addresses(s) == [PRIMARY]
    s.write("rollcalld.conf", "[service web]\nanswer = one\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: addresses(s) == ALL)


def follow_blocking_queries(writer, reader):
    with_standbys(writer)
    for command, expected in [("report web a critical", [STANDBY]), ("report web a passing", [PRIMARY]),
                              ("set web a --priority 3", [STANDBY]), ("drain web b", [RESERVE]),
                              ("set web --answer all", [PRIMARY, RESERVE])]:
        index = http_request(reader, "GET", "/v1/health/service/web?passing&consistent")[1]["x-consul-index"]
        with ThreadPoolExecutor() as pool:
            query = pool.submit(addresses, reader, f"passing&index={index}")
            wait_until(lambda: count(reader, "http_waiting") == 1)
            writer.cli(*command.split())
            assert query.result() == expected, command
        wait_until(lambda: in_dns(reader, "web") == expected)


def test_blocking_query_wakes_at_takeover_and_failback(server):
    s = server()
    follow_blocking_queries(s, s)


def test_blocking_query_wakes_on_another_node(cluster):
    follow_blocking_queries(*cluster(2).nodes)
