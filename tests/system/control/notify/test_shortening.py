"""Receivers that take only short messages, and their opposite: those that take none for a while."""

import contextlib
import os
import pathlib
import re
import shutil
import textwrap
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from smtp_server import Mailbox
from waiting import wait_until

GUIDE = pathlib.Path(__file__).parents[4] / "docs/alerts.md"
SERVICES = {f"shop{n:02}" for n in range(30)}
FEW = set(sorted(SERVICES)[:5])
NOTE = "disk full: " + "磁盘已满" * 4
LIMIT = 4096
UNCUT = '#!/bin/sh\nexec curl -fsS --data-raw "$ROLLCALL_TEXT" "$1"\n'

needs_curl = pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        hook = self.server
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if len(body) <= hook.limit:
            hook.texts.append(body.decode())
            self.send_response(200)
        else:
            hook.refusals.append(time.monotonic())
            if hook.status is None:
                return
            self.send_response(hook.status)
        self.end_headers()
        self.wfile.write(b'{"errcode": 0}')

    def log_message(self, *_):
        pass


@pytest.fixture
def hook():
    """Keeps the `texts` of up to `limit` bytes. It answers longer ones with `status`, or hangs up if that is None."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as h:
        h.limit, h.status, h.texts, h.refusals = LIMIT, 413, [], []
        h.url = f"http://127.0.0.1:{h.server_port}/"
        threading.Thread(target=h.serve_forever, args=(0.02,), daemon=True).start()
        yield h
        h.shutdown()


def start(server, options, script=""):
    s = server(config=f"[notify ops]\n{options}\ngroup_wait = 1s\n", files={"script": script})
    os.chmod(s.path("script"), 0o755)
    return s


def start_program(server, hook, script):
    return start(server, f"type = exec\ncommand = {{directory}}/script {hook.url}", script)


def start_webhook(server, hook, format="json"):
    return start(server, f"type = webhook\nformat = {format}\nurl = {hook.url}")


def fail(s, services):
    for name in services:
        s.call("REGISTER", name, "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h initial=passing")
    for name in services:
        s.call("REPORT", name, "a", "CRITICAL", NOTE)


def is_idle(s):
    return s.cli("notify").stdout.split()[-2:] == ["0", "ok"]


def named(texts):
    return set(re.findall(r"shop\d\d", "".join(texts)))


def assert_few_arrive_in_parts(hook):
    wait_until(lambda: "".join(hook.texts).count(NOTE) == 2 * len(FEW))  # for each service and its instance
    assert len(hook.texts) > 1 and named(hook.texts) == FEW


def assert_later_alert_is_complete(s, texts):
    wait_until(lambda: is_idle(s))
    fail(s, ["later"])
    wait_until(lambda: "later" in texts()[-1])
    assert "disk full" in texts()[-1]


@needs_curl
def test_the_guides_script_for_ntfy_cuts_its_text(server, hook):
    script = re.search(r"^    #!/bin/sh\n(    .*\n)+", GUIDE.read_text(encoding="utf-8"), re.MULTILINE)[0]
    s = start_program(server, hook, textwrap.dedent(script))
    fail(s, SERVICES)
    text = wait_until(lambda: hook.texts)[0]
    assert NOTE in text and len(text.encode()) > LIMIT - 500
    assert_later_alert_is_complete(s, lambda: hook.texts)
    assert hook.texts[-1].endswith("Times are UTC.\n\n") and not hook.refusals


@needs_curl
def test_a_program_that_does_not_cut_gets_parts(server, hook):
    hook.limit = 1500
    s = start_program(server, hook, UNCUT)
    fail(s, FEW)
    assert_few_arrive_in_parts(hook)
    assert_later_alert_is_complete(s, lambda: hook.texts)


@pytest.mark.parametrize("format, limit", [("json", LIMIT), ("alertmanager", LIMIT), ("slack", 900)])
def test_a_webhook_that_rejects_long_messages_gets_parts(server, hook, format, limit):
    hook.limit = limit
    s = start_webhook(server, hook, format)
    fail(s, SERVICES)
    wait_until(lambda: named(hook.texts) == SERVICES)
    assert_later_alert_is_complete(s, lambda: hook.texts)


@pytest.mark.parametrize("status", [500, None], ids=["500", "hangs up"])
def test_a_webhook_that_does_not_name_the_cause_gets_parts(server, hook, status):
    hook.limit, hook.status = 2900, status
    s = start_webhook(server, hook)
    fail(s, FEW)
    assert_few_arrive_in_parts(hook)
    assert_later_alert_is_complete(s, lambda: hook.texts)


def test_a_mail_server_with_a_size_limit_gets_parts(server):
    with contextlib.closing(Mailbox(data_size_limit=2500)) as mailbox:
        def texts():
            return [text.replace("=\r\n", "") for _, _, text in mailbox.mails]

        s = start(server, f"type = mail\nserver = 127.0.0.1:{mailbox.port}\nto = ops@example.com")
        fail(s, SERVICES)
        wait_until(lambda: named(texts()) == SERVICES)
        assert_later_alert_is_complete(s, texts)


@pytest.mark.parametrize("status, is_program", [pytest.param(429, True, marks=needs_curl), (429, False), (502, False)])
def test_a_receiver_that_was_unavailable_gets_one_full_message(server, hook, status, is_program):
    hook.limit, hook.status = 0, status
    s = start_program(server, hook, UNCUT) if is_program else start_webhook(server, hook)
    fail(s, FEW)

    def rests_after_the_third_round():
        return len(hook.refusals) >= 3 and time.monotonic() - hook.refusals[-1] > 2.5

    wait_until(rests_after_the_third_round)
    if status == 429 and not is_program:
        assert len(hook.refusals) == 3, "a busy receiver got shortened messages"
    hook.limit = 10 * LIMIT
    wait_until(lambda: is_idle(s))
    assert len(hook.texts) == 1 and named(hook.texts) == FEW and hook.texts[0].count(NOTE) == 2 * len(FEW)
