"""An open web page shows what is true now, or says that it cannot know."""

import json
import random
import re
import signal
import time

import pytest

import browser
from agent_site import listener, port_of, put
from certificates import Authority, reload
from http_target import HttpTarget
from listing import listed
from ports import free_port
from waiting import sometimes, stays, wait_until
from web_page import (MARKS, TOKENS, answer, changes, press, problems, register_checked, rows, show, states,
                      without_times)

pytestmark = MARKS

LOST = "The server does not respond"


@pytest.fixture(scope="module")
def chromium():
    with browser.Browser() as b:
        yield b


@pytest.fixture
def b(chromium):
    yield chromium
    chromium.run("location.protocol.startsWith('http') && sessionStorage.clear()")
    chromium.open("about:blank")
    assert [e for e in chromium.errors() if "Failed to load resource" not in e] == []


@pytest.fixture
def lasting(server):
    """A server that keeps its address and its registry over a restart."""
    return server(http=f"127.0.0.1:{free_port()}", config="[region eu]\n", options={"store.type": "sqlite"})


def headline(b):
    return "".join(b.texts("#headline"))


def everything(b):
    """Returns the text of the page, including its hidden parts."""
    return b.run("return document.title + document.body.textContent")


def colors(b):
    """Returns the colors of the states that the page shows."""
    return set(b.run("""return [...document.querySelectorAll('[role=option] i, .instances .state')].map(e =>
                        getComputedStyle(e)[e.matches('i') ? 'backgroundColor' : 'color'])"""))


# ── the connection ──

@pytest.mark.parametrize("place", ["", "#/web"])
@pytest.mark.parametrize("is_frozen, limit_s", [(False, 5), (True, 10)], ids=["stopped", "frozen"])
def test_a_server_that_does_not_respond_is_not_called_healthy(lasting, b, place, is_frozen, limit_s):
    s = lasting
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    show(b, s, place)

    def is_noticed_in_time():
        b.wait(lambda: rows(b) == ["web\n1/1"] and b.texts("#link") == ["live"] and LOST not in everything(b))
        healthy = colors(b)
        s.signal(signal.SIGSTOP) if is_frozen else s.stop()
        begin = time.monotonic()
        b.wait(lambda: headline(b) == LOST)
        elapsed_s = time.monotonic() - begin
        assert b.run("return document.title").startswith(LOST) and "healthy" not in b.texts("main")[0]
        assert re.search(r"from \d\d:\d\d:\d\d", b.texts("#outage")[0])
        assert rows(b) == ["web\n1/1"] and len(colors(b)) == 1 and colors(b) != healthy
        s.signal(signal.SIGCONT) if is_frozen else s.start()
        return elapsed_s < limit_s

    sometimes(is_noticed_in_time, 3)
    s.call("REGISTER", "db", "10.0.0.5", 80)
    b.wait(lambda: len(rows(b)) == 2 and LOST not in everything(b))


def test_a_short_pause_is_no_outage(server, b):
    s = server()
    show(b, s)
    s.signal(signal.SIGSTOP)
    stays(lambda: b.texts("#link") == ["live"], 3)


def test_no_action_is_left_for_a_frozen_server(server, b):
    s = server()
    register_checked(s, "web", "PASSING", "PASSING")
    show(b, s, "#/web")
    b.wait(lambda: states(b))
    s.signal(signal.SIGSTOP)
    b.wait(lambda: headline(b) == LOST)
    press(b, "Drain web-1")
    assert answer(b, "Cannot drain web-1").endswith("Nothing was changed.")
    s.signal(signal.SIGCONT)
    b.wait(lambda: b.texts("#link") == ["live"])
    assert [i["state"] for i in listed(s, "web")] == ["passing", "passing"]


def test_a_background_tab_keeps_its_title_true_and_catches_up(lasting, b):
    s = lasting
    register_checked(s, "web", "PASSING")
    show(b, s, "#/web")
    b.wait(lambda: states(b) == {"web-1": "passing"})
    with b.in_background() as title:
        s.stop()
        b.wait(lambda: title() == f"{LOST} – rollcall")
        s.start()
        register_checked(s, "web", "PASSING", "CRITICAL")
        b.wait(lambda: title() == "(1) rollcall")
    b.wait(lambda: states(b) == {"web-1": "passing", "web-2": "critical"} and "web-2 critical" in changes(b)[0])


