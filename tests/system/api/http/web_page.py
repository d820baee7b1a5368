"""What the tests of the web page share: the browser, servers whose page is open, and readers of the page."""

import re

import pytest

import browser

MARKS = [pytest.mark.seconds(240), pytest.mark.third_party, pytest.mark.costly,
         pytest.mark.skipif(browser.CHROMIUM is None or browser.DRIVER is None,
                            reason="apt-get install chromium chromium-driver")]
TOKENS = ("operators operator-secret write=*\nteam team-secret read=* write=web\n"
          "reader reader-secret read=*\nshop shop-secret read=shop\nroot root-secret admin\n")


def show(b, s, place=""):
    """Loads the page of the server `s` anew, and waits until it is live."""
    b.open("about:blank")
    b.open(f"http://{s.http}/{place}")
    b.wait(lambda: b.texts("#link") == ["live"])


def rows(b):
    return b.texts("#services [role=option]")


def states(b):
    """Returns {id: state} for the displayed instances."""
    return b.run("return Object.fromEntries([...document.querySelectorAll('.instances li')].map(e => [e.dataset.id, "
                 "e.dataset.state]))")


def problems(b):
    """Returns the rows of the overview, each as one line, with N for the ages."""
    return [re.sub(r"(at least )?\b\d+ ?m?s\b", "N", " ".join(text.split())) for text in b.texts("#problems li")]


def without_times(texts):
    """Returns each text as one line, with TIME for the times of day."""
    return [re.sub(r"\d\d:\d\d:\d\d", "TIME", " ".join(text.split())) for text in texts]


def open_changes(b):
    b.wait(lambda: b.texts("#recent summary"))
    if not b.run("return document.querySelector('#recent').open"):
        b.click("#recent summary")


def changes(b):
    """Opens the list of changes, and returns its rows without their times."""
    open_changes(b)
    return [" ".join(text.split()[1:]) for text in b.texts("#changes li")]


def press(b, label):
    """Waits for the button with this accessible name, and presses Enter on it."""
    b.wait(lambda: b.texts(f"[aria-label^='{label}']"), what=f"the button {label}")
    b.type(f"[aria-label^='{label}']", "\n")


def answer(b, title, **fields):
    """Waits for a dialog, replaces the text of its fields and presses Enter. Returns its message."""
    b.wait(lambda: b.texts("#dialog-title") == [title], what=f"the dialog {title}")
    message, = b.texts("#dialog-text")
    b.run("for (const e of document.querySelectorAll('#dialog input')) e.value = arguments[0][e.name] ?? ''", fields)
    b.type("#dialog input" if fields else "#dialog-yes", "\n")
    return message


def register_checked(s, service, *statuses):
    """Registers an instance for each status, and reports that status after a pass."""
    for n, status in enumerate(statuses, 1):
        s.call("REGISTER", service, f"10.0.0.{n}", 80, "ID", f"{service}-{n}", "CHECK", "ttl 1h")
        s.call("REPORT", service, f"{service}-{n}", "PASSING")
        s.call("REPORT", service, f"{service}-{n}", status, f"<{status.lower()}>")
