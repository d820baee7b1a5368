"""Delivery to the group robots of DingTalk, WeCom and Feishu. The stand-in follows their public documents."""

import base64
import hmac
import json
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest

from waiting import wait_until

ROBOTS = "dingtalk", "wecom", "feishu"
SECRET = "SECsesame"


def digest(key, message):
    return base64.b64encode(hmac.digest(key.encode(), message.encode(), "sha256")).decode()


def dingtalk(query, body, secret):
    if body.get("msgtype") != "text":
        return {"errcode": 300001, "errmsg": "msgtype is null"}
    stamp = query.get("timestamp", "0")
    is_fresh = abs(int(stamp) / 1000 - time.time()) < 3600
    if secret and not (is_fresh and query["sign"] == digest(secret, f"{stamp}\n{secret}")):
        return {"errcode": 310000, "errmsg": "sign not match"}
    if "rollcall" not in body["text"]["content"]:
        return {"errcode": 310000, "errmsg": "keywords not in content"}
    return {"errcode": 0, "errmsg": "ok"}


def wecom(_query, body, _secret):
    if body.get("msgtype") != "text":
        return {"errcode": 40008, "errmsg": "invalid message type"}
    return {"errcode": 0, "errmsg": "ok"}


def feishu(_query, body, secret):
    if body.get("msg_type") != "text":
        return {"code": 19002, "msg": "params error, msg_type need"}
    stamp = body.get("timestamp", "0")
    is_fresh = abs(int(stamp) - time.time()) < 3600
    if secret and not (is_fresh and body["sign"] == digest(f"{stamp}\n{secret}", "")):
        return {"code": 19021, "msg": "sign match fail or timestamp is not within one hour from current time"}
    if "rollcall" not in body["content"]["text"]:
        return {"code": 19024, "msg": "Key Words Not Found"}
    return {"StatusCode": 0, "code": 0, "data": {}, "msg": "success"}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        robot, url = self.server, urlsplit(self.path)
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])).decode())
        query = dict(parse_qsl(url.query))
        assert query["access_token"] == "token"
        robot.times.append(time.monotonic())
        judge = {"/dingtalk": dingtalk, "/wecom": wecom, "/feishu": feishu}[url.path]
        reply = robot.replies.pop(0) if robot.replies else judge(query, body, robot.secret)
        if reply in ({"errcode": 0, "errmsg": "ok"}, {"StatusCode": 0, "code": 0, "data": {}, "msg": "success"}):
            robot.texts.append(body["content"]["text"] if "content" in body else body["text"]["content"])
        self.send_response(robot.statuses.pop(0) if robot.statuses else 200)
        self.end_headers()
        if not isinstance(reply, bytes):
            reply = json.dumps(reply, indent=1, ensure_ascii=False).encode()
        self.wfile.write(reply)

    def log_message(self, *_):
        pass


