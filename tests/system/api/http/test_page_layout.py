"""What the search fields of the web page find, and how the page copes with long texts and small screens."""

import pytest

import browser
from waiting import stays
from web_page import MARKS, changes, register_checked, show, states

pytestmark = MARKS

ENTER, DOWN = "\ue007", "\ue015"
LONG_NAMES = [f"payments-reconciliation-worker-for-the-european-market-eu-0{n}" for n in (1, 2)]
RULE = "traefik.http.routers.shop.rule=Host(`shop.example.com`)&&PathPrefix(`/api/v2/customers/orders/history`)"


@pytest.fixture(scope="module")
def chromium():
    with browser.Browser() as b:
        yield b


@pytest.fixture
def b(chromium):
    yield chromium
    chromium.open("about:blank")
    assert [e for e in chromium.errors() if "Failed to load resource" not in e] == []


def search(b, field, text):
    b.run("document.querySelector(arguments[0]).value = ''", field)
    b.type(field, text)


def test_search_finds_services(server, b):
    s = server()
    s.call("REGISTER", "web", "10.0.2.1,fd00::1", 80, "META", "team.name", "Checkout")
    s.call("REGISTER", "web_admin", "10.0.2.10,fd00::10", 81)
    s.call("REGISTER", "db", "110.0.2.1", 5432, "ADDR", "eu", "10.9.9.9", "PORT", "stats", 9187)
    show(b, s)
    for text, found in (("checkout", ["web"]), ("10.0.2", ["db", "web", "web_admin"]), ("team.name=check", ["web"]),
                        ("fd00::", ["web", "web_admin"]), ("fd00::1", ["web"]), ("FD00:0::10", ["web_admin"]),
                        ("10.0.2.1", ["web"]), (" 10.0.2.10:81 ", ["web_admin"]), ("web.service.local", ["web"]),
                        ("http://web-admin.service.local:81/", ["web_admin"]), ("all.db.service.local.", ["db"]),
                        ("web.serv", ["web"]), ("web.example.com", []), ("10.9.9.9", ["db"]),
                        ("_web._tcp.service.local", ["web"]), ("9187", ["db"])):
        search(b, "#find", text)
        b.wait(lambda: b.texts("#services span") == found and "Searching" not in str(b.texts("#found")), what=text)


def test_search_follows_registrations(server, b):
    s = server()
    s.call("REGISTER", "web", "10.0.2.1", 80, "ID", "a")
    s.call("REGISTER", "other", "10.0.2.2", 80)
    show(b, s)
    search(b, "#find", "10.0.2.1")
    b.wait(lambda: b.texts("#services span") == ["web"])
    s.call("REGISTER", "db", "10.0.2.1", 5432)
    b.wait(lambda: b.texts("#services span") == ["db", "web"])
    s.call("REGISTER", "web", "10.0.2.3", 80, "ID", "a")
    b.wait(lambda: b.texts("#services span") == ["db"])


def test_instances_and_hosts_are_searched_alike(server, b):
    s = server()
    for n in range(1, 12):
        s.call("REGISTER", "web", f"10.0.2.{n},fd00::{n}", 80, "ID", f"web-{n}", "META", "rack", f"r{n}x")
    s.call("DRAIN", "web", "web-7")
    show(b, s, "#/web")
    b.wait(lambda: b.texts(".identity b") == [f"web-{n}" for n in range(1, 12)])
    b.click("#troubled-only")
    b.wait(lambda: list(states(b)) == ["web-7"])
    b.click("#troubled-only")
    for text, found in (("10.0.2.1", "web-1"), ("fd00::11", "web-11"), ("rack=r1x", "web-1")):
        search(b, "#service input[type=search]", text)
        b.wait(lambda: list(states(b)) == [found], what=text)
    b.click("[href='#hosts']")
    for text, found in (("10.0.2.1", ["10.0.2.1"]), ("fd00::1", ["fd00::1"]), ("r2x", ["10.0.2.2", "fd00::2"])):
        search(b, "#find-host", text)
        b.wait(lambda: b.texts("#host-list code") == found, what=text)


