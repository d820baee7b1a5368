"""The web page in headless Chromium, including accessibility checks with axe-core."""

import datetime
import itertools
import json
import os
import re
import shutil
import shlex
import socket
import subprocess
import sys

import pytest

import browser
from certificates import Authority
from fake_engine import FakeEngine
from http_client import http_request
from source_tree import source_path
from waiting import TIMEOUT_S, sometimes, stays
from web_page import (MARKS, TOKENS, answer, changes, open_changes, press, problems, register_checked, rows, show,
                      states, without_times)

pytestmark = MARKS

PAGE_MAX = 130_000  # total size of all files, in bytes
SHOWN_MS = 200      # maximum delay between an event and its display


@pytest.fixture(scope="module")
def chromium():
    with browser.Browser() as b:
        yield b


@pytest.fixture
def page(server, chromium):
    """Starts a server and opens its page in the browser."""
    s = server()
    s.page = chromium
    chromium.open("about:blank")
    chromium.errors()
    chromium.open(f"http://{s.http}/")
    chromium.wait(lambda: chromium.texts("#link") == ["live"])
    yield s
    assert chromium.errors() == []


def test_page_and_status_agree_on_a_silent_instance_that_is_served(page):
    b = page.page
    with socket.create_server(("127.0.0.1", 0)) as backend:
        page.call("REGISTER", "web", *backend.getsockname(), "ID", "a", "HOLDER", "h", "RENEW_TIMEOUT", 2)
        b.wait(lambda: b.texts(".counts") == ["1 of 1 served, 1 silent"])
        b.wait(lambda: b.texts("#overview h2") == ["1 service degraded, 1 server alert"])  # The host is silent too.
        assert "services   1: 1 partly healthy\n" in page.cli("status").stdout
        page.call("REGISTER", "web", *backend.getsockname(), "ID", "a", "HOLDER", "h", "RENEW_TIMEOUT", 60)
        b.wait(lambda: b.texts("#overview h2") == ["All services are healthy"])
        assert "services   1: 1 healthy\n" in page.cli("status").stdout


def test_an_address_that_has_left_alone_is_shown_with_the_reason(page):
    b = page.page
    with socket.create_server(("127.0.0.1", 0)) as backend:
        page.call("REGISTER", "web", "127.0.0.1,::1", backend.getsockname()[1], "ID", "a")
        b.open(f"http://{page.http}/#/web")
        b.wait(lambda: any(text.startswith("::1 is not served: its port refuses") for text in b.texts(".cause")))


@pytest.mark.soak
@pytest.mark.parametrize("has_hidden_changes", [False, True])
def test_quiet_registry_stays_live(server, chromium, tmp_path, has_hidden_changes):
    tokens = tmp_path / "tokens"
    tokens.write_text("root admin-secret admin\n")
    tokens.chmod(0o600)
    s, b = server(options={"access.tokens": tokens, "access.anonymous": "read=web"}), chromium
    s.call("AUTH", "admin-secret")
    b.open(f"http://{s.http}/")
    b.wait(lambda: b.texts("#link") == ["live"])
    weights = itertools.count(1)

    def is_live():
        if has_hidden_changes:
            s.call("REGISTER", "payroll", "10.0.0.5", 80, "WEIGHT", next(weights))
        return b.texts("#link") == ["live"]

    stays(is_live, 60)


def test_page_says_when_nothing_checks_an_instance(page):
    b = page.page
    page.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    page.call("REGISTER", "web", "10.0.0.6", 80, "ID", "b", "CHECK", "ttl 1h initial=passing")
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: b.texts(".checks") == ["nothing checks this instance", "ttl passing"])


def test_page_says_that_a_catalog_check_is_not_run(page):
    body = '{"Node": "ext", "Address": "127.0.0.1", "Service": {"Service": "db"},' \
        '"Check": {"CheckID": "c", "ServiceID": "db", "Status": "passing"}}'
    assert http_request(page, "PUT", "/v1/catalog/register", body)[0] == 200
    b = page.page
    b.open(f"http://{page.http}/#/db")
    b.wait(lambda: any(text.startswith("external check passing") and "not run" in text for text in b.texts(".checks")))


def test_down_services_are_not_called_degraded(page):
    b = page.page
    for line in ("web 10.0.0.5 80 ID a", "web 10.0.0.6 80 ID b", "mail 10.0.0.7 25 TTL 1s"):
        page.call("REGISTER", *line.split())
    b.wait(lambda: b.texts("#overview h2") == ["1 service down"])
    page.call("DRAIN", "web", "a")
    page.call("REGISTER", "db", "10.0.0.5", 5432, "ID", "a", "CHECK", "ttl 1h")
    page.call("REPORT", "db", "a", "CRITICAL")
    page.call("REGISTER", "web", "10.0.0.7", 80, "ID", "c", "CHECK", "ttl 1h")
    page.call("REPORT", "web", "c", "WARNING")
    b.wait(lambda: b.texts(".counts") == ["0 of 1 served, 1 critical", "down", "2 of 3 served, 1 warning, 1 draining"])
    assert b.texts("#overview h2") == ["2 services down, 1 service degraded"]
    for line in page.cli("ls").stdout.split("\n\n")[0].splitlines()[1:]:
        name, _, _, issues = line.split(maxsplit=3)
        assert any(row.split()[1] == name and issues in row for row in problems(b))
    b.click("#overview [href='#/mail']")
    b.wait(lambda: b.texts(".summary") == ["down"])