@pytest.fixture
def robot():
    """Serves all three robots. It gives the queued `replies` and `statuses` first, and keeps accepted `texts`."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as r:
        r.replies, r.statuses, r.texts, r.times, r.secret = [], [], [], [], None
        threading.Thread(target=r.serve_forever, args=(0.02,), daemon=True).start()
        yield r
        r.shutdown()


def section(robot, vendor, format, more="group_wait = 0"):
    return (f"[notify {vendor}]\ntype = webhook\nformat = {format}\n{more}\n"
            f"url = http://127.0.0.1:{robot.server_port}/{vendor}?access_token=token\n")


def notify_test(s, name):
    done = s.cli("--server", f"unix:{s.unix_path}", "notify", "test", name, check=False)
    assert SECRET not in done.stdout + done.stderr
    return done.returncode, done.stderr


def fail(s, service, note="disk full"):
    s.call("REGISTER", service, "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h initial=passing")
    s.call("REPORT", service, "a", "CRITICAL", note)


@pytest.mark.parametrize("format", ["json", "slack"])
def test_a_refusal_is_a_failure_in_the_words_of_the_robot(server, robot, format):
    s = server(config="".join(section(robot, vendor, format) for vendor in ROBOTS))
    words = "errcode 300001: msgtype is null", "errcode 40008: invalid message type", "code 19002: params error"
    for vendor, expected in zip(ROBOTS, words):
        status, error = notify_test(s, vendor)
        assert status == 1 and expected in error and "check that format" in error
    fail(s, "web")
    wait_until(lambda: all(expected in s.cli("notify").stdout for expected in words))
    assert "event=notified" not in s.log()


def test_the_codes_of_other_receivers_are_a_success(server, robot):
    s = server(config=section(robot, "wecom", "json"))
    codes = [{"code": n, "msg": "ok"} for n in (0, 1, 200, "200", 1000, 10000, 20000, "OK")]
    for reply in [*codes, {"errcode": 200}, {"StatusCode": 12000}, [1], 7, b"", b"<html>Thanks</html>"]:
        robot.replies = [reply]
        assert notify_test(s, "wecom") == (0, ""), reply


@pytest.mark.parametrize("format", ["json", "dingtalk"])
def test_a_quoted_number_is_a_refusal_too(server, robot, format):
    s = server(config=section(robot, "dingtalk", format))
    robot.replies = [{"errcode": "300001", "errmsg": "token is not exist"}]
    status, error = notify_test(s, "dingtalk")
    assert status == 1 and "errcode 300001: token is not exist" in error


@pytest.mark.parametrize("vendor", ROBOTS)
def test_only_the_robots_own_confirmation_is_a_success(server, robot, vendor):
    s = server(config=section(robot, vendor, vendor))
    own, foreign = [{"errcode": 0}, {"errcode": "0"}], [{"code": 0}, {"StatusCode": 0, "StatusMessage": "success"}]
    if vendor == "feishu":
        own, foreign = foreign, own
    unclear = [b"", b"<html>Please log in</html>", {}, {"errcode": ""}, {"code": "no"}, {"errcode": None},
               {"errcode": 93000, "errmsg": "x" * 5000}, {"StatusCode": 0, "code": 19021}, {"StatusCode": 1}]
    for reply in own + foreign + unclear:
        robot.replies = [reply]
        assert notify_test(s, vendor)[0] == (0 if reply in own else 1), reply


def test_a_long_refusal_stays_valid_text(server, robot):
    s = server(config=section(robot, "wecom", "wecom"))
    for padding in "", "x", "xx":
        robot.replies = [{"errcode": 7, "errmsg": padding + "机器人已停用" * 50}]
        status, error = notify_test(s, "wecom")
        assert status == 1 and "机器人已停用" in error and not re.search("[?\ufffd]", error)


@pytest.mark.parametrize("vendor", ["dingtalk", "feishu"])
def test_a_robot_accepts_only_the_right_signature(server, robot, tmp_path, vendor):
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(SECRET + "\n")
    s = server(config=section(robot, vendor, vendor, f"secret_file = {tmp_path}/secret"))
    robot.secret = SECRET
    for _ in range(10):  # About half of the signatures have a "+", which a query must encode.
        assert notify_test(s, vendor) == (0, "")
    robot.secret = "another"
    status, error = notify_test(s, vendor)
    assert status == 1 and "sign" in error


@pytest.mark.parametrize("vendor", ROBOTS)
def test_a_robot_gets_plain_text_within_its_limits(server, robot, vendor):
    s = server(config=section(robot, vendor, vendor))
    fail(s, "web", '<at user_id="all"></at> <@all> @13800001111 [a](http://b)')
    text = wait_until(lambda: robot.texts)[0]
    assert '<at user_id="all"></at> <@all> @13800001111 [a](http://b)' in text.replace("\u200b", "")
    assert not re.search(r"[<@][^\u200b]|\]\(", text)

    s.call("REPORT", "web", "a", "PASSING")
    for n in range(60):
        fail(s, f"db{n}", "磁盘已满" * 20)
    wait_until(lambda: "more: rollcall events" in robot.texts[-1])
    assert "磁盘已满" in robot.texts[-1] and len(robot.texts[-1].encode()) <= 2048
    assert "?" not in robot.texts[-1], "a character was split"
    assert all(b - a >= 3 for a, b in zip(robot.times, robot.times[1:])), "more than 20 messages a minute"


@pytest.mark.parametrize("vendor, status, reply, keeps_output", [
    ("dingtalk", 200, {"errcode": 410100, "errmsg": "no"}, True),
    ("dingtalk", 200, {"errcode": 660026, "errmsg": "sending too many messages per minute"}, True),
    ("dingtalk", 200, {"errcode": 430102, "errmsg": "no"}, False),
    ("feishu", 200, {"code": 9499, "msg": "too many request"}, True),
    ("feishu", 400, {"code": 9499, "msg": "too many request"}, True),
    ("feishu", 400, {"code": 11232, "msg": "no"}, True),
    ("feishu", 400, {"code": 9499, "msg": "Bad Request"}, False),
])
def test_a_refused_alert_is_sent_again_and_in_full_after_a_rate_limit(server, robot, vendor, status, reply,
                                                                      keeps_output):
    s = server(config=section(robot, vendor, vendor))
    robot.replies, robot.statuses = [reply], [status]
    fail(s, "web")
    text = wait_until(lambda: robot.texts)[0]
    assert "web is down" in text and ("disk full" in text) == keeps_output
    assert robot.times[1] - robot.times[0] >= 3
    wait_until(lambda: s.cli("notify").stdout.split()[-4:] == ["1", "1", "0", "ok"])