def test_the_page_works_over_https(server, b, tmp_path):
    pem, key = Authority(tmp_path, "ca").issue(tmp_path / "node")
    s = server(options={"http.tls_listen": "127.0.0.1:0", "http.tls_cert": pem, "http.tls_key": key})
    b.accept_certificates(True)
    b.open(f"https://{s.ready['https'][0]}/#/web")
    b.wait(lambda: b.texts("#link") == ["live"])
    register_checked(s, "web", "PASSING", "PASSING")
    press(b, "Drain web-1")
    b.wait(lambda: states(b) == {"web-1": "draining", "web-2": "passing"} and "→ draining" in changes(b)[0])
    s.stop()
    b.wait(lambda: headline(b) == LOST)


def test_a_cluster_loses_another_node_and_then_the_pages_own(cluster, b):
    c = cluster(nodes=3)
    c[1].call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    show(b, c[0])
    b.wait(lambda: headline(b) == "All services are healthy" and rows(b) == ["web\n1/1"])
    c[1].kill()
    b.wait(lambda: b.texts("#cluster h2") == ["Cluster: 2 of 3 nodes live"] and "n1" in str(problems(b)))
    c[2].call("REGISTER", "web", "10.0.0.6", 80, "ID", "b")
    b.wait(lambda: rows(b) == ["web\n2/2"])
    c[0].kill()
    b.wait(lambda: headline(b) == LOST)


# ── tokens ──

@pytest.fixture
def tokens(tmp_path):
    path = tmp_path / "tokens"
    path.touch(0o600)
    path.write_text(TOKENS)
    return path


@pytest.fixture
def guarded(server, b, tokens):
    """A server with tokens and two failing services. Its page is open, with a token that may read both."""
    s = server(options={"access.tokens": tokens})
    s.call("AUTH", "root-secret")
    for service in ("shop", "vault"):
        register_checked(s, service, "PASSING", "CRITICAL")
    s.call("SILENCE", "vault", "1h")
    b.open(f"http://{s.http}/#hosts")
    answer(b, "Token", token="reader-secret")
    b.wait(lambda: "vault" in b.texts("#host-list a"))
    b.click("#services [data-name=vault]")
    b.wait(lambda: states(b) and "vault" in str(changes(b)))
    b.click("#query button")
    b.wait(lambda: b.texts("#answer pre"))
    return s


def test_a_revoked_token_takes_the_data_with_it(guarded, b, tokens):
    press(b, "Deregister vault-1")
    tokens.write_text(TOKENS.replace("reader-secret", "other-secret"))
    reload(guarded)
    b.wait(lambda: not re.search("vault|shop|10.0.0", everything(b)))
    b.wait(lambda: b.texts("#outage button") == ["Sign in"])
    b.click("#outage button")
    b.wait(lambda: b.texts("#dialog-no"))
    b.type("#dialog-no", "\n")
    b.click("#outage button")
    answer(b, "Token", token="shop-secret")
    b.wait(lambda: b.texts(".failure") == ["Cannot load vault. Permission denied. Sign in"])
    b.click("h1 a")
    b.wait(lambda: "shop" in str(changes(b)) and rows(b) == ["shop\n1/2"])
    assert "vault" not in everything(b)


@pytest.mark.parametrize("is_entered", [True, False], ids=["entered", "narrowed"])
def test_a_narrower_token_hides_the_other_services(guarded, b, tokens, is_entered):
    b.click("#services [data-name=shop]")
    narrow = "shop shop-secret write=shop" if is_entered else "reader reader-secret read=shop"
    tokens.write_text(re.sub(f"(?m)^{narrow.split()[0]} .*", narrow, TOKENS))
    reload(guarded)
    if is_entered:
        press(b, "Drain shop-2")
        answer(b, "Token", token="shop-secret")
        b.wait(lambda: states(b).get("shop-2") == "draining")
    b.click("h1 a")
    b.wait(lambda: "shop" in str(changes(b)) and "vault" not in everything(b))


def test_white_space_around_a_token_is_ignored(server, b, tokens):
    s = server(options={"access.tokens": tokens})
    b.open(f"http://{s.http}/")
    answer(b, "Token", token=" reader-secret\u00a0")
    b.wait(lambda: headline(b) == "No services are registered")