def test_overview_shows_each_troubled_service_once_by_severity(page):
    b = page.page
    for service in ("ads", "auth", "fraud"):
        register_checked(page, service, "PASSING", "PASSING")
    page.call("DRAIN", "ads", "ads-1")
    planned = ("planned ads 1 of 2 served, 1 draining ads-1 is excluded, draining for N: "
               "the instance ads-1 of ads is drained (by anonymous, N ago)")
    b.wait(lambda: problems(b) == [planned])
    assert b.texts("#overview h2") == ["All services are healthy"] and b.run("return document.title") == "rollcall"

    page.call("SILENCE", "blog", "1h")
    page.call("DEREGISTER", "fraud", "fraud-2", "CRASHED")
    register_checked(page, "blog", "PASSING", "CRITICAL")
    register_checked(page, "cart", "PASSING", "PASSING", "CRITICAL")
    page.call("DRAIN", "cart", "cart-1")
    register_checked(page, "redis", "WARNING")
    register_checked(page, "shop", "CRITICAL", "CRITICAL")
    b.wait(lambda: problems(b) == [
        "critical shop 0 of 2 served, 2 critical shop-1 is excluded, critical for N: ttl 1h: <critical>",
        "warning cart 1 of 3 served, 1 critical, 1 draining cart-3 is excluded, critical for N: ttl 1h: <critical>",
        "warning fraud 1 of 1 served fraud-2 is excluded, crashed N ago: its process ended unexpectedly",
        "warning redis 1 of 1 served, 1 warning redis-1 is served, warning for N: ttl 1h: <warning>",
        "warning blog 1 of 2 served, 1 critical (alerts silenced) blog-2 is excluded, critical for N: ttl 1h: "
        "<critical>",
        planned])
    assert b.texts("#overview h2") == ["1 service down, 4 services degraded"]
    assert [line for line in b.texts("main")[0].splitlines() if "shop" in line and "shop-1 is" not in line] == \
        ["shop 0 of 2 served, 2 critical"]

    b.run("document.querySelector(`#problems [href='#/cart']`).focus()")
    page.call("REPORT", "shop", "shop-1", "PASSING")
    page.call("REPORT", "shop", "shop-2", "PASSING")
    b.wait(lambda: "shop" not in str(problems(b)))
    b.type(":focus", "\n")
    b.wait(lambda: b.texts("#service h2") == ["cart"])


def test_overview_shows_alerts_that_no_instance_explains(server, chromium, tmp_path):
    ca = Authority(tmp_path, "ca")
    pem, key = ca.issue(tmp_path / "node", days=20)
    s = server(options={"http.tls_listen": "127.0.0.1:0", "http.tls_cert": pem, "http.tls_key": key})
    b = chromium
    b.open(f"http://{s.http}/")
    b.wait(lambda: b.texts("#overview h2") == ["No services are registered, 1 server alert"])
    s.call("REGISTER", "db", "10.0.0.5", 5432, "ID", "a", "CHECK", "ttl 1h tag=primary")
    s.call("REPORT", "db", "a", "PASSING")
    s.call("REPORT", "db", "a", "CRITICAL")
    b.wait(lambda: len(problems(b)) == 2)
    shortage, certificate = problems(b)
    assert shortage.startswith("critical db 1 of 1 served") and "primary" in shortage
    assert certificate.startswith("warning Server HTTPS certificate")


def test_overview_of_a_large_outage_is_short_and_has_reasons(page):
    b = page.page
    pipe = page.redis().pipeline(transaction=False)
    for i in range(3000):
        pipe.execute_command("REGISTER", f"service-{i:04}", "10.0.0.5", 80, "ID", "a", "CHECK", "ttl 1h")
        for status in ("PASSING", "CRITICAL"):
            pipe.execute_command("REPORT", f"service-{i:04}", "a", status, "refused")
    pipe.execute()
    b.wait(lambda: b.texts("#overview h2") == ["3,000 services down"])
    b.wait(lambda: [row.endswith("refused") for row in problems(b)] == [True] * 40)
    b.wait(lambda: "2,960 more services" in b.texts("#overview")[0] and "rollcall alerts" in b.texts("#overview")[0])


def test_overview_shows_only_what_the_token_may_read(guarded):
    b = guarded.page
    for service in ("shop", "vault"):
        register_checked(guarded, service, "CRITICAL")
    b.run("sessionStorage.token = 'shop-secret'")
    b.open("about:blank")
    b.open(f"http://{guarded.http}/")
    b.wait(lambda: problems(b) ==
           ["critical shop 0 of 1 served, 1 critical shop-1 is excluded, critical for N: ttl 1h: <critical>"])
    assert "vault" not in b.run("return document.body.textContent") and b.texts("#dialog-title") == []


@pytest.mark.parametrize("link", ["#overview [href='#/web-29']", "#services [data-name=web-29]"])
def test_tap_opens_a_service_at_its_top_and_back_returns(page, link):
    b = page.page

    def top(selector):
        return b.run("return document.querySelector(arguments[0])?.getBoundingClientRect().top", selector)

    for i in range(30):
        register_checked(page, f"web-{i:02}", *["WARNING"] * (30 if i == 29 else 1))
    b.resize(390, 800, is_phone=True)
    try:
        b.wait(lambda: b.texts("#totals") == ["30 services, 59 of 59 instances served"])
        b.wait(lambda: all(b.texts(".reason")))
        b.run("document.querySelector('#services').scrollTop = 1000")
        b.wait(lambda: top(link) is not None)
        for go_back in (lambda: b.run("history.back()"), lambda: b.click(".back")):
            b.run("document.querySelector(arguments[0]).scrollIntoView({block: 'center'})", link)
            before = top(link)
            b.click(link)
            b.wait(lambda: len(states(b)) == 30 and b.texts("#service h2") == ["web-29"])
            assert b.run("return scrollY") == 0 and top("#service h2") < 300
            go_back()
            b.wait(lambda: b.texts("#overview h2") and top(link) == pytest.approx(before, abs=2))
    finally:
        b.resize(1280, 800)


