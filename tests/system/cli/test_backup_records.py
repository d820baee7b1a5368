"""Whatever a server holds can be restored from its backup, and a bad record in a backup harms only itself."""

import json
import pathlib
import subprocess

import pytest

import store_file
from resp_client import Error, RespClient
from waiting import wait_until

REFUSED = 1
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/db"}
LATIN1 = "é".encode("latin-1")
# Bytes that are not UTF-8, and valid text that resembles what a backup writes for them.
MIXED = b"\x80\xff\xc3 \xed\xa0\x80 \\uefe9 \"" + "\uefe9\ufffd\u2028😀é".encode() + b"\xe2\x82"
TEXTS = {
    "value": ["META", "k", LATIN1 * 3000],
    "tag": ["TAG", LATIN1 * 4096],
    "all-values": [word for i in range(60) for word in ("META", f"k{i}", LATIN1 * 1000)],
    "all-tags": [word for i in range(60) for word in ("TAG", LATIN1 * 1000 + b"%d" % i)],
    "source": ["SOURCE", LATIN1 * 100],
    "mixed": ["TAG", MIXED, "META", "k", b"\x01\n" + MIXED],
}


def connect(s):
    return RespClient(("127.0.0.1", s.registry_port))


def register(s, service, id, *words):
    s.call("REGISTER", service, "10.0.0.1", 80, "TTL", 0, "ID", id, *words)


def strings(s, *command):
    """Returns all strings of a reply as bytes."""
    def flatten(reply):
        return [text for item in reply for text in flatten(item)] if isinstance(reply, list) else [reply]

    return flatten(s.redis(decode_responses=False).execute_command(*command))


def ids(s, service):
    return sorted(i["id"] for i in json.loads(s.cli("ls", service, "--json").stdout))


def assert_restores_text(source, target, observer):
    for service, words in TEXTS.items():
        register(source, service, "a", *words)
    source.call("HOST", "10.0.0.9", "DRAIN", MIXED)
    assert source.cli("backup", source.path("backup")).stderr == ""
    assert target.cli("restore", source.path("backup")).stderr == ""
    for service, words in TEXTS.items():
        texts = {word for word in words if isinstance(word, bytes)}
        wait_until(lambda: texts <= set(strings(observer, "LIST", service)), what=f"the text of {service}")
    assert MIXED in strings(observer, "OVERRIDE")


def test_text_is_restored_byte_for_byte(server):
    target = server()
    assert_restores_text(server(), target, target)


def test_text_is_restored_to_a_cluster(server, cluster):
    c = cluster(nodes=3)
    assert_restores_text(server(), c[0], c[1])
    other = server()
    other.cli("restore", "-", stdin=c[1].cli("backup", "-").stdout)
    assert LATIN1 * 3000 in strings(other, "LIST", "value")


USER = b"user = " + LATIN1 * 254


def publish_user(s):
    section = b"[notify ops]\ntype = webhook\nurl = https://127.0.0.1:9/\npassword_file = %s\n%s\n"
    password = pathlib.Path(s.path("password"))
    password.write_text("secret")
    password.chmod(0o600)
    pathlib.Path(s.path("shared")).write_bytes(section % (bytes(password), USER))
    s.cli("-s", f"unix:{s.unix_path}", "config", "apply", s.path("shared"))


def shared_text(s):
    return b"".join(text for text in s.redis_unix(decode_responses=False).execute_command("SHARED", "SECRETS")
                    if isinstance(text, bytes))


def test_shared_settings_are_restored_byte_for_byte(server):
    s, other = server(), server()
    publish_user(s)
    other.cli("restore", "-", stdin=s.cli("backup", "-").stdout)
    assert USER in shared_text(other)


def test_earlier_backups_with_replacement_characters(server):
    """Releases up to 2.0 wrote U+FFFD for each byte that was not UTF-8."""
    s, other = server(), server()
    for service, words in TEXTS.items():
        register(s, service, "a", *words)
    register(s, "short", "a", "TAG", LATIN1)
    s.call("HOST", "10.0.0.9", "DRAIN", "REASON")
    publish_user(s)
    text = s.cli("backup", "-").stdout.replace("\\\\uefe9", "").replace("\\uefe9", "\ufffd")
    done = other.cli("restore", "-", stdin=text.replace("REASON", "\ufffd" * 200), check=False)
    assert f"registered {len(TEXTS) + 1} instances" in done.stdout and 'each becomes "?"' in done.stderr
    assert b"?" * 3000 in strings(other, "LIST", "value") and b"?" * 200 in strings(other, "OVERRIDE")
    assert "\ufffd".encode() in strings(other, "LIST", "short")
    assert USER.replace(LATIN1, b"?") in shared_text(other)


@pytest.fixture
def text(server):
    """A backup of the instances a, b and c of web, and of two host drains."""
    s = server()
    for id in "abc":
        register(s, "web", id)
    s.call("HOST", "10.0.0.8", "DRAIN")
    s.call("HOST", "10.0.0.9", "DRAIN")
    return s.cli("backup", "-").stdout