def test_anonymous_rights_remain_after_signing_out(server, b, tokens):
    s = server(options={"access.tokens": tokens, "access.anonymous": "read=shop"})
    s.call("AUTH", "root-secret")
    for service in ("shop", "vault"):
        register_checked(s, service, "PASSING")
    show(b, s)
    b.click("#account button")
    answer(b, "Token", token="reader-secret")
    b.wait(lambda: len(rows(b)) == 2 and b.texts("#account") == ["Sign out"])
    b.click("#account button")
    b.wait(lambda: rows(b) == ["shop\n1/1"] and "vault" not in everything(b))


def test_signing_out_takes_the_data_even_if_the_server_is_stopped(guarded, b):
    guarded.call("DRAIN", "vault", "vault-2")
    b.wait(lambda: states(b).get("vault-2") == "draining")
    b.type("#find", "vault")
    guarded.stop()
    b.wait(lambda: headline(b) == LOST)
    b.click("#account button")
    fields = b.run("return [...document.querySelectorAll('input')].map(e => e.value).join()")
    assert not re.search("vault|shop|10.0.0", everything(b) + fields)
    b.wait(lambda: headline(b) == LOST)
    assert b.run("return sessionStorage.length") == 0


def test_a_narrow_token_sees_the_silence_that_covers_its_service(guarded, b):
    guarded.call("SILENCE", "*", "1h", "the move")
    b.run("sessionStorage.token = 'shop-secret'")
    show(b, guarded, "#/shop")
    b.wait(lambda: re.fullmatch(r"Alerts for \* are silenced for .*: the move", "".join(b.texts("#silences span"))))
    assert "vault" not in everything(b)


def test_a_wider_token_brings_the_question_back(guarded, b):
    b.run("sessionStorage.token = 'shop-secret'")
    show(b, guarded, "#hosts")
    guarded.call("DRAIN", "vault", "vault-2")
    press(b, "Drain 10.0.0.1")
    narrow = answer(b, "Drain 10.0.0.1?", reason="fan")
    assert "vault" not in narrow and narrow.endswith("It may also affect services that your token may not read.")
    answer(b, "Token", token="operator-secret")
    b.wait(lambda: "vault will have no instance." in "".join(b.texts("#dialog-text")))
    assert guarded.call("OVERRIDE") == [] and b.run("return document.querySelector('#dialog input').value") == "fan"
    answer(b, "Drain 10.0.0.1?", reason="fan")
    b.wait(lambda: guarded.call("OVERRIDE") and b.run("return sessionStorage.token") == "operator-secret")


def test_a_narrow_token_is_told_that_the_data_is_stale(cluster, b, tokens):
    c = cluster(nodes=1, options={"access.tokens": tokens, "access.anonymous": "write=shop"})
    c[0].call("REGISTER", "shop", "10.0.0.5", 80, "TTL", 0)
    show(b, c[0])
    b.wait(lambda: headline(b) == "All services are healthy")
    c.etcd.stop()
    b.wait(lambda: headline(b) == "The data is stale")
    assert b.run("return document.title") == "The data is stale – rollcall"
    b.click("#services [data-name=shop]")
    b.wait(lambda: states(b) and headline(b) == "The data is stale")
    c.etcd.start()
    b.wait(lambda: headline(b) == "")


# ── changes without an event ──

def test_the_reason_of_a_failure_follows_explain(server, b):
    s, target = server(), HttpTarget()
    target.start()
    try:
        s.cli("register", "web", "127.0.0.1", target.port, "--id", "a", "--ttl", "0",
              "--check", "http://:%d/ interval=200ms timeout=200ms" % target.port)
        show(b, s, "#/web")
        b.wait(lambda: states(b) == {"a": "passing"})
        for status, delay_s, word in ((503, 0, "503"), (500, 0, "500"), (200, 5, "timeout after")):
            target.status, target.delay_s = status, delay_s

            def agrees():
                explained = json.loads(s.cli("explain", "web", "--json").stdout)["instances"][0]["text"]
                return word in explained and without_ages(explained) in without_ages(b.texts(".checks")[0])

            b.wait(agrees, what=word)
            assert re.search(r"critical for \d", b.texts(".checks")[0])
        assert "50" not in b.texts(".checks")[0].replace(str(target.port), "")
        target.delay_s = 0
        b.wait(lambda: states(b) == {"a": "passing"} and "critical" not in b.texts(".checks")[0])
    finally:
        target.delay.set()
        target.stop()


