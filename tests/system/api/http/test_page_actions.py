"""The buttons of the web page act on the target that they name, and on no other."""

import re
import shlex
import signal
import socket
import time

import pytest

import browser
from http_target import HttpTarget
from listing import listed
from source_tree import source_path
from waiting import stays
from web_page import MARKS, answer, press, register_checked, rows, show, states

pytestmark = MARKS


@pytest.fixture(scope="module")
def chromium():
    with browser.Browser() as b:
        yield b


@pytest.fixture
def b(chromium):
    yield chromium
    chromium.open("about:blank")
    assert [e for e in chromium.errors() if "Failed to load resource" not in e] == []


def register(s, service, *ids):
    for n, one in enumerate(ids, 1):
        s.call("REGISTER", service, f"10.0.0.{n}", 80, "ID", one)


def drained(s, service):
    return [i["id"] for i in listed(s, service) if i["state"] == "draining"]


def is_dialog_open(b):
    return b.run("return document.querySelector('#dialog').open")


def middle(b, selector):
    box = b.box(selector)
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def focused(b):
    return b.run("const e = document.activeElement; return e === document.body ? null : e.ariaLabel ?? e.innerText")


@pytest.mark.parametrize("button", ["[aria-label='Deregister app1']", "#silence"])
def test_navigation_closes_the_dialog(server, b, button):
    s = server()
    for service in ("shop-prod", "shop-staging"):
        register(s, service, "app1")
    show(b, s, "#/shop-prod")
    b.click("#services [data-name=shop-staging]")
    b.wait(lambda: b.texts("#service h2") == ["shop-staging"] and b.texts("[aria-label='Deregister app1']"))
    b.click(button)
    b.wait(lambda: is_dialog_open(b))
    b.run("history.back()")
    b.wait(lambda: b.texts("#service h2") == ["shop-prod"])
    assert not is_dialog_open(b)

    b.run("history.forward()")
    b.wait(lambda: b.texts("#service h2") == ["shop-staging"])
    press(b, "Deregister app1")
    assert "shop-staging" in answer(b, "Deregister app1?")
    b.wait(lambda: listed(s, "shop-staging") == [])
    assert len(listed(s, "shop-prod")) == 1 and s.call("SILENCE") == []


def test_an_action_keeps_its_target_while_it_waits(server, b):
    """The second drain begins only after the first, by which time the page shows another service."""
    s = server()
    for service in ("prod", "staging"):
        register(s, service, "a", "b", "c")
    show(b, s, "#/staging")
    b.wait(lambda: len(states(b)) == 3)
    b.run("for (const id of 'ab') document.querySelector(`[aria-label='Drain ${id}']`).click();"
          "location.hash = '#/prod'")
    b.wait(lambda: drained(s, "staging") == ["a", "b"])
    assert drained(s, "prod") == []


@pytest.mark.parametrize("ids", ["ab", "abcd"])
def test_double_tap_drains_one_instance_and_moves_no_row(server, b, ids):
    s = server()
    register(s, "web", *ids)
    with b.as_phone():
        show(b, s, "#/web")
        b.wait(lambda: len(states(b)) == len(ids))
        places = [b.box(f"[data-id={one}] .actions") for one in ids]
        place = middle(b, "[aria-label='Drain b']")
        first = time.time()
        b.tap(*place, at=first)
        b.wait(lambda: states(b)["b"] == "draining" and time.time() > first + 0.4)
        b.tap(*place, at=first + 0.4)
        stays(lambda: drained(s, "web") == ["b"], 1)
        assert [b.box(f"[data-id={one}] .actions") for one in ids] == places
        b.tap(*place, at=time.time())  # a later tap is meant
        b.wait(lambda: drained(s, "web") == [])


def test_double_click_drains_one_instance(server, b):
    s = server()
    register(s, "web", "a", "b")
    show(b, s, "#/web")
    b.wait(lambda: len(states(b)) == 2)
    place = middle(b, "[aria-label='Drain b']")
    b.click_at(*place, count=1, at=time.time())
    b.wait(lambda: states(b)["b"] == "draining")
    b.click_at(*place, count=2, at=time.time())
    stays(lambda: drained(s, "web") == ["b"], 1)


def test_a_click_just_after_the_rows_have_moved_asks_first(server, b):
    s = server()
    register(s, "web", "b", "c", "d")
    show(b, s, "#/web")
    b.wait(lambda: len(states(b)) == 3)
    place = middle(b, "[aria-label='Drain c']")
    decided = time.time()
    s.call("REGISTER", "web", "10.0.0.9", 80, "ID", "a")
    b.wait(lambda: len(states(b)) == 4 and time.time() > decided + 0.5)
    b.click_at(*place, count=1, at=decided + 0.5)
    b.wait(lambda: b.texts("#dialog-title") == ["Drain b?"])
    assert drained(s, "web") == []
    answer(b, "Drain b?")
    b.wait(lambda: drained(s, "web") == ["b"])