def test_a_phone_is_told_that_the_list_of_services_scrolls(page):
    b = page.page
    for i in range(13):
        page.call("REGISTER", f"web-{i:02}", "10.0.0.5", 80)
    b.resize(390, 800, is_phone=True)
    try:
        b.wait(lambda: b.texts("#below") == ["↓ Scroll the list for 2 more"])
        b.run("document.querySelector('#services').scrollTop = 1000")
        b.wait(lambda: b.texts("#below") == [])
    finally:
        b.resize(1280, 800)


def test_changes_are_the_lines_of_events_newest_first(page):
    b = page.page
    for one in "ab":
        page.call("REGISTER", "web", "10.0.0.5", 80, "ID", one, "CHECK", "ttl 1h initial=passing")
    for line in ("REPORT web a CRITICAL <full>", "REPORT web a PASSING", "DRAIN web b", "DEREGISTER web b"):
        page.call(*line.split())
    reason = "ttl 1h initial=passing: <full>"
    expected = ["web b deregistered", "web b passing → draining", "web a passing after N s", "web a critical → passing",
                f"web a critical {reason}", f"web a passing → critical {reason}",
                "web b registered, passing", "web a registered, passing"]
    b.wait(lambda: len(changes(b)) >= len(expected))
    assert [re.sub(r"\d+ s", "N s", row) for row in changes(b)] == expected
    assert len(page.cli("events").stdout.splitlines()) == len(expected)


def test_changes_show_a_silent_client_and_no_change_of_a_grade(server, chromium):
    s, b = server(options={"registry.lease_default": "4s"}), chromium
    with socket.create_server(("127.0.0.2", 0)) as listener:
        s.call("REGISTER", "web", "127.0.0.2", listener.getsockname()[1], "ID", "a", "HOLDER", "h")
        b.open(f"http://{s.http}/")
        b.wait(lambda: "web a silent its client has stopped renewing it" in changes(b))
        assert not [row for row in changes(b) if "still" in row]


def test_changes_are_shown_without_the_event_stream(server, chromium):
    s, b = server(), chromium
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    b.block("*/v1/events*")
    try:
        b.open(f"http://{s.http}/")
        b.wait(lambda: changes(b) == ["web a registered, passing"])
        s.call("REGISTER", "db", "10.0.0.6", 120, "ID", "b")
        b.wait(lambda: "db\n1/1" in rows(b) and b.texts("#link") == ["live"])
        b.wait(lambda: changes(b)[0] == "db b registered, passing")
    finally:
        b.block()


def test_every_listed_name_resolves(page):
    b = page.page
    page.call("REGISTER", "My_web", "10.0.0.5", 80, "ID", "a", "TAG", "v1.2", "TAG", "peers", "TAG", "a", "TAG", "k=v",
              "TAG", "read_only", "PORT", "stats", "8125/udp")
    b.open(f"http://{page.http}/#/my_web")
    names = [f"{labels}my-web.service.local"
             for labels in ("", "all.", "peers.", "_stats._udp.", "all.a.", "all.peers.", "read-only.", "v1.2.")]
    b.wait(lambda: b.texts(".names code") == names)
    for name in names:
        assert page.query_records(name, "SRV" if "_udp" in name else "A")
        b.click(f"[aria-label='dig {name}']")
        b.wait(lambda: f"SECTION:\n{name}." in "".join(b.texts("#answer > pre")))
        assert b.texts(".rcode b") == ["NOERROR"]
    b.click(".names code")
    assert b.run("return getSelection().toString().trim()") == names[0]


def test_no_name_is_listed_that_dns_lacks(server, chromium):
    s = server(files={"zone": "taken.web A 192.0.2.1\n"}, options={"dns.zone_file": "{directory}/zone"})
    b = chromium
    s.call("REGISTER", "web", "10.0.0.5", 80, "TAG", "-y", "TAG", "y-", "TAG", "x" * 64, "TAG", "taken", "TAG", "blue")
    b.open(f"http://{s.http}/#/web")
    b.wait(lambda: b.texts(".names code"))
    assert b.texts(".names code") == [s.name(f"{labels}web").rstrip(".")
                                      for labels in ("", "all.", "peers.", "blue.", "all.taken.")]


def test_a_service_that_is_not_in_dns_says_what_explain_says(page):
    b = page.page
    page.call("REGISTER", "shop.orders", "10.0.0.5", 80, "ID", "a")
    sentence = json.loads(page.cli("explain", "shop.orders", "--json").stdout)["explanation"][0]
    b.wait(lambda: rows(b))
    assert rows(b) == ["shop.orders\nno DNS"]
    b.wait(lambda: problems(b) == [f"no DNS shop.orders 1 instance, not in DNS {sentence}"])
    assert b.texts("#headline") == ["1 service not in DNS"]
    assert b.texts("#totals") == ["1 service, 0 of 1 instance served"]
    b.click("#problems a")
    b.wait(lambda: b.texts(".summary") == [f"Not in DNS. {sentence}"])
    assert b.run("return document.querySelector('#service').dataset.state") == "unpublished"
    assert b.texts(".share") == ["weight 1, not in DNS"] and b.texts(".names") == []


def test_a_service_shows_its_callers(page):
    b = page.page
    page.call("REGISTER", "web", "10.0.0.5", 80)
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: "".join(b.texts("#callers p")).startswith("No client has looked it up since "))
    page.query_records(page.name("web"), "A")
    b.wait(lambda: without_times(b.texts("#callers li")) == ["127.0.0.1 TIME"])
    assert without_times(b.texts("#callers p")) == ["1 client looked it up since TIME."]