@pytest.mark.parametrize("is_by_page", [True, False], ids=["page", "command"])
def test_a_dismissed_service_goes(server, b, is_by_page):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "TTL", "1s")
    s.call("REGISTER", "db", "10.0.0.5", 80, "ID", "a", "TTL", "1s")
    show(b, s, "#/web")
    b.wait(lambda: rows(b) == ["db\ndown", "web\ndown"])
    press(b, "Dismiss alert of web") if is_by_page else s.cli("alerts", "dismiss", "web")
    b.wait(lambda: rows(b) == ["db\ndown"] and b.texts(".summary") != ["down"])
    b.click("h1 a")
    b.wait(lambda: headline(b) == "1 service down")
    assert [line.split()[0] for line in s.cli("ls").stdout.splitlines()[1:]] == ["db"]


def test_the_response_in_the_dig_box_follows(server, b):
    s = server()
    register_checked(s, "web", "PASSING", "PASSING")
    show(b, s)
    b.type("#name", "web.service.local\n")
    b.wait(lambda: "web-1.web" in str(b.texts("#answer > pre")))
    b.click("#answer summary")
    s.call("DRAIN", "web", "web-1")
    b.wait(lambda: "web-1.web" not in str(b.texts("#answer > pre")) and "web-1 is excluded" in b.texts("#answer")[0])
    assert b.run("return document.querySelector('#answer details').open")


def test_hosts_follow_another_operator_and_a_real_agent(server, b, start_agent, tmp_path):
    s = server()
    with listener() as backend:
        put(tmp_path / "services.d", "web.json", {"name": "web", "port": port_of(backend)})
        agent = start_agent(s, "--address", "127.0.0.1")
        show(b, s, "#hosts")
        b.wait(lambda: b.texts("#host-list a") == ["web"] and "web.json" in str(b.texts("#agent-list a")))
        name, = b.texts("#agent-list code")
        press(b, f"Drain {name}")
        answer(b, f"Drain {name}?", reason="fan")
        b.wait(lambda: f"{name} is drained" in b.texts("#hosts")[0] and
               without_times(b.texts("#host-list b")) == ["drained (by anonymous, TIME): fan"])
        s.cli("drain", "--host", "127.0.0.1", "--off")
        b.wait(lambda: "drained" not in b.texts("#hosts")[0] and b.texts("#host-list a") == ["web"])
        (tmp_path / "services.d/web.json").unlink()
        b.wait(lambda: b.texts("#host-list li") == [] and b.texts("#agent-list a") == [])
        agent.stop()


def test_a_silent_host_is_shown_until_it_returns(server, b, start_agent, tmp_path):
    s = server()
    with listener() as backend:
        put(tmp_path / "services.d", "web.json", {"name": "web", "port": port_of(backend)})
        agent = start_agent(s, "--address", "127.0.0.1")
        show(b, s, "#hosts")
        b.wait(lambda: "version" in str(b.texts("#agent-list small")))
        agent.signal(signal.SIGSTOP)
        b.wait(lambda: "silent since" in b.texts("#hosts")[0] and b.texts("#hosts [data-state=passing]") == [])
        agent.signal(signal.SIGCONT)
        b.wait(lambda: "silent since" not in b.texts("#hosts")[0])
        agent.stop()


def test_a_service_that_cannot_be_loaded_says_so(server, b):
    s = server()
    register_checked(s, "web", "PASSING")
    b.block("*/v1/services/*")
    try:
        show(b, s, "#/web")
        b.wait(lambda: "Cannot load web" in b.texts("#service")[0])
    finally:
        b.block()
    b.wait(lambda: states(b) == {"web-1": "passing"} and "Cannot" not in b.texts("#service")[0])


def test_the_status_for_screen_readers_follows_a_recovery(server, b):
    s = server()
    show(b, s)
    register_checked(s, "web", "CRITICAL")
    b.wait(lambda: "web" in b.texts("#announce")[0])
    s.call("REPORT", "web", "web-1", "PASSING")
    b.wait(lambda: b.texts("#announce") == ["All services are healthy"])


# ── random changes ──

def without_ages(text):
    return re.sub(r"(\d+(\.\d+)? ?(ms|min|s|m|h) ?)+", "N ", text)


def appearance(b):
    """Returns the visible text, the recent changes, and the states that give the rows their colors."""
    return without_ages(b.run("""
        const states = [...document.querySelectorAll('[data-state]')].filter(e => e.offsetParent)
        return [document.title, document.body.innerText, ...states.map(e => e.dataset.state)].join('\\n')"""))