@pytest.mark.parametrize("new, message", [
    ('"web", "id": "b", "weight": 0', "skipped instance web b: standard input:8: "),
    ('"web", "id": "b", "future": 1', "skipped instance web b: standard input:8: "),
    ('"web", "id": "b", "meta": {%s}' % ", ".join(f'"k{i}": "{"x" * 4000}"' for i in range(100)), "instance web b: "),
    ('"shop..prod", "id": "b"', "skipped instance shop..prod b: "),
    ('"web", "id": "a"', "already defined on line 7"),
    ('"web", "id": b', "skipped a damaged line, with one or more instances: standard input:8: invalid JSON"),
], ids=["value", "key", "size", "name", "duplicate", "syntax"])
def test_restore_skips_a_bad_instance(server, text, new, message):
    s = server()
    done = s.cli("restore", "--json", "-", stdin=text.replace('"web", "id": "b"', new), check=False)
    assert done.returncode == REFUSED and message in done.stderr and json.loads(done.stdout)["refused"] == 1
    assert ids(s, "web") == ["a", "c"] and len(s.call("LIST")) == 1


def test_restore_skips_bad_records_of_a_reformatted_file(server, text):
    s = server()
    backup = json.loads(text)
    backup["services"][1]["port"] = 70000
    backup["overrides"][0]["weight"] = 1
    backup["tokens"] = [{"name": "shop", "hash": "x", "rights": "admin"}]
    for options in (["--dry-run"], []):
        done = s.cli("restore", *options, "-", stdin=json.dumps(backup, indent=1), check=False)
        assert done.returncode == REFUSED
        for record in ("instance web b", "override 10.0.0.8", "token shop"):
            assert f"skipped {record}: " in done.stderr
    assert ids(s, "web") == ["a", "c"] and len(s.call("OVERRIDE")) == 1


def test_truncated_or_redacted_file_changes_nothing(server, text):
    s = server()
    lines = text.splitlines(keepends=True)
    truncated = ["".join(lines[:n]) for n in range(len(lines))] + [text[:-2], text[:-20]]
    redacted = text.replace('"id": "c"', '"id": "c", "checks": ["http://:80/ header=*"]')
    for damaged in [*truncated, redacted]:
        assert s.cli("restore", "-", stdin=damaged, check=False).returncode == REFUSED
    assert s.call("LIST") == s.call("OVERRIDE") == []


def test_backup_names_a_record_that_cannot_be_restored(server):
    s, other = server(options=SQLITE), server()
    register(s, "shop", "a")
    register(s, "web", "a")
    s.stop()
    with store_file.edit(s.path("db")) as db:  # No server would accept this name.
        db.execute("UPDATE instance SET service = 'shop..prod' WHERE service = 'shop'")
    s.start()
    for target in (s.path("backup"), "-"):
        done = s.cli("backup", target, check=False)
        assert done.returncode == REFUSED and "cannot restore instance shop..prod a: " in done.stderr
        assert "`rollcall deregister shop..prod a`" in done.stderr
    assert json.loads(done.stdout)["services"] == json.loads(pathlib.Path(s.path("backup")).read_text())["services"]
    for target in (s, other):
        done = target.cli("restore", s.path("backup"), check=False)
        assert done.returncode == REFUSED and "skipped instance shop..prod a: " in done.stderr
    assert ids(other, "web") == ["a"] and len(other.call("LIST")) == 1
    s.cli("deregister", "shop..prod", "a")
    s.cli("backup", s.path("backup"))


def test_restore_has_no_size_limit(server, text):
    """A damaged line, which is quick to skip, stands in for the instances of the next test."""
    s = server()
    head, instances = text.encode().split(b'"services": [\n')
    with open(s.path("backup"), "wb") as f:
        f.write(head + b'"services": [\n  {')
        f.seek(269 * 2**20)
        f.write(b"},\n" + instances)
    assert "registered 3 instances" in s.cli("restore", s.path("backup"), check=False).stdout


@pytest.mark.soak
@pytest.mark.seconds(900)
@pytest.mark.parametrize("n_nodes", [0, 3], ids=["standalone", "cluster"])
def test_restore_a_full_quota(server, request, tmp_path, n_nodes):
    tokens, secret = tmp_path / "tokens", tmp_path / "secret"
    tokens.write_text("shop shop-secret write=* rate_quota=1g\nboss boss-secret admin\n")
    secret.write_text("boss-secret")
    tokens.chmod(0o600)
    secret.chmod(0o600)
    s = server(options={"access.tokens": str(tokens)})
    meta = [word for i in range(14) for word in ("META", f"k{i}", b"\x01" * 1700 + b"x" * 2396)]
    with connect(s) as c:
        assert c.call("AUTH", "shop-secret") == "OK"
        n = 0
        while not isinstance(reply := c.call("REGISTER", f"s{n % 20}", "10.0.0.1", 1 + n, "TTL", 0, *meta), Error):
            n += 1
    assert "storage quota" in reply
    path = tmp_path / "backup"
    subprocess.run([s.client, "-s", f"127.0.0.1:{s.registry_port}", "--token-file", secret, "backup", path], check=True)
    assert path.stat().st_size > 269 * 2**20
    target = request.getfixturevalue("cluster")(nodes=n_nodes)[0] if n_nodes else server(options=SQLITE)
    output = subprocess.check_output([target.client, "-s", f"127.0.0.1:{target.registry_port}", "restore", path])
    assert b"registered %d instances" % n in output
    assert meta[-1] in strings(target, "LIST", "s19")