def test_a_service_shows_its_history_for_a_chosen_period(page):
    b = page.page

    def choose(name, value):
        b.run("const e = document.getElementById(arguments[0]); e.value = arguments[1];"
              "e.dispatchEvent(new Event('input', {bubbles: true}))", name, value)

    def local_time(hours):
        return (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=9 + hours)).isoformat()[:16]

    page.call("REGISTER", "db", "10.0.0.5", 80)
    for n in range(120):
        page.call("REGISTER", "web", "10.0.0.5", 1 + n, "ID", f"web-{n}")
    with b.in_time_zone("Asia/Tokyo"):  # The server's is another.
        show(b, page, "#/web")
        b.wait(lambda: len(changes(b)) == 100)
        choose("period", "1d")
        b.wait(lambda: len(changes(b)) == 120 and changes(b)[-1] == "web web-0 registered, passing")
        assert without_times(b.texts("#period-note")) == ["The history is complete only since TIME."]
        choose("period", "other")
        choose("since", local_time(-2))
        choose("until", local_time(-1))
        b.wait(lambda: changes(b) == [] and b.texts("#period-note")[0].startswith("No change is recorded"))
        choose("until", local_time(0))
        b.wait(lambda: len(changes(b)) == 120)


def test_a_virtual_address_is_shown(page):
    b = page.page
    page.cli("config", "apply", page.write("shared.conf", "[service web]\nvirtual = 198.18.0.10:80\n"))
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: "virtual.web.service.local\n198.18.0.10:80\ndig" in b.texts(".names li"))
    b.click(".names li:last-child button")
    b.wait(lambda: "198.18.0.10" in "".join(b.texts("#answer > pre")))


def test_agents_and_their_containers_are_shown(page, start_agent):
    b = page.page
    page.call("REGISTER", "db", "10.0.0.5", 5432, "SOURCE", "file db.json on paper")
    with FakeEngine(page.path("engine.sock")) as engine:
        engine.run("shop-1", {"rollcall.service": "web"})
        agent = start_agent(page, "--engine", engine.path, "--address", "127.0.0.1")
        b.click("[href='#hosts']")
        b.wait(lambda: b.texts("#agent-list a") == ["web (container shop-1)"])
        host, = b.texts("#agent-list code")
        version = page.cli("--version").stdout.split()[1]
        b.wait(lambda: b.texts("#agent-list small") == [f"127.0.0.1, version {version}, resolver off"])
        engine.run("typo-1", {"rollcall.service": "my web"})
        b.wait(lambda: "".join(b.texts("#agent-list b")).startswith("skips typo-1: "))
        b.type("#find", "shop-1")
        b.wait(lambda: b.texts("#services span") == ["web"])
        b.click("#agent-list a")
        b.wait(lambda: b.texts(".source") == [f"container shop-1 on {host}"])
        agent.stop()


def test_service_of_a_drained_host_stays_listed(page):
    b = page.page
    page.call("HOST", "10.0.0.5", "DRAIN")
    page.call("REGISTER", "web", "10.0.0.5,fd00::5", 80, "ID", "a")
    b.wait(lambda: rows(b))
    b.click("#services [role=option]")
    b.wait(lambda: b.texts(".identity code") == ["10.0.0.5:80, [fd00::5]:80"])
    page.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "TTL", "1s")
    b.wait(lambda: "expired during a drain" in str(b.texts(".expired li")) and rows(b) == ["web\ndown"])


def test_hidden_page_releases_its_stream(page):
    b = page.page
    for is_hidden, streams in ((True, 0), (False, 1)):
        b.run("Object.defineProperty(document, 'hidden', {value: arguments[0], configurable: true});"
              "document.dispatchEvent(new Event('visibilitychange'))", is_hidden)
        b.wait(lambda: int(page.redis().info()["http_streams"]) == streams)


def test_unresolved_host_name_is_explained(page):
    b = page.page
    page.call("REGISTER", "web", "nosuch.service.local", 80, "ID", "a", "TTL", "1h")
    b.open(f"http://{page.http}/#/%")
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: b.texts(".instances .state") == ["unresolved"] and "not served, " in b.texts(".share")[0])


def test_a_tag_follows_its_check(page):
    b = page.page
    page.call("REGISTER", "db", "10.0.0.5", 5432, "ID", "a", "CHECK", "ttl 1h tag=primary")
    b.wait(lambda: rows(b))
    b.click("#services [role=option]")
    page.call("REPORT", "db", "a", "PASSING")
    b.wait(lambda: b.texts(".tags span") == ["primary"] and b.texts(".checks .word") == ["tagged primary"])
    b.wait(lambda: b.texts("#changes li")[0].endswith("tagged primary"))
    page.call("REPORT", "db", "a", "CRITICAL")
    b.wait(lambda: b.texts(".tags span") == [] and b.texts(".checks .word") == ["not tagged primary"])
    assert states(b) == {"a": "passing"}


def test_different_ports_are_pointed_out(page):
    b = page.page
    page.call("REGISTER", "web", "10.0.0.5", 80)
    page.call("REGISTER", "web", "10.0.0.5", 81, "ID", "b")
    b.wait(lambda: rows(b))
    b.click("#services [role=option]")
    b.wait(lambda: "different ports (80, 81)" in str(b.texts(".warnings p")))
    b.type("#name", "\n")
    b.wait(lambda: "different ports (80, 81)" in str(b.texts("#answer li")))
    page.call("DEREGISTER", "web", "b")
    b.wait(lambda: b.texts(".warnings p") == [])


