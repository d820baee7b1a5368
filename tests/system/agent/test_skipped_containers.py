"""Containers that are at risk of being skipped stay in DNS, and the commands say why the others are skipped."""

import json
import signal

import pytest

from fake_engine import FakeEngine
from fake_engine_host import HOST, WEB, FakeEngineHost
from waiting import lasts, wait_until

MODE = "com.docker.network.bridge.gateway_mode_ipv4"


@pytest.fixture
def flavor():
    return "docker-1.52"


@pytest.fixture
def host(server, start_agent, flavor):
    s = server()
    with FakeEngine(s.path("engine.sock"), flavor) as engine:
        yield FakeEngineHost(s, engine, start_agent)


def skipped(server, *options):
    return {s["container"]: s for h in json.loads(server.cli(*options, "hosts", "--json").stdout) for s in h["skipped"]}


def wait_skipped(host, *names):
    wait_until(lambda: sorted(skipped(host.server)) == sorted(names), what=f"{names} are skipped")


# ── deleted images ──

def test_a_container_outlasts_its_image(host, tmp_path):
    state = {"STATE_DIRECTORY": str(tmp_path)}
    web = host.engine.run("web", WEB, image_labels={"rollcall.tags": "primary"})
    impostor = host.engine.run("impostor", {}, image_labels=WEB)
    host.start_agent(env=state)
    host.wait_served(web)
    host.agent.wait_log("rollcall.service comes from the image")
    web.has_image = impostor.has_image = False

    web.exit()
    host.wait_served()
    web.start()
    host.wait_served(web)

    host.agent.stop(signal.SIGINT)  # as at a reboot
    web.exit()
    host.wait_served()
    host.start_agent(env=state)
    host.catch_up()
    web.start()
    host.wait_served(web)
    assert not host.listed(web)[0]["tags"]
    wait_until(lambda: "comes from the image" in skipped(host.server).get("impostor", {}).get("reason", ""))

    preview = host.server.cli("agent", "--dry-run", "--engine", host.engine.path, "--services", tmp_path / "services.d",
                              env=state).stdout
    assert "container web " in preview and "impostor" not in preview


@pytest.mark.parametrize("text", ["", "[]", '{"sha256:'])
def test_a_damaged_record_of_images_is_replaced(host, tmp_path, text):
    (tmp_path / "image-labels").write_text(text)
    web = host.engine.run("web", WEB)
    host.start_agent(env={"STATE_DIRECTORY": str(tmp_path)})
    host.wait_served(web)
    assert json.loads((tmp_path / "image-labels").read_text()) == {web.image: {}}


def test_an_agent_without_a_record_keeps_what_its_predecessor_has_registered(host):
    web, removed = host.engine.run("web", WEB), host.engine.run("removed", WEB)
    host.start_agent()
    host.wait_served(web, removed)
    host.agent.stop()
    impostor = host.engine.run("impostor", {}, image_labels=WEB)
    web.has_image = impostor.has_image = False
    del host.engine.containers[removed.id]  # Its address still accepts connections, as another container's would.

    host.start_agent()
    host.wait_served(web)
    assert lasts(lambda: host.served() == [(web.address, web.port)], 1)
    wait_skipped(host, "web", "impostor")
    assert "recreate the container" in skipped(host.server)["web"]["reason"]
    web.exit()
    host.wait_state(web)
    removed.listener.close()


@pytest.mark.parametrize("fail", [lambda c: c.set_health("unhealthy"), lambda c: c.pause()],
                         ids=["unhealthy", "paused"])
def test_a_container_that_was_kept_without_a_record_leaves_when_it_fails(host, fail):
    working, failing = (host.engine.run(name, WEB, health="healthy") for name in ("working", "failing"))
    host.start_agent()
    host.wait_served(working, failing)
    host.agent.stop()
    working.has_image = failing.has_image = False
    host.start_agent()
    wait_skipped(host, "working", "failing")
    fail(failing)
    host.wait_served(working)


# ── networks ──

@pytest.mark.parametrize("flavor", ["docker-1.52", "podman", "podman-5"])
def test_the_hosts_network_is_routable(host):
    web = host.engine.run("web", WEB, host_network=True, address=HOST)
    host.engine.run("bridged", WEB)
    host.start_agent("--routable-only")
    host.wait_served(web)


@pytest.mark.parametrize("flavor, network, served", [
    ("docker-1.52", {"Options": {MODE: "routed"}}, ["published"]),
    ("docker-1.52", {"Options": {MODE: "nat-unprotected"}}, ["unpublished"]),
    ("docker-1.52", {"Options": {"com.docker.network.bridge.enable_ip_masquerade": "false"}}, []),
    ("docker-1.41", {"Options": {"com.docker.network.bridge.enable_ip_masquerade": "false"}}, ["unpublished"]),
    ("docker-1.52", {"Driver": "ipvlan"}, ["unpublished"])])
