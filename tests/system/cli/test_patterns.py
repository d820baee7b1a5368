"""`ls`, `events` and `hosts` take the names that users know from elsewhere, and say what they cannot show."""

import json

from certificates import write_secret
from steering import add, add_versions, ls
from waiting import wait_until


def test_ls_takes_the_name_of_a_tag(server):
    s = server()
    add_versions(s, 2, 1)
    assert [row["id"] for row in ls(s, "v1.web")] == ["old1", "old2"]
    assert [row["id"] for row in ls(s, "CANARY.web")] == ["canary1"]


def test_ls_and_events_take_patterns(server):
    s = server()
    for service in "stg-web", "stg-db", "web":
        add(s, "a", "10.0.0.1", service=service)
        s.call("DEREGISTER", service, "a", "CRASHED")
        add(s, "b", "10.0.0.2", service=service)
    assert sorted(row["name"] for row in ls(s, "stg-*")) == ["stg-db", "stg-web"]

    def services_with_events(pattern):
        return {json.loads(line)["service"] for line in s.cli("events", "--json", pattern).stdout.splitlines()}

    wait_until(lambda: services_with_events("*") == {"stg-db", "stg-web", "web"})
    assert services_with_events("stg-*") == {"stg-db", "stg-web"} and services_with_events("web") == {"web"}


def test_a_narrow_token_learns_that_it_may_miss_hosts(server, tmp_path):
    tokens = "ops ops-secret-1 write=*\napp app-secret-1 write=stg-web\n"
    s = server(options={"access.tokens": write_secret(tmp_path / "tokens", tokens)})
    ops, app = (("--token-file", write_secret(tmp_path / name, f"{name}-secret-1")) for name in ("ops", "app"))
    for service in "stg-web", "stg-db":
        s.cli(*ops, "register", service, "10.0.0.1", 0)
    assert [row["name"] for row in ls(s, *app, "stg-*")] == ["stg-web"]

    wide, narrow = s.cli(*ops, "hosts"), s.cli(*app, "hosts")
    assert "no host runs an agent" in wide.stdout + wide.stderr
    assert "no host runs an agent" not in narrow.stdout + narrow.stderr and "token" in narrow.stdout + narrow.stderr