def test_instance_appears_turns_red_and_leaves(page):
    b = page.page
    assert b.texts("#overview h2") == ["No services are registered"]
    page.call("REGISTER", "web", "10.0.0.5", 80, "ID", "web-1", "TTL", "1m", "CHECK", "ttl 1h")
    page.call("REPORT", "web", "web-1", "PASSING", "fine")
    b.wait(lambda: rows(b) == ["web\n1/1"])
    b.click("#services [role=option]")
    b.wait(lambda: states(b) == {"web-1": "passing"})
    b.wait(lambda: b.texts(".checks .output") == ["fine"])
    left = b.texts(".lease")
    b.wait(lambda: b.texts(".lease") != left, what="the lease counts down")
    page.call("REPORT", "web", "web-1", "CRITICAL", "<b>refused</b>")
    b.wait(lambda: states(b) == {"web-1": "critical"} and rows(b) == ["web\n0/1"])
    b.wait(lambda: "".join(b.texts(".checks .cause")).endswith(": ttl 1h: <b>refused</b>"))
    red, green, \
        blue = b.run("return getComputedStyle(document.querySelector('.state')).color.match(/\\d+/g).map(Number)")
    assert red > 1.5 * green and red > 1.5 * blue
    page.call("REGISTER", "web", "10.0.0.5", 80, "ID", "web-1", "TTL", "1s", "CHECK", "ttl 1h")
    b.wait(lambda: states(b) == {} and rows(b) == ["web\ndown"], what="the lease expires")
    b.wait(lambda: re.fullmatch(r"web web-1 expired since [\d:]+", changes(b)[0]))  # It had failed before.
    b.open("about:blank")
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: rows(b) == ["web\ndown"] and "web-1 is excluded, expired" in str(b.texts(".expired li")))
    page.call("REGISTER", "WEB", "10.0.0.5", 80, "ID", "web-1")
    page.call("DEREGISTER", "web", "web-1")
    b.wait(lambda: rows(b) == [])


def test_service_shows_its_shares_metadata_silences_and_changes(page):
    b = page.page
    for line in ("a WEIGHT 99 META rack r1", "b SOURCE <i>shop</i>", "c PRIORITY 1", "d"):
        page.call("REGISTER", "web", "10.0.0.5", 80, "TTL", "1h", "ID", *line.split())
    page.call("DRAIN", "web", "d")
    for i in range(60):
        page.call("REGISTER", "db", "10.0.0.6", 1 + i)
    page.call("SILENCE", "w*", "1h", "<upgrade>")
    page.call("SILENCE", "db", "1h")
    b.wait(lambda: len(b.texts("#silences li")) == 2)
    b.open(f"http://{page.http}/#/web")
    b.wait(lambda: b.texts(".share") == ["weight 99, 99 % of traffic", "weight 1, 1 % of traffic",
                                         "weight 1, priority 1, standby", "weight 1"])
    assert without_times(b.texts("[data-id=d] .drain")) == ["drained (by anonymous, TIME)"]
    assert "rack=r1" in b.texts(".meta") and "<i>shop</i>" in b.texts(".source")
    assert [text.split(": ")[1] for text in b.texts("#silences span")] == ["<upgrade>"]
    b.wait(lambda: b.texts("#changes a") == ["web"] * 5)
    page.cli("set", "web", "b", "--weight", "99")
    b.wait(lambda: "weight 99, overridden, 50 % of traffic" in b.texts(".share"))
    b.wait(lambda: "override set, weight 99, by anonymous" in b.texts("#changes span"))


def test_service_shows_its_alerts_and_dismisses_them(page):
    b = page.page
    page.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    page.call("DEREGISTER", "web", "a", "CRASHED")
    b.wait(lambda: problems(b))
    b.click("#problems a")
    b.wait(lambda: [" ".join(text.split(" for ")[0].split()) for text in b.texts("#alerts li")] ==
           ["critical service down", "warning a crashed"])
    press(b, "Dismiss alert of web a")
    b.wait(lambda: b.texts("#alerts li") == [])
    assert page.call("ALERTS") == []


def test_host_drains_appear_among_the_changes(page):
    b = page.page
    page.cli("drain", "--host", "10.9.9.9", "--force", "--reason", "<disk>")
    open_changes(b)
    b.wait(lambda: b.texts("#changes span")[:1] == ["host drained, <disk>, by anonymous"])
    assert b.texts("#changes code")[0] == "10.9.9.9"


def test_search_and_hosts(page):
    b = page.page
    page.call("REGISTER", "web", "10.0.0.10", 80, "TTL", "1h", "TAG", "Canary")
    page.call("REGISTER", "db", "10.0.0.10", 81, "TTL", "1h", "CHECK", "ttl 1h")
    portless = '{"Name": "portless", "Address": "fd00::9"}'
    assert http_request(page, "PUT", "/v1/agent/service/register", portless)[0] == 200
    for text, found in (("canary", ["web"]), ("10.0.0.10", ["db", "web"]), ("fd00::", ["portless"])):
        b.run("document.querySelector('#find').value = ''")
        b.type("#find", text)
        b.wait(lambda: b.texts("#services span") == found)
    b.click("[href='#hosts']")
    b.wait(lambda: b.texts("#host-list li") == ["10.0.0.10\ndb (starting)\nweb\nDrain", "fd00::9\nportless\nDrain"])
    page.cli("drain", "--host", "10.0.0.9", "--force", "--reason", "new disk")
    b.wait(lambda: without_times(b.texts("#host-list li"))[0] ==
           "10.0.0.9 drained (by anonymous, TIME): new disk Undrain")


