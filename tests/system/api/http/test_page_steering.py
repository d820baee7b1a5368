"""The web page shows each drain and share, with its author, time and reason, and sets and ends them."""

import json
import re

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
    assert [e for e in chromium.errors() if "status of 400" not in e] == []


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
        ["set by the share", f"{percent} % of traffic"] for percent in (10, 45, 45)]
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


def overrides(s):
    return [{key: value for key, value in o.items() if key not in ("author", "time_us", "effects")}
            for o in json.loads(s.cli("ls", "--overrides", "--json").stdout)]


def groups(b):
    """Returns the title, the share and the instances of each group."""
    return b.run("""return [...document.querySelectorAll('.group')].map(e => [
        e.querySelector('h3')?.innerText, e.querySelector('p b')?.innerText,
        [...e.querySelectorAll('li')].map(e => e.dataset.id).join('')])""")


def bar(b):
    """Returns the widths of the bar's parts, in steps of 5 %."""
    widths = b.run("return [...document.querySelectorAll('.bar > *')].map(e => e.offsetWidth)")
    return [5 * round(20 * width / sum(widths)) for width in widths]


def test_an_operator_releases_a_version_by_its_share(s, b):
    s.call("REGISTER", "web", "10.0.0.4", 80, "ID", "d", "REGION", "eu")
    show(b, s, "#/web")
    b.wait(lambda: groups(b) == [["eu", "50 %", "cd"], ["no region", "50 %", "ab"]])

    press(b, "Set a share of web")
    answer(b, "Set the share of web?", tag=" canary ", share="ten", reason="<i>v2")
    b.wait(lambda: "".join(b.texts("#dialog-error")).startswith('invalid share "ten"'))
    answer(b, "Set the share of web?", tag=" canary ", share="20 %", reason="<i>v2")
    b.wait(lambda: overrides(s) == [{"service": "web", "tag": "canary", "share": 20, "reason": "<i>v2"}])
    b.wait(lambda: groups(b) == [["canary, eu", "20 %", "c"], ["others, eu", "26.7 %", "d"],
                                 ["others, no region", "53.3 %", "ab"]])
    assert bar(b) == [20, 25, 55]

    press(b, "Change share of web")
    assert "tag canary has a share of 20 %" in answer(b, "Set the share of web?", share="100")
    b.wait(lambda: [share for _, share, _ in groups(b)] == ["100 %", "0 %", "0 %"])
    assert s.query_records(s.name("web"), "A") == ["10.0.0.3"]
    s.call("DRAIN", "web", "c")  # The bar has the real share, and not the one that was set.
    b.wait(lambda: [share for _, share, _ in groups(b)] == ["0 %", "33.3 %", "66.7 %"])
    s.call("DRAIN", "web", "c", "OFF")

    press(b, "End share of web")
    answer(b, "End the share of web?")
    b.wait(lambda: overrides(s) == [] and len(groups(b)) == 2)


def test_an_operator_drains_a_tag_and_a_region(s, b):
    for one, address in ("a", "10.0.0.1"), ("b", "10.0.0.2"):
        s.call("REGISTER", "web", address, 80, "ID", one, "TAG", "v=1/0")
    s.call("REGISTER", "db", "10.0.0.3", 80, "REGION", "eu")
    show(b, s, "#/web")
    press(b, "Drain a tag of web")
    answer(b, "Drain a tag of web", tag="v=1/0")
    assert answer(b, "Drain tag v=1/0 of web?", reason="old").endswith("\nweb will have 1 healthy instance.")
    b.wait(lambda: states(b) == {"a": "maintenance", "b": "maintenance", "c": "passing"})

    press(b, "Drain region eu")
    assert answer(b, "Drain region eu of web?", reason="").endswith("\nweb will have no instance.")
    b.wait(lambda: states(b)["c"] == "maintenance")
    assert s.query_records(s.name("web"), "A") == [] and s.query_records(s.name("db"), "A") == ["10.0.0.3"]

    for subject in "tag v=1/0", "region eu":
        press(b, f"Undrain {subject}")
        answer(b, f"Undrain {subject} of web?")
    b.wait(lambda: overrides(s) == [] and set(states(b).values()) == {"passing"})


def test_the_question_of_a_drain_returns_only_if_a_name_would_suffer(s, b):
    show(b, s, "#/web")
    press(b, "Drain region eu")
    b.wait(lambda: "2 healthy instances" in "".join(b.texts("#dialog-text")))
    s.call("DRAIN", "web", "a")
    answer(b, "Drain region eu of web?", reason="")
    b.wait(lambda: states(b)["c"] == "maintenance")
    s.cli("drain", "web", "--region", "eu", "--off")

    press(b, "Drain region eu")
    b.wait(lambda: "1 healthy instance" in "".join(b.texts("#dialog-text")))
    s.call("DRAIN", "web", "b")
    answer(b, "Drain region eu of web?", reason="")
    b.wait(lambda: "web will have no instance." in "".join(b.texts("#dialog-text")))
    assert s.query_records(s.name("web"), "A") == ["10.0.0.3"]


def test_a_few_canaries_are_shown_among_many_others(s, b):
    pipe = s.redis().pipeline(transaction=False)
    for n in range(400):
        pipe.execute_command("REGISTER", "web", "10.0.0.5", 1 + n, "ID", f"a-{n}")
    pipe.execute()
    show(b, s, "#/web")
    b.wait(lambda: len(states(b)) == 300 and "c" in states(b))


def test_the_overview_lists_and_ends_every_drain_and_share(s, b):
    s.call("REGISTER", "web", "10.0.0.4", 80, "ID", "Mixed-Case")
    s.cli("set", "web", "b", "--weight", "5")
    for command in ("set web --tag canary --share 10%", "drain --region eu", "drain web --region eu",
                    "drain web --tag canary", "drain --host 10.0.0.1", "drain web Mixed-Case"):
        s.cli(*command.split(), "--reason", "<i>why")
    show(b, s)
    rows = [("web tag canary has a share of 10 %, and gets 0 %", "End share", "End the share of web?"),
            ("All services region eu is drained", "Undrain", "Undrain region eu of all services?"),
            ("web region eu is drained", "Undrain", "Undrain region eu of web?"),
            ("web tag canary is drained", "Undrain", "Undrain tag canary of web?"),
            ("host 10.0.0.1 is drained", "Undrain", None), ("web instance mixed-case is drained", "Undrain", None)]
    while rows:
        expected = [f"{text} by anonymous, N s ago: <i>why {button}" for text, button, _ in rows]
        b.wait(lambda: [re.sub(r"\d+ s", "N s", text) for text in without_times(b.texts("#steering li"))] == expected,
               what=expected)
        b.type("#steering li button", "\n")
        if title := rows.pop(0)[2]:
            answer(b, title)
    b.wait(lambda: b.texts("#steering h2") == [])
    assert overrides(s) == [{"service": "web", "id": "b", "weight": 5}]


def test_a_long_list_of_drains_can_be_shown_in_full(s, b):
    for n in range(60):
        s.call("HOST", f"10.1.0.{n}", "DRAIN")
    show(b, s)
    b.wait(lambda: len(b.texts("#steering li")) == 50 and b.texts("#steering > button") == ["Show all 60"])
    b.click("#steering > button")
    b.wait(lambda: len(b.texts("#steering li")) == 60)
