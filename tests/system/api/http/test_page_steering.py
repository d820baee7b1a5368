"""The web page shows each drain and share, with its author, time and reason, and follows their changes."""

import pytest

import browser
from listing import listed
from web_page import MARKS, answer, changes, press, show, states, without_times

pytestmark = MARKS

BY = "(by anonymous, TIME)"


@pytest.fixture(scope="module")
def chromium():
    with browser.Browser() as b:
        yield b


@pytest.fixture
def b(chromium):
    yield chromium
    chromium.open("about:blank")
    assert chromium.errors() == []


@pytest.fixture
def s(server):
    """Has three instances of web, of which c is a canary in the region eu."""
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "b")
    s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "c", "TAG", "canary", "REGION", "eu")
    return s


def wait_texts(b, selector, *expected):
    b.wait(lambda: without_times(b.texts(selector)) == list(expected), what=f"{selector} has {expected}")


def test_an_instance_shows_each_of_its_drains(s, b):
    show(b, s, "#/web")
    s.cli("drain", "web", "c", "--reason", "<i>own")
    s.cli("drain", "web", "--tag", "canary", "--reason", "<i>prices")
    s.cli("drain", "--region", "eu", "--reason", "<i>power")
    s.cli("drain", "--host", "10.0.0.3", "--reason", "<i>fan")
    wait_texts(b, "[data-id=c] .drain", f"host 10.0.0.3 drained {BY}: <i>fan",
               f"region eu drained for all services {BY}: <i>power",
               f"tag canary drained {BY}: <i>prices", f"drained {BY}: <i>own")
    assert len(b.texts(".drain")) == 4


def test_a_drain_without_instances_is_shown(s, b):
    show(b, s, "#/web")
    s.cli("drain", "web", "--tag", "v2", "--force", "--reason", "<i>prices")
    wait_texts(b, ".steering p", f"tag v2 drained {BY}: <i>prices")
    s.cli("drain", "web", "--tag", "v2", "--off")
    wait_texts(b, ".steering p")


def test_undrain_says_what_still_keeps_an_instance_out(s, b):
    s.cli("drain", "web", "--tag", "canary", "--reason", "prices")
    show(b, s, "#/web")
    wait_texts(b, "[data-id=c] button", "Drain", "Deregister")
    s.cli("drain", "web", "c")
    press(b, "Undrain c")
    message = answer(b, "End only the drain of c itself?")
    assert without_times([message]) == [f"c will still get no traffic: tag canary drained {BY}: prices"]
    wait_texts(b, "[data-id=c] .drain", f"tag canary drained {BY}: prices")
    assert states(b)["c"] == "maintenance"

    s.cli("drain", "web", "a")
    press(b, "Undrain a")
    b.wait(lambda: listed(s, "web")[0]["state"] == states(b)["a"] == "passing")


def test_a_service_shows_its_share_and_what_each_side_gets(s, b):
    share = f"tag canary has a share of 10 % {BY}: <i>v2"
    show(b, s, "#/web")
    s.cli("set", "web", "--tag", "canary", "--share", "10%", "--reason", "<i>v2")
    wait_texts(b, ".steering p", share, "Now, canary gets 10 % on 1 instance, and 90 % goes to 2 others.")
    assert [text.split(", ")[1:] for text in b.texts(".share")] == [
        ["set by the share", f"{percent} % of traffic"] for percent in (45, 45, 10)]
    s.cli("drain", "web", "c")
    wait_texts(b, ".steering p", share, "Now, canary gets 0 % on 0 instances, and 100 % goes to 2 others.")
    s.cli("drain", "web", "c", "--off")
    s.cli("set", "web", "--tag", "canary", "--share", "90%")
    wait_texts(b, ".steering b", "This overloads canary.")
    s.cli("set", "web", "--tag", "canary", "--reset")
    wait_texts(b, ".steering p")
    assert b.texts(".share") == ["weight 1, 33.3 % of traffic"] * 3


def test_shares_and_drains_appear_among_the_changes(s, b):
    show(b, s)
    for command, row in (
            ("set web --tag canary --share 10% --reason <i>", "web tag canary share set, 10 %, <i>"),
            ("set web --tag canary --reset", "web share reset"),
            ("drain web --tag canary --reason <i>", "web tag canary tag drained, <i>"),
            ("drain web --tag canary --off", "web tag canary tag undrained"),
            ("drain web --region eu", "web region eu region drained"),
            ("drain web --region eu --off", "web region eu region undrained"),
            ("drain --region eu", "all services region eu region drained"),
            ("drain --region eu --off", "all services region eu region undrained")):
        s.cli(*command.split())
        b.wait(lambda row=row: f"{row}, by anonymous" in changes(b), what=row)