def test_cluster_state(cluster, chromium):
    c = cluster(nodes=2)
    chromium.open(f"http://{c[0].http}/")
    chromium.wait(lambda: chromium.texts("#cluster li") == ["n0 live", "n1 live"])
    c[1].stop()
    chromium.wait(lambda: chromium.texts("#cluster h2") == ["Cluster: 1 of 2 nodes live"])
    c[1].start()
    chromium.wait(lambda: chromium.texts("#cluster li") == ["n0 live", "n1 live"])
    c.etcd.stop()
    c[1].kill()
    chromium.wait(lambda: chromium.texts("#cluster li") == ["n0 stale", "n1 unreachable"], 30)


def test_regions_and_spillover_are_shown(server, chromium):
    s = server(config="[region eu]\n[region us]\n")
    b = chromium
    for one, region in (("a", "eu"), ("b", "eu"), ("c", "US"), ("d", "mars"), ("e", None)):
        s.call("REGISTER", "web", "10.0.0.5", 80, "ID", one, "TTL", "1h", "CHECK", "ttl 1h",
               *(["REGION", region] if region else []))
        s.call("REPORT", "web", one, "PASSING")
    b.open(f"http://{s.http}/#/web")
    b.wait(lambda: b.texts(".region") == ["eu", "eu", "mars (unknown)", "us", ""])
    assert b.texts(".spillover") == []
    s.call("REPORT", "web", "a", "CRITICAL")
    s.call("REPORT", "web", "b", "CRITICAL")
    b.wait(lambda: b.texts(".spillover") == ["Region eu is at 33 % capacity. Traffic is sent to eu 55 %, us 45 %."])
    s.call("REPORT", "web", "b", "PASSING")
    s.call("REPORT", "web", "a", "PASSING")
    b.wait(lambda: b.texts(".spillover") == [])


def shown_after_ms(page, service):
    """Returns the delay between a registration and the appearance of its row."""
    b = page.page
    b.run("""window.seen = new Promise((done) => new MutationObserver(() => done(Date.now()))
             .observe(document.querySelector('#services'), {subtree: true, childList: true}))""")
    page.call("REGISTER", service, "10.0.0.5", 80)
    seen_ms = b.run("return window.seen")
    happened_ms = b.run("return fetch('/v1/events?last=1').then(async (r) => (await r.body.getReader().read()).value)"
                        ".then((v) => JSON.parse(new TextDecoder().decode(v).match(/data: (.*)/)[1]).time_us / 1000)")
    return seen_ms - happened_ms


def test_change_is_seen_at_once(page):
    numbers = itertools.count()
    sometimes(lambda: 0 <= shown_after_ms(page, f"web-{next(numbers)}") < SHOWN_MS, 20,
              f"the change is displayed within {SHOWN_MS} ms")


def test_query_box_matches_dig_and_explains_the_response(page):
    b = page.page
    for i, status in enumerate(["PASSING", "CRITICAL"]):
        page.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"web-{i}", "CHECK", "ttl 1h")
        page.call("REPORT", "web", f"web-{i}", status, "no answer" if i else "")
    b.type("#name", "web.service.local\n")
    b.wait(lambda: b.texts(".rcode b") == ["NOERROR"])
    summary, excluded = b.texts("#answer li")
    assert summary == "2 instances of web, 1 of them included in responses."
    assert re.fullmatch("web-1 is excluded, critical for .*: no answer", excluded)
    shown = b.run("return document.querySelector('#answer pre').textContent").split("\n")
    dug = subprocess.run(["dig", "+noall", "+answer", "@127.0.0.1", "-p", str(page.dns.port), "web.service.local",
                          "SRV"],
                         capture_output=True, text=True, check=True).stdout.split()
    assert [line.split() for line in shown if "SRV\t0" in line] == [dug]


CREATE = "To create one, run this on a server:"


@pytest.fixture
def guarded(server, chromium, tmp_path):
    """A server with access control and the service web. Its page is open, and the reader's token has been entered."""
    tokens = tmp_path / "tokens"
    tokens.write_text(TOKENS)
    tokens.chmod(0o600)
    s = server(options={"access.tokens": tokens})
    s.call("AUTH", "operator-secret")
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "web-1")
    s.page = chromium
    chromium.open("about:blank")
    chromium.open(f"http://{s.http}/#/web")
    answer(chromium, "Token", token="reader-secret")
    chromium.wait(lambda: states(chromium) == {"web-1": "passing"} and chromium.texts("#link") == ["live"])
    yield s
    chromium.run("sessionStorage.clear()")
    chromium.open("about:blank")


def test_operator_drains_and_deregisters_with_a_token(guarded):
    b = guarded.page
    press(b, "Drain web-1")
    answer(b, "Drain web-1?")
    answer(b, "Token", token="operator-secret")
    b.wait(lambda: states(b) == {"web-1": "draining"})
    press(b, "Deregister web-1")
    answer(b, "Deregister web-1?")
    b.wait(lambda: states(b) == {})
    assert guarded.call("LIST") == []