def test_a_large_service_shows_its_failures_among_the_first_rows(server, b):
    s = server()
    pipe = s.redis().pipeline(transaction=False)
    for n in range(400):
        pipe.execute_command("REGISTER", "web", "10.0.0.5", 1 + n, "ID", f"web-{n}", "CHECK", "ttl 1h initial=passing")
    pipe.execute()
    s.call("REPORT", "web", "web-399", "CRITICAL")
    show(b, s, "#/web")
    b.wait(lambda: len(states(b)) == 300 and states(b)["web-399"] == "critical")


@pytest.fixture(scope="module")
def catalog(module_server):
    s = module_server()
    s.call("REGISTER", "billing-api", "10.0.1.1", 80, "META", "team", "billing", "META", "env", "prod")
    s.call("REGISTER", "invoices", "10.0.1.2", 80, "META", "team", "billing", "META", "env", "staging")
    s.call("REGISTER", "invoices", "10.0.1.3", 80, "META", "team", "shop", "META", "env", "prod")
    s.call("REGISTER", "aardvark", "10.0.1.4", 80, "TAG", "api")
    pipe = s.redis().pipeline(transaction=False)
    for name in "analytics-api", "api", "api-gateway", *(f"web-{n:02}" for n in range(60)):
        pipe.execute_command("REGISTER", name, "10.0.1.5", 80)
    for n in range(400):
        pipe.execute_command("REGISTER", "large", f"10.1.{n // 100}.{n % 100}", 80, "ID", f"large-{n}")
    pipe.execute_command("REGISTER", "local", "127.100.100.100", 0)
    pipe.execute()
    return s


def test_an_exact_name_comes_first(catalog, b):
    show(b, catalog)
    b.press("/api")
    b.wait(lambda: len(b.texts("#services span")) == 5)
    assert b.texts("#services span") == ["api", "api-gateway", "analytics-api", "billing-api", "aardvark"]
    b.press(ENTER)
    b.wait(lambda: b.texts("#service h2") == ["api"])


def test_enter_works_straight_after_a_paste(catalog, b):
    show(b, catalog)
    with b.slow_link(500):
        b.press("/")
        b.paste("10.0.1.2")
        b.press(ENTER)
        b.wait(lambda: b.texts("#service h2") == ["invoices"] and len(states(b)) == 2)


def test_enter_that_ends_a_composition_opens_nothing(catalog, b):
    show(b, catalog)
    b.press("/")
    b.compose("api")
    b.wait(lambda: "api" in b.texts("#services span") and "web-00" not in b.texts("#services span"))
    b.press(ENTER)
    stays(lambda: b.run("return location.hash") == "", 0.5)


def test_each_word_of_a_search_must_match_the_same_instance(catalog, b):
    show(b, catalog)
    for text, found in (("billing api", ["billing-api"]), ("team=billing env=prod", ["billing-api"]),
                        ("invoices  env=prod", ["invoices"]), ("invoices 10.0.1.1", [])):
        search(b, "#find", text)
        b.wait(lambda: b.texts("#services span") == found and "Searching" not in str(b.texts("#found")), what=text)
    b.click("[href='#hosts']")
    search(b, "#find-host", "invoices 10.0.1 shop")
    b.wait(lambda: b.texts("#host-list code") == ["10.0.1.3"])


def test_a_search_by_address_shows_that_instance(catalog, b):
    show(b, catalog)
    for text, found in ("10.1.3.99", "large-399"), ("10.1.3.98", "large-398"):  # The service is then open already.
        search(b, "#find", text + "\n")
        b.wait(lambda: list(states(b)) == [found], what=text)
    b.click("h1 a")
    search(b, "#find", "large\n")
    b.wait(lambda: len(states(b)) == 300)


def test_the_arrow_keys_reach_the_second_hit_in_a_narrow_window(catalog, b):
    b.resize(800, 800)
    try:
        show(b, catalog)
        b.press("/web-0" + 3 * DOWN + ENTER)
        b.wait(lambda: b.texts("#service h2"))
        assert b.texts("#service h2") == ["web-01"]
    finally:
        b.resize(*b.size)