def test_the_drain_of_a_failed_instance_moves_no_row(server, b):
    s = server()
    register_checked(s, "web", "CRITICAL", "PASSING")
    show(b, s, "#/web")
    b.wait(lambda: b.texts(".cause"))
    place = b.box("[data-id=web-2]")
    press(b, "Drain web-1")
    b.wait(lambda: "draining" in b.texts(".cause")[0] if b.texts(".cause") else states(b)["web-1"] == "draining")
    assert b.box("[data-id=web-2]") == place


def test_a_dialog_returns_if_its_facts_have_changed(server, b):
    s = server()
    register(s, "web", "a", "b")
    show(b, s, "#/web")
    press(b, "Deregister a")
    b.wait(lambda: is_dialog_open(b))
    s.call("REGISTER", "web", "10.0.0.99", 80, "ID", "a")
    assert "10.0.0.1:80" in answer(b, "Deregister a?")
    b.wait(lambda: "10.0.0.99:80" in str(b.texts("#dialog-text")))
    assert len(listed(s, "web")) == 2
    s.call("DEREGISTER", "web", "a")
    answer(b, "Deregister a?")
    assert answer(b, "Cannot deregister a") == "web no longer has it. Nothing was changed."

    register(s, "web", "a")
    b.click("[href='#hosts']")
    press(b, "Drain 10.0.0.1")
    b.wait(lambda: is_dialog_open(b))
    s.call("DRAIN", "web", "b")
    answer(b, "Drain 10.0.0.1?", reason="fan")
    b.wait(lambda: "web will have no instance." in str(b.texts("#dialog-text")))
    assert s.call("OVERRIDE") == [] and b.run("return document.querySelector('#dialog input').value") == "fan"


def test_a_dialog_that_is_confirmed_at_a_frozen_server_changes_nothing(server, b):
    s = server()
    register(s, "web", "a")
    show(b, s, "#/web")
    press(b, "Deregister a")
    b.wait(lambda: is_dialog_open(b))
    s.signal(signal.SIGSTOP)
    answer(b, "Deregister a?")
    assert answer(b, "Cannot deregister a").endswith("Nothing was changed.")
    s.signal(signal.SIGCONT)
    b.wait(lambda: b.texts("#link") == ["live"])
    assert len(listed(s, "web")) == 1


def test_draining_the_last_served_instance_asks_first(server, b):
    s = server()
    register(s, "web", "a", "b")
    show(b, s, "#/web")
    b.wait(lambda: len(states(b)) == 2)
    b.run("for (const id of 'ab') document.querySelector(`[aria-label='Drain ${id}']`).click()")  # before a redraw
    b.wait(lambda: b.texts("#dialog-title") == ["Drain b?"])
    b.click("#dialog-no")
    b.wait(lambda: not is_dialog_open(b))
    assert s.query_records(s.name("web"), "A") == ["10.0.0.2"]
    press(b, "Drain b")
    assert answer(b, "Drain b?") == "web will have no instance."
    b.wait(lambda: drained(s, "web") == ["a", "b"])


def test_no_question_if_a_standby_takes_over_or_the_instance_is_not_served(server, b):
    s = server()
    register_checked(s, "web", "PASSING", "CRITICAL")
    s.call("REGISTER", "web", "10.0.0.9", 80, "ID", "web-3", "PRIORITY", 1)
    show(b, s, "#/web")
    for one in ("web-1", "web-2"):
        press(b, f"Drain {one}")
        b.wait(lambda: states(b)[one] == "draining")
    assert s.query_records(s.name("web"), "A") == ["10.0.0.9"]


def test_the_drain_of_a_host_names_the_services_that_it_empties(server, b):
    s = server()
    register(s, "web", "a", "b")
    register(s, "db", "a")
    show(b, s, "#hosts")
    press(b, "Drain 10.0.0.2")
    assert "will have" not in answer(b, "Drain 10.0.0.2?", reason="")
    b.wait(lambda: "web (maintenance)" in b.texts("#host-list a"))
    press(b, "Drain 10.0.0.1")
    assert answer(b, "Drain 10.0.0.1?", reason="").splitlines()[1:] == \
        ["db will have no instance.", "web will have no instance."]


@pytest.mark.parametrize("pattern, scope", [("*", "all services"), ("w*", "all matching services")])
def test_ending_a_wider_silence_says_so_and_asks(server, b, pattern, scope):
    s = server()
    register(s, "web", "a")
    s.call("SILENCE", pattern, "1h")
    show(b, s, "#/web")
    b.wait(lambda: b.texts("#silences button") == [f"End silence for {scope}"])
    press(b, "End silence")
    b.wait(lambda: is_dialog_open(b))
    b.type("#dialog-no", "\n")
    assert len(s.call("SILENCE")) == 1
    press(b, "End silence")
    assert scope in answer(b, f"End the silence of {pattern}?")
    b.wait(lambda: s.call("SILENCE") == [])