class Operator:
    """Makes one random change at a time, and returns when the server has made it."""

    def __init__(self, s, b, rng):
        self.s, self.b, self.rng = s, b, rng
        self.service = self.id = self.host = self.tag = self.region = None

    def choose_targets(self):
        self.service, self.id = self.rng.choice(["web", "my_db", "mail"]), self.rng.choice("abc")
        self.host = f"10.0.0.{self.rng.randint(1, 3)}"
        self.tag, self.region = self.rng.choice(["old", "canary"]), self.rng.choice(["eu", "us"])

    def populate(self):
        """Gives the shares and the drains something to act on from the start."""
        for _ in range(8):
            self.choose_targets()
            self.register()

    def step(self):
        self.choose_targets()
        known = [i["id"] for i in listed(self.s, self.service)]
        steps = [self.register, self.register, self.expire, self.dismiss, self.drain_host, self.silence, self.navigate,
                 self.navigate, self.restart, self.share, self.drain_tag, self.drain_region]
        if known:
            self.id = self.rng.choice(known)
            steps += [self.report, self.report, self.report, self.drain, self.deregister]
        step = self.rng.choice(steps)
        step()
        return f"{step.__name__} {self.service} {self.id} {self.host} {self.tag} {self.region}"

    def register(self):
        self.id = self.rng.choice("abc")
        self.s.call("REGISTER", self.service, self.host, 80, "ID", self.id, "TTL", 0, "CHECK", "ttl 1h initial=passing",
                    "TAG", self.tag, *self.rng.choice([[], ["REGION", self.region]]))

    def report(self):
        status = self.rng.choice(["PASSING", "WARNING", "CRITICAL", "CRITICAL"])
        self.s.call("REPORT", self.service, self.id, status, f"output-{self.rng.choice('xyz')}")

    def drain(self):
        self.s.call("DRAIN", self.service, self.id, *self.rng.choice([[], ["OFF"]]))

    def deregister(self):
        self.s.call("DEREGISTER", self.service, self.id, *self.rng.choice([[], ["CRASHED"]]))

    def expire(self):
        self.s.call("REGISTER", self.service, self.host, 80, "ID", "brief", "TTL", "1s")
        wait_until(lambda: "brief" not in [i["id"] for i in listed(self.s, self.service)])

    def dismiss(self):
        self.s.cli("alerts", "dismiss", self.service, check=False)

    def drain_host(self):
        self.s.call("HOST", self.host, self.rng.choice(["DRAIN", "OFF"]))

    def share(self):
        percent = self.rng.choice([0, 10, 50, 100, None])
        action = ["RESET"] if percent is None else ["SHARE", percent]
        self.s.call("GROUP", self.service, "TAG", "canary", *action, "FORCE")

    def drain_tag(self):
        self.s.call("GROUP", self.service, "TAG", self.tag, self.rng.choice(["DRAIN", "OFF"]), "FORCE")

    def drain_region(self):
        service = self.rng.choice([self.service, "*"])
        self.s.call("GROUP", service, "REGION", self.region, self.rng.choice(["DRAIN", "OFF"]), "FORCE")

    def silence(self):
        self.s.call("SILENCE", self.rng.choice([self.service, "*"]), self.rng.choice(["1h", 0]))

    def navigate(self):
        self.b.run("location.hash = arguments[0]", self.rng.choice(["#/", "#hosts", f"#/{self.service}"]))

    def restart(self):
        self.s.restart()


def test_the_open_page_equals_a_new_one_after_random_changes(lasting, b):
    s, history = lasting, []
    operator = Operator(s, b, random.Random(random.random()))  # outcomes.py has seeded the module.
    operator.populate()
    with browser.Browser(height=2400) as fresh:
        b.resize(*fresh.size)
        try:
            show(b, s)
            for _ in range(40):
                history.append(operator.step())
                show(fresh, s, b.run("return location.hash"))
                fresh.wait(lambda: "Loading" not in appearance(fresh))
                pages = []

                def are_equal():
                    for page in (b, fresh):
                        page.run("document.querySelector('#recent').open = true")
                    pages[:] = appearance(b), appearance(fresh)
                    return pages[0] == pages[1]

                try:
                    wait_until(are_equal)
                except AssertionError:
                    assert pages[0] == pages[1], history
                table = s.cli("ls").stdout.split("\n\n")[0]  # Notes on drains may follow.
                names = [line.split()[0] for line in table.splitlines()[1:]]
                b.wait(lambda: sorted(b.texts("#services span")) == sorted(names), what=f"{names} after {history}")
        finally:
            b.resize(*b.size)