def test_only_reachable_addresses_are_served(host, network, served):
    host.engine.network.update(network)
    containers = {"unpublished": host.engine.run("unpublished", WEB)}
    if "published" in served:
        containers["published"] = host.engine.run("published", WEB, published=("0.0.0.0", 8080))
    host.start_agent("--routable-only")
    if "unpublished" not in served:
        host.agent.wait_log("container=unpublished")
    host.wait_served(*(containers[name] for name in served))
    assert bool(host.listed(containers["unpublished"])) == ("unpublished" in served)


@pytest.mark.parametrize("options", [(), ("--routable-only",)], ids=["default", "routable-only"])
@pytest.mark.parametrize("is_ingress", [True, False], ids=["ingress", "overlay"])
def test_swarms_ingress_address_is_withheld(host, options, is_ingress):
    host.engine.network.update(Driver="overlay", Ingress=is_ingress)
    labels = {**WEB, "com.docker.swarm.task.id": "ou5ln0xhyyl1"}
    task = host.engine.run("task", labels)
    host.engine.run("mode-host", labels, published=("0.0.0.0", 8080))
    host.start_agent(*options)
    if is_ingress:
        wait_skipped(host, "task")
        assert "mode=host" in skipped(host.server)["task"]["reason"]
    expected = [(HOST, 8080)] if is_ingress else [(HOST, 8080), (task.address, task.port)]
    wait_until(lambda: host.served() == expected)


def test_the_advice_for_a_container_behind_a_proxy_works(host):
    loopback = {"published": ("127.0.0.1", 8080)}
    host.engine.run("bridged", WEB)
    host.engine.run("loopback", WEB, **loopback)
    host.engine.run("rootless", WEB, address="", **loopback)
    host.engine.run("halfway", {**WEB, "rollcall.address": "host"})
    host.start_agent("--routable-only")
    wait_skipped(host, "bridged", "loopback", "rootless", "halfway")
    for name, row in skipped(host.server).items():
        assert "rollcall.address=host" in row["reason"] and row["reason"].endswith("rollcall.port=0"), name

    host.engine.run("proxied", {**WEB, "rollcall.address": "host", "rollcall.port": "0"}, **loopback)
    wait_until(lambda: host.server.query_records(host.server.name("web"), "A") == [HOST])


# ── reasons ──

def test_the_commands_give_the_reason_for_each_skipped_container(host):
    run = host.engine.run
    reasons = {run("heavy", {**WEB, "rollcall.weight": "very\nheavy"}): 'rollcall.weight="very<U+000A>heavy"',
               run("bridged", WEB): "other hosts cannot reach it",
               run("inherited", {}, image_labels=WEB): "comes from the image",
               run("orphan", WEB): "its image is deleted",
               run("locked", WEB): "500"}
    heavy, _, _, orphan, locked = reasons
    orphan.has_image, locked.n_failures = False, 1000
    names = {c: c.id[:12] if c is locked else c.name for c in reasons}
    run("nameless", {"rollcall.port": "80"})
    run("ignored", {**WEB, "rollcall.ignore": "true"}).has_image = False
    run("unlabeled", {}, environment=["SERVICE_NAME=web"])
    run("served", {"rollcall.service": "db", "rollcall.colour": "red"}, published=("0.0.0.0", 8080))
    host.start_agent("--routable-only")
    wait_skipped(host, "nameless", *names.values())
    assert skipped(host.server)["nameless"]["service"] is None

    s = host.server
    for output in (s.cli("hosts").stdout, s.doctor(), s.cli("explain", "web").stdout,
                   s.cli("explain", s.name("web")).stdout):
        for container, reason in reasons.items():
            assert any(names[container] in line and reason in line for line in output.splitlines()), output
    assert "skips" not in s.cli("explain", "db").stdout

    heavy.exit()
    orphan.exit()
    locked.n_failures = 0
    locked.published = ("0.0.0.0", 8081)
    locked.rename("locked")
    wait_skipped(host, "nameless", "bridged", "inherited")
    host.agent.stop(signal.SIGINT)
    wait_skipped(host)


def has_invalid_file(host):
    return [h["invalid_file"] for h in json.loads(host.server.cli("hosts", "--json").stdout)] == [True]


@pytest.mark.parametrize("labels", [{**WEB, "rollcall.port": "http"}, {**WEB, "rollcall.check": "script:reboot"},
                                    {"rollcall.servcie": "web"}], ids=["value", "check", "key"])
def test_a_bad_label_is_reported_like_an_invalid_file(host, labels):
    bad = host.engine.run("bad", labels)
    host.start_agent()
    wait_until(lambda: has_invalid_file(host), 5)
    assert "a file or a label is invalid" in host.server.cli("hosts").stdout
    bad.exit()
    wait_until(lambda: not has_invalid_file(host))


def test_a_bad_label_counts_from_the_start_until_the_last_exit(host):
    host.start_agent()
    host.catch_up()
    bad = host.engine.run("bad", {**WEB, "rollcall.weight": "x"}, starts=False)
    wait_skipped(host, "bad")
    assert not has_invalid_file(host), "it may never be started"
    bad.start()
    wait_until(lambda: has_invalid_file(host))

    bad.exit("restarting", 1)
    host.catch_up()
    assert lasts(lambda: has_invalid_file(host), 1)
    bad.exit()
    wait_until(lambda: not has_invalid_file(host))