def test_the_prompt_has_a_command_that_creates_the_token(guarded, tmp_path):
    b = guarded.page
    admin = tmp_path / "admin"
    admin.touch(0o600)
    admin.write_text("root-secret")

    def follow_prompt():
        b.wait(lambda: b.texts("#dialog-title") == ["Token"])
        arguments = shlex.split(b.texts("#dialog-command")[0].removeprefix("sudo rollcall "))
        answer(b, "Token", token=guarded.cli("--token-file", admin, *arguments).stdout.strip())
        return arguments[3:]

    b.run("sessionStorage.clear()")
    b.open("about:blank")
    b.open(f"http://{guarded.http}/#/web")
    assert follow_prompt() == ["read=*"]
    b.wait(lambda: states(b) == {"web-1": "passing"})
    press(b, "Drain web-1")
    answer(b, "Drain web-1?")
    assert follow_prompt() == ["read=*", "write=web"]
    b.wait(lambda: states(b) == {"web-1": "draining"})


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_refused_action_shows_the_command_for_root(server, chromium):
    """The browser is root, so the page comes through a relay of an ordinary user."""
    s = server(options={"access.local": "read=*"})
    s.call("REGISTER", "web", "127.0.0.5", 80, "ID", "web-1")
    b = chromium
    program = ("import encodings.idna, os, signal, sys, tcp_proxy; os.setuid(65534); "
               "print(tcp_proxy.TcpProxy(('127.0.0.1', int(sys.argv[1]))).address, flush=True); signal.pause()")
    relay = subprocess.Popen([sys.executable, "-Bc", program, s.http.split(":")[1]], stdout=subprocess.PIPE, text=True,
                             cwd=source_path("tests/lib/python"))

    def follow_refusal(title):
        b.wait(lambda: b.texts("#dialog-title") == [title])
        command = b.texts("#dialog-command")[0]
        assert command.startswith("sudo rollcall ") and "local = read=* write=web" in answer(b, title)
        s.cli(*shlex.split(command)[2:])

    try:
        b.open("about:blank")
        b.open(f"http://{relay.stdout.readline().strip()}/#/web")
        for verb, before in ("Drain", "passing"), ("Undrain", "draining"):
            b.wait(lambda: states(b) == {"web-1": before})
            press(b, f"{verb} web-1")
            if verb == "Drain":
                answer(b, "Drain web-1?")
            follow_refusal(f"Cannot {verb.lower()} web-1")
        b.wait(lambda: states(b) == {"web-1": "passing"})
        press(b, "Deregister web-1")
        answer(b, "Deregister web-1?")
        follow_refusal("Cannot deregister web-1")
        b.wait(lambda: states(b) == {})
    finally:
        b.open("about:blank")
        relay.kill()
        relay.communicate()


def test_operator_silences_a_service(guarded):
    b = guarded.page
    b.click("#silence")
    answer(b, "Silence web?", duration="soon")
    assert answer(b, "Token", token="team-secret") == \
        f"Permission denied. To silence web, you need a token with the right write=web. {CREATE}"
    b.wait(lambda: "".join(b.texts("#dialog-error")).startswith('invalid duration "soon"'))
    answer(b, "Silence web?", duration="2h", note="<a> & b+c")
    b.wait(lambda: re.fullmatch(r"Alerts for web are silenced for [12] h \d+ min: <a> & b\+c",
                                "".join(b.texts("#silences span"))))
    assert len(guarded.call("SILENCE")) == 1
    press(b, "End silence of web")
    b.wait(lambda: b.texts("#silences li") == [])
    assert guarded.call("SILENCE") == []


def test_operator_drains_a_host(guarded):
    b = guarded.page
    need = "To drain 10.0.0.5, you need a token with the right write=*."

    def drain():
        b.wait(lambda: b.texts("#host-list button") == ["Drain"])
        press(b, "Drain 10.0.0.5")
        answer(b, "Drain 10.0.0.5?", reason="disk & fan")

    b.click("[href='#hosts']")
    drain()
    answer(b, "Token", token="mistyped")
    b.wait(lambda: b.texts("#dialog-text") == [f"The server does not know this token. {need} {CREATE}"])
    answer(b, "Token", token="team-secret")
    b.wait(lambda: b.texts("#dialog-text") == [f"Permission denied. {need} {CREATE}"])
    b.type("#dialog-no", "\n")
    stays(lambda: b.texts("#dialog-title") == [], 0.5)
    assert b.run("return sessionStorage.token") == "reader-secret" and guarded.call("OVERRIDE") == []
    drain()
    answer(b, "Token", token="operator-secret")
    b.wait(lambda: without_times(b.texts("#host-list li")) ==
           ["10.0.0.5 drained (by operators, TIME): disk & fan web (maintenance) Undrain"])
    b.wait(lambda: "".join(b.texts("#host-notice")).startswith("10.0.0.5 is drained."))
    assert guarded.query(guarded.name("web"), "A").answer == []
    press(b, "Undrain 10.0.0.5")
    b.wait(lambda: b.texts("#host-list li") == ["10.0.0.5\nweb\nDrain"])
    assert guarded.call("OVERRIDE") == []


def test_canceled_token_prompt_stays_closed(guarded):
    b = guarded.page
    b.open(f"http://{guarded.http}/v1/status/leader")  # The open page would try the token, and discard it.
    b.run("sessionStorage.token = 'revoked'")
    b.open("about:blank")
    b.open(f"http://{guarded.http}/")
    b.wait(lambda: b.texts("#dialog-title") == ["Token"])
    b.click("#dialog-no")
    b.wait(lambda: b.texts("#outage") == ["The server does not know this token. Sign in"])
    assert b.texts("#dialog-title") == [] and b.run("return sessionStorage.length") == 0


def rows_per_frame(b):
    """Returns the number of rendered services in each frame while the list is scrolled in large jumps."""
    return b.run("""
        const box = document.querySelector('#services'), frames = []
        return new Promise((done) => requestAnimationFrame(function next() {
          frames.push(box.textContent.split('service-').length - 1)
          box.scrollTop = (frames.length * 7919 * 34) % box.scrollHeight
          frames.length < 20 ? requestAnimationFrame(next) : done(frames) }))""")


