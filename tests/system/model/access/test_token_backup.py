"""Tokens and shared settings in backups."""

import json
import os

import pytest

from access_fixture import private_file
from stored_tokens import Admin, digest, is_closed, is_valid, login

pytestmark = pytest.mark.invariant


@pytest.fixture
def old(server, tmp_path):
    """A server with a backup that has an instance, the valid tokens boss, a and b, and the revoked token gone."""
    s = server()
    s.admin, s.backup = Admin(s, tmp_path), tmp_path / "backup.json"
    s.secrets = {name: s.admin.create(s, name, "read=*", "write=web") for name in ("a", "b", "gone")}
    s.admin.cli(s, "token", "revoke", "gone")
    s.admin.cli(s, "register", "web", "10.0.0.1", 80)
    s.admin.cli(s, "backup", s.backup)
    return s


def test_only_an_admin_saves_the_hashes(old, tmp_path):
    text = old.backup.read_text()
    assert os.stat(old.backup).st_mode & 0o777 == 0o600
    assert digest(old.secrets["a"]) in text and old.secrets["a"] not in text
    done = old.cli("--token-file", private_file(tmp_path / "a", old.secrets["a"]), "backup", "-", check=False)
    assert done.returncode == 1 and done.stdout == "" and "lacks the right admin" in done.stderr


def test_restore_undoes_no_revocation(old):
    old.admin.cli(old, "token", "revoke", "a")
    old.admin.create(old, "b", "read=*", "--replace")
    for options in ([], ["--deregistered"]):
        output = old.admin.cli(old, "restore", *options, old.backup).stdout
        assert output.endswith("token a: stays revoked\n"
                               "token b: not restored, because the server has another version\n")
        assert not any(is_valid(old, secret) for secret in old.secrets.values())


def test_restore_to_a_new_server_names_each_token(old, server, tmp_path):
    new = server()
    done = new.cli("-s", new.unix_path, "restore", old.backup, check=False)
    assert done.returncode == 1 and "has no token yet" in done.stderr and not is_closed(new)
    assert new.query_records(new.name("web"), "A") == ["10.0.0.1"]
    admin = Admin(new, tmp_path)
    assert "only `rollcall restore` restores tokens" in admin.cli(new, "import", old.backup).stderr
    assert "token a: would be restored" in admin.cli(new, "restore", "--dry-run", old.backup).stdout
    assert admin.rights(new) == {"boss": "admin"}
    lines = map(json.loads, admin.cli(new, "restore", "--json", old.backup).stdout.splitlines())
    assert {line["name"]: line["outcome"] for line in lines if line["event"] == "token"} == {
        "boss": "kept", "a": "restored", "b": "restored"}
    assert admin.rights(new) == {"boss": "admin", "a": "read=* write=web", "b": "read=* write=web", "gone": None}
    assert [is_valid(new, secret) for secret in old.secrets.values()] == [True, True, False]


def test_restore_repeats_a_revocation_that_the_store_has_lost(old, server, tmp_path):
    new = server()
    admin = Admin(new, tmp_path)
    with login(new, admin.secret) as c:
        assert c.call("TOKEN", "CREATE", "gone", digest(old.secrets["gone"]), "read=*") == "OK"
    assert "token gone: revoked, as in the backup" in admin.cli(new, "restore", old.backup).stdout
    assert not is_valid(new, old.secrets["gone"])


def test_token_that_is_missing_from_the_same_registry_needs_an_option(old):
    backup = json.loads(old.backup.read_text())
    backup["tokens"].append({"name": "dropped", "hash": digest("dropped"), "rights": "admin"})
    assert "token dropped: removed after" in old.admin.cli(old, "restore", "-", stdin=json.dumps(backup)).stdout
    assert not is_valid(old, "dropped")
    for bad in ({"hash": "x"}, {"name": "a b"}, {"rights": "wirte=web"}, {"revoked": True},
                {"rights": "read=a " * 200}):
        tokens = [*backup["tokens"], {"name": "bad", "hash": digest("bad"), "rights": "admin", **bad}]
        done = old.admin.cli(old, "restore", "--deregistered", "-", stdin=json.dumps({**backup, "tokens": tokens}),
                             check=False)
        assert done.returncode == 1 and "tokens[5]" in done.stderr
        assert not is_valid(old, "bad") and is_valid(old, "dropped")
    old.admin.cli(old, "restore", "--deregistered", "-", stdin=json.dumps(backup))


def test_shared_settings_are_restored_with_their_secrets(server, tmp_path):
    old, new, path = server(), server(), tmp_path / "backup.json"
    password = private_file(tmp_path / "password", "hunter2\n")
    settings = "[service web]\nttl = 7s\n[notify hook]\ntype = webhook\nurl = http://127.0.0.1:9/hunter3\n" \
               f"password_file = {password}\n"
    old.cli("config", "apply", private_file(tmp_path / "shared.conf", settings))
    old.cli("backup", path)
    assert old.cli("backup", path, check=False).returncode == 4  # Without an instance, it replaces no file.
    assert new.cli("restore", path).stdout.endswith("shared settings: restored\n")
    assert json.loads(new.cli("backup", "-").stdout)["settings"] == json.loads(path.read_text())["settings"]
    assert "hunter3" in path.read_text() and "shared settings" not in new.cli("restore", path).stdout
    new.cli("config", "apply", "--force", private_file(tmp_path / "shared.conf", "[service web]\nttl = 8s\n"))
    assert "shared settings: not restored" in new.cli("restore", "--deregistered", path).stdout
    assert "8s" in new.cli("config", "show").stdout


def test_restore_opens_no_server_without_force(old, server, tmp_path):
    settings = private_file(tmp_path / "shared.conf", "[access]\nanonymous = write=*\n")
    old.admin.cli(old, "config", "apply", "--force", settings)
    old.admin.cli(old, "backup", old.backup)
    new = server()
    admin = Admin(new, tmp_path)
    for options in (["--dry-run"], []):
        done = admin.cli(new, "restore", *options, old.backup, check=False)
        assert done.returncode == 1 and "use --force" in done.stderr and is_closed(new)
    assert new.query_records(new.name("web"), "A") == ["10.0.0.1"]
    assert "shared settings: restored" in admin.cli(new, "restore", "--force", old.backup).stdout
    assert not is_closed(new)