def test_the_focus_survives_actions(server, b):
    s = server()
    register(s, "web", "a", "b", "c")
    s.call("SILENCE", "web", "1h")
    show(b, s, "#/web")
    press(b, "Drain c")
    b.wait(lambda: states(b)["c"] == "draining")
    assert focused(b) == "Undrain c"
    press(b, "End silence of web")
    b.wait(lambda: b.texts("#silences li") == [] and focused(b) == "web")
    press(b, "Deregister a")
    answer(b, "Deregister a?")
    b.wait(lambda: "a" not in states(b) and focused(b) == "web")
    b.click("[href='#hosts']")
    press(b, "Drain 10.0.0.3")
    answer(b, "Drain 10.0.0.3?", reason="")
    b.wait(lambda: focused(b) == "Undrain 10.0.0.3")


def test_an_invalid_duration_keeps_the_form(server, b):
    s = server()
    register(s, "web", "a")
    show(b, s, "#/web")
    b.wait(lambda: states(b))
    b.click("#silence")
    answer(b, "Silence web?", duration="two hours", note="a long story")
    b.wait(lambda: "invalid duration" in "".join(b.texts("#dialog form")))
    assert b.run("return [...document.querySelectorAll('#dialog input')].map(e => e.value)") == \
        ["two hours", "a long story"]
    b.type(":focus", "2h\n")  # The duration is selected.
    b.wait(lambda: "".join(b.texts("#silences span")).endswith(": a long story"))


def test_the_command_of_the_empty_page_is_that_of_the_readme(server, b):
    s = server()
    show(b, s)
    command, = b.wait(lambda: b.texts("#first-step code"))
    with open(source_path("README.md"), encoding="utf-8") as readme:
        assert f"$ {command}\n" in readme.read()
    with socket.create_server(("127.0.0.11", 0)) as backend:  # The test must not probe a port that it does not own.
        s.cli(*shlex.split(command.replace("8080", str(backend.getsockname()[1])))[2:])
        b.wait(lambda: rows(b) and b.texts("#first-step") == [])
        assert [i["lease_ms"] for i in listed(s, "user_service")] == [0]


def test_the_dialog_says_what_dns_will_serve_after_the_drain(server, b):
    s, good, bad = server(), HttpTarget(), HttpTarget()
    try:
        for one, target in ("a", good), ("b", bad):
            target.start()
            s.call("REGISTER", "web", "127.0.0.1", target.port, "ID", one, "CHECK", f"http://:{target.port}/")
        show(b, s, "#/web")
        b.wait(lambda: states(b) == {"a": "passing", "b": "passing"})
        bad.status = 503
        b.wait(lambda: states(b)["b"] == "critical")
        press(b, "Drain a")
        assert answer(b, "Drain a?") == "web will have only b, which is failing or doubtful."
        b.wait(lambda: drained(s, "web") == ["a"])
        assert [record.split()[2] for record in s.query_records(s.name("web"), "SRV")] == [str(bad.port)]
    finally:
        good.stop()
        bad.stop()


def test_a_new_silence_names_the_one_that_it_replaces(server, b):
    s = server()
    register(s, "my_web", "a")
    s.call("SILENCE", "my_web", "7d", "the move")
    show(b, s, "#/my_web")
    b.wait(lambda: states(b))
    b.click("#silence")
    assert re.search(r"replaces the silence by anonymous that lasts until \d+ \w+ [\d:]+: the move$",
                     answer(b, "Silence my_web?", duration="1h"))


def test_a_slow_action_shows_its_progress(server, b):
    s = server()
    register(s, "web", "a", "b")
    show(b, s, "#/web")
    b.wait(lambda: states(b))
    with b.slow_link(1000):
        press(b, "Drain a")
        b.wait(lambda: "Waiting for the server to drain a…" in b.run("return document.body.innerText"))
    b.wait(lambda: states(b)["a"] == "draining" and b.texts("#notes p") == [])


def test_a_late_question_does_not_open_over_another_service(server, b):
    s = server()
    for service in ("shop-prod", "shop-staging"):
        register(s, service, "app1")
    show(b, s, "#/shop-prod")
    b.click("#services [data-name=shop-staging]")
    b.wait(lambda: b.texts("#service h2") == ["shop-staging"] and states(b))
    with b.slow_link(1000):
        b.run("document.querySelector(`[aria-label='Deregister app1']`).click(); history.back()")
        notice = "Did not deregister app1: you left the view before confirming it."
        b.wait(lambda: is_dialog_open(b) or b.texts("#notes p") == [notice])
    assert not is_dialog_open(b) and b.texts("#service h2") == ["shop-prod"]
    assert len(listed(s, "shop-staging")) == 1