def test_large_list_renders_only_visible_rows(page):
    b = page.page
    pipe = page.redis().pipeline(transaction=False)
    for i in range(10_000):
        pipe.execute_command("REGISTER", f"service-{i:05}", "10.0.0.5", 80, "TTL", "1h")
    pipe.execute()
    b.wait(lambda: b.texts("#totals") == ["10,000 services, 10,000 of 10,000 instances served"])
    assert len(rows(b)) < 60
    assert all(0 < n < 60 for n in rows_per_frame(b))
    b.type("#find", "7777")
    b.wait(lambda: rows(b) == ["service-07777\n1/1"])
    b.type("#find", "\n")
    b.wait(lambda: list(states(b).values()) == ["passing"])


def test_keyboard_navigation(page):
    b = page.page
    for name in ("api", "db", "web"):
        page.call("REGISTER", name, "10.0.0.5", 80)
    b.wait(lambda: len(rows(b)) == 3)
    b.type("body", "/")
    assert b.run("return document.activeElement.id") == "find"
    b.type("#find", "\ue015")      # the Down key moves the focus to the list
    b.type("#services", "\ue015\ue015")
    b.wait(lambda: b.texts("#service h2") == ["db"])
    b.type("#services", "\ue010")  # the End key
    b.wait(lambda: b.texts("#service h2") == ["web"])


@pytest.fixture(scope="module")
def axe(tmp_path_factory):
    if shutil.which("npm") is None:
        pytest.skip("apt-get install nodejs npm")
    directory = tmp_path_factory.mktemp("npm")
    done = subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", str(directory),
                           "axe-core@4"],
                          capture_output=True, text=True, timeout=TIMEOUT_S)
    if done.returncode != 0:
        pytest.skip(f"npm install axe-core: {done.stderr[-200:]}")
    return (directory / "node_modules/axe-core/axe.min.js").read_text()


@pytest.mark.parametrize("is_dark", [True, False], ids=["dark", "light"])
@pytest.mark.parametrize("width", [1280, 390])
def test_axe_finds_nothing_serious(page, axe, is_dark, width):
    b = page.page
    for i, status in enumerate(["PASSING", "WARNING", "CRITICAL"]):
        page.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"web-{i}", "TAG", "green" if i else "blue",
                  "REGION", "eu", "CHECK", "ttl 1h")
        page.call("REPORT", "web", f"web-{i}", status, "what it said")
    page.call("GROUP", "web", "TAG", "blue", "SHARE", 10)
    page.call("REGISTER", "db", "10.0.0.9", 80, "ID", "a-qblyb9kf", "SOURCE", "container db on app1")
    register_checked(page, "mail", "CRITICAL")
    page.call("SILENCE", "web", "1h")
    b.set_theme(is_dark)
    b.resize(width, 800)
    try:
        for place in ("#hosts", "#/", "#/web"):
            b.open(f"http://{page.http}/{place}")
            b.wait(lambda: changes(b) and (place != "#/web" or len(states(b)) == 3))
            b.type("#name", "" if place == "#/web" else "web.service.local")
            b.click("#query button")
            b.wait(lambda: b.texts(".rcode"))
            b.run(axe)
            found = b.run("return axe.run().then((r) => r.violations.map((v) => [v.impact, v.id, v.nodes.map((n) => "
                          "n.html)]))")
            assert [v for v in found if v[0] in ("serious", "critical")] == []
    finally:
        b.set_theme(True)
        b.resize(1280, 800)


def test_readme_screenshot(page, tmp_path):
    """Set ROLLCALL_PICTURE=docs/page.png to update the screenshot in operations.md, and shrink it with pngquant."""
    b = page.page
    others = "auth billing catalogue checkout inventory mailer orders search-api".split()
    for net, name in enumerate([*others, "user_service"]):
        for i in range(1, 5 if name == "user_service" else 4):
            one = f"{name.replace('_', '-')}-{i}"
            page.call("REGISTER", name, f"10.0.{net}.{i}", 8080, "ID", one, "CHECK", "ttl 1h", "TAG", f"v{1 + i // 3}")
            page.call("REPORT", name, one, "PASSING", "200 OK, 2 ms")
    page.call("REPORT", "user_service", "user-service-3", "CRITICAL", "connect to 10.0.8.3:8080: Connection refused")
    page.call("DRAIN", "mailer", "mailer-1", "REASON", "new disk")
    page.call("GROUP", "checkout", "TAG", "v2", "SHARE", 10, "REASON", "new payment form")
    page.call("REGISTER", "reports", "10.0.13.1", 8080, "ID", "reports-1", "TTL", "1s")
    b.wait(lambda: "reports\ndown" in rows(b))
    b.wait(lambda: len(problems(b)) == 3 and all(b.texts(".reason")) and "Connection refused" in problems(b)[1])
    b.wait(lambda: "new payment form" in b.run("return document.body.innerText"))
    picture = os.environ.get("ROLLCALL_PICTURE", str(tmp_path / "page.png"))
    b.resize(1200, 560)
    b.screenshot(picture)
    b.resize(1280, 800)
    assert os.path.getsize(picture) > 20_000


def test_page_is_small_and_loads_no_external_resources(page):
    b = page.page
    loaded = b.run("return [location.href, ...performance.getEntriesByType('resource').map((e) => e.name)]")
    assert all(url.startswith(f"http://{page.http}/") for url in loaded)
    size = b.run("return Promise.all(arguments[0].filter((u) => !u.includes('/v1/')).map((u) => fetch(u).then((r) => "
                 "r.arrayBuffer()))).then((all) => all.reduce((sum, a) => sum + a.byteLength, 0))", loaded)
    assert 10_000 < size < PAGE_MAX