def test_a_deliberate_skip_is_not_reported_as_invalid(host):
    compose = {"com.docker.compose.service": "job", "com.docker.compose.oneoff": "False"}
    host.engine.run("bridged", WEB)
    host.engine.run("inherited", {}, image_labels={**WEB, "rollcall.port": "http"})
    host.engine.run("offline", compose, address="")
    host.engine.run("ignored", {**WEB, "rollcall.port": "http", "rollcall.ignore": "true"})
    host.engine.run("later", {**WEB, "rollcall.colour": "red"}, published=("0.0.0.0", 8080))
    host.start_agent("--routable-only", "--compose")
    wait_skipped(host, "bridged", "inherited", "offline")
    assert not has_invalid_file(host)


@pytest.mark.costly
def test_a_replacement_with_a_bad_label_raises_an_alert(host):
    def reasons():
        return [alert["reason"] for alert in json.loads(host.server.cli("alerts", "--json").stdout)]

    old = host.engine.run("old", WEB)
    host.start_agent()
    host.wait_served(old)
    old.begin_stop()
    old.exit()
    bad = host.engine.run("new", {**WEB, "rollcall.port": "http"})
    reason, = wait_until(reasons, 40)
    assert "invalid file or container label" in reason and "rollcall.port=" in host.server.doctor()

    bad.unlock.clear()  # After a restart, the agent reaches the server before it knows the labels.
    host.agent.stop()
    host.start_agent()
    host.agent.wait_log("event=connected")
    assert lasts(lambda: has_invalid_file(host), 1)
    bad.unlock.set()
    assert lasts(lambda: has_invalid_file(host), 3)

    bad.exit()
    host.wait_served(host.engine.run("corrected", WEB))
    wait_until(lambda: not reasons())


def test_a_long_list_ends_with_a_count(host):
    for i in range(150):
        host.engine.run(f"web{i}", WEB)
    host.start_agent("--routable-only")

    def count():
        rows = skipped(host.server)
        return len(rows) - 1 + int(rows["..."]["reason"].split()[0]) if "..." in rows else 0

    wait_until(lambda: count() == 150)
    assert len(skipped(host.server)) > 64


def test_a_refusal_is_shown_only_to_those_who_may_know_of_it(server, start_agent, tmp_path):
    secrets = {name: tmp_path / name for name in ("app", "other", "tokens")}
    for name, text in (("app", "a" * 20), ("other", "o" * 20),
                       ("tokens", f"app {'a' * 20} write=db read=web\nother {'o' * 20} write=cache\n")):
        secrets[name].touch(0o600)
        secrets[name].write_text(text)
    s = server(options={"access.tokens": secrets["tokens"]})
    app, other = (("--token-file", secrets[name]) for name in ("app", "other"))
    with FakeEngine(s.path("engine.sock")) as engine:
        engine.run("web1", WEB)
        FakeEngineHost(s, engine, start_agent).start_agent(*app)
        wait_until(lambda: "token grant app write=web" in skipped(s, *app).get("web1", {}).get("reason", ""))
        assert "skips the container web1" in s.cli(*app, "explain", "web").stdout
        assert skipped(s, *other) == {} and "web1" not in s.cli(*other, "explain", "web", check=False).stdout


def test_a_skipped_container_leaves_although_another_token_has_registered_it(server, start_agent, tmp_path):
    """`cluster init` changes the agent's token and sets routable_only."""
    old, new = "o" * 20, "n" * 20
    for name, text in ("old", old), ("new", new), ("tokens", f"old {old} admin\nnew {new} write=*\n"):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)
    s = server(options={"access.tokens": tmp_path / "tokens"})
    with FakeEngine(s.path("engine.sock")) as engine:
        host = FakeEngineHost(s, engine, start_agent)
        hidden, published = engine.run("hidden", WEB), engine.run("published", WEB, published=("0.0.0.0", 8080))
        host.start_agent("--token-file", tmp_path / "old")
        wait_until(lambda: len(host.served()) == 2)
        host.agent.stop()
        engine.stop()  # The agent tries to renew what it finds, until the engine has listed the containers.
        host.start_agent("--token-file", tmp_path / "new", "--routable-only")
        host.agent.wait_log("event=connected")
        engine.start()
        host.agent.wait_log(f"event=deregistered service=web id={hidden.id[:12]}")
        wait_until(lambda: host.served() == [(HOST, published.published[1])])


@pytest.mark.parametrize("text", ["web", "web web1 no line ending", "web web1 " + "x" * 500 + "\n", "a b c\n" * 3000])
def test_a_malformed_list_changes_nothing(server, text):
    s = server()
    with pytest.raises(Exception, match="invalid SKIPPED"):
        s.call("HOSTINFO", "h1", "app1", "10.0.0.1", "4.0.0", "off", "SKIPPED", text)
    assert s.call("HOSTS") == []