def test_a_phone_shows_the_whole_response(catalog, b):
    with b.as_phone():
        show(b, catalog)
        b.type("#name", "local.service.local\n")
        b.wait(lambda: "127.100.100.100" in "".join(b.texts("#answer > pre")))
        assert b.run("const e = document.querySelector('#answer > pre'); return e.scrollWidth <= e.clientWidth")


def test_a_search_starts_at_the_top_of_the_list(catalog, b):
    with b.as_phone():
        show(b, catalog)
        b.run("document.querySelector('#services').scrollTop = 9999")
        b.wait(lambda: "web-59" in b.texts("#services span"))
        b.type("#find", "web")
        b.wait(lambda: b.texts("#found") == ["60 services of 68"])
        assert b.run("return document.querySelector('#services').scrollTop") == 0
        assert b.texts("#services span")[0] == "web-00"


def unreadable(b):
    """Returns the texts that are cut off, leave their row or the window, or lie under a button."""
    return b.run("""
        const found = [], buttons = [...document.querySelectorAll('button')].filter(e => e.offsetParent)
        const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange()
        while (walker.nextNode()) {
          const parent = walker.currentNode.parentElement
          if (!parent.offsetParent || parent.closest('button, pre, select, #announce')) continue
          range.selectNode(walker.currentNode)
          const row = (parent.closest('li, [role=option]') ?? document.body).getBoundingClientRect()
          const overlaps = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom
          const is_bad = (r) => r.right > Math.min(row.right, arguments[0]) + 1 || r.bottom > row.bottom + 1 ||
            buttons.some(e => overlaps(r, e.getBoundingClientRect()))
          const is_cut = getComputedStyle(parent).overflowX === 'hidden' && parent.scrollWidth > parent.clientWidth
          if (is_cut || (parent.closest('li, [role=option]') && [...range.getClientRects()].some(is_bad)))
            found.push(walker.currentNode.data)
        }
        return document.documentElement.scrollWidth > arguments[0] ? ['the page scrolls sideways'] : found""",
                 b.run("return document.documentElement.clientWidth"))


@pytest.mark.parametrize("width", [390, 900, 1280])
def test_long_names_and_tags_can_be_read(server, b, width):
    s = server()
    for name in LONG_NAMES:
        s.call("REGISTER", name, "2001:db8:1111:2222:3333:4444:5555:6666", 8080, "ID", name, "TAG", RULE,
               "META", "rule", RULE, "CHECK", "ttl 1h initial=passing")
        s.call("REPORT", name, name, "WARNING", RULE)
        s.call("SILENCE", name, "1h", RULE[:100])
        s.call("REGISTER", name, "10.0.0.5", 80, "TAG", name, "REGION", name)
        s.call("GROUP", name, "TAG", name, "SHARE", 10, "REASON", RULE)
    s.call("SILENCE", "payments-*", "1h")
    b.resize(width, 2400, is_phone=width == 390)
    try:
        for place, last in (("", ".reason"), (f"#/{LONG_NAMES[0]}", ".names"), ("#hosts", "#host-list li")):
            show(b, s, place)
            b.wait(lambda: any(b.texts(last)) and len(changes(b)) >= 2)
            b.run("document.querySelector('#name').value = arguments[0]", s.name(LONG_NAMES[0]))
            b.type("#name", "\n")
            b.wait(lambda: b.texts("#answer pre"))
            assert b.run("return document.documentElement.clientWidth") == width
            assert unreadable(b) == [], place
    finally:
        b.resize(*b.size)


def test_a_phone_has_the_search_and_its_results_on_the_first_screen(server, b):
    s = server()
    for n in range(50):
        register_checked(s, f"web-{n:02}", "CRITICAL")
    with b.as_phone():
        show(b, s)
        b.wait(lambda: len(b.texts("#problems li")) == 40)
        assert b.box("#find")["bottom"] < 200 and b.box("#problems li")["bottom"] < 500
        b.type("#find", "web-49")
        b.wait(lambda: b.texts("#services span") == ["web-49"])
        assert b.box("#services [role=option]")["bottom"] < 400 and b.run("return scrollY") == 0
