"""The commands of docs/backups.md that rebuild or move a cluster, with real servers, etcd members and agents."""

import json
import re

import pytest

import hosts
from fake_systemd_host import create_servers
from waiting import wait_until

pytestmark = pytest.mark.third_party

RESTORE = "rollcall cluster init --restore /run/backup.json"
NEW_ADDRESS = f"{hosts.NETWORK}99"


def serve(host, service, port):
    """Starts a listener, which the host's agent registers and the servers check."""
    host.run(f"setsid nc -lk {port} </dev/null &>/dev/null &")
    definition = {"name": service, "port": port, "check": {"tcp": f"{host.address}:{port}", "interval": "2s"}}
    host.path(f"/etc/rollcall/services.d/{service}.json").write_text(json.dumps({"service": definition}))


def save(server):
    """Returns what the guide says to copy to another machine."""
    server.run("rollcall backup --rotate /var/backups/rollcall")
    return (max(server.path("/var/backups/rollcall").iterdir()).read_text(),
            server.path(f"{server.state}/ca-key.pem").read_text())


def reinstall(boot, server, backup, ca_key):
    """Returns a new machine with the address of `server`, on which the package has started an empty server."""
    server.power_off()
    [new] = boot(server.name)
    new.run("systemctl start rollcalld; cat >/run/backup.json", backup)
    if ca_key is not None:
        new.run(f"install -D -m 600 /dev/stdin {new.state}/ca-key.pem", ca_key)
    return new


def watch_responses(host, server, *services):
    """Returns a function that gets the numbers of addresses in all responses that would replace a cached one."""
    names = " ".join(f"{service}.service.local" for service in services)
    host.run(f"""setsid bash -c 'while sleep 0.05; do dig +tries=1 +time=1 @{server.address} {names} |
        grep -A 1 -E "status: (NOERROR|NXDOMAIN)" | grep -o "ANSWER: [0-9]*"; done' </dev/null &>/run/lookups &""")
    return lambda: set(re.findall(r"\d+", host.path("/run/lookups").read_text()))


def change_address(host):
    host.run(f"ip address flush dev eth0; ip address add {NEW_ADDRESS}/24 dev eth0")
    host.address = NEW_ADDRESS


def alerts(server):
    return [alert["id"] for alert in json.loads(server.run("rollcall alerts --json").stdout)]


def test_a_rebuilt_server_sends_no_empty_response(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web,old")
    serve(app, "web", 80)
    serve(app, "old", 81)
    a.run(f"""rollcall register db {app.address} 80 --ttl 0 --check tcp://:80
        rollcall register printer 10.0.0.9 631 --ttl 0
        rollcall register db 10.0.0.8 80 --id spare --ttl 0; rollcall drain db spare
        printf '[dns]\\nttl = 3s\\n' | rollcall config apply -""")
    wait_until(lambda: app.resolve(a, "web") and app.resolve(a, "old") and app.resolve(a, "db"))
    saved = save(a)
    responses = watch_responses(app, a, "web", "db", "printer")
    wait_until(responses)

    a = reinstall(boot, a, *saved)
    app.path("/etc/rollcall/services.d/old.json").unlink()
    output = a.run(RESTORE).stderr
    assert "0 hours ago" in output and "new invitations" in output and "revoke its" not in output
    assert "may have ended since:\n  db spare\n" in output and "  printer 10-0-0-9-631 at 10.0.0.9\n" in output

    assert app.resolve(a, "web") == app.resolve(a, "db") == [app.address]
    assert app.resolve(a, "old") == [] and alerts(a) == []
    assert "ttl = 3s" in a.run("rollcall config show").stdout
    app.run("rollcall register web 10.0.0.7 80 --ttl 0 --check tcp://:80")
    assert responses() == {"1"}
    assert "Nothing has changed" in a.run(RESTORE).stderr


def restore_at_new_address(boot, server):
    """Returns a new machine on which the restore of a backup of `server` runs in the background."""
    new = reinstall(boot, server, *save(server))
    change_address(new)
    new.run(f"setsid bash -c '{RESTORE}; echo status $?' </dev/null &>/run/init.log &")
    return new


def restore_output(server):
    return server.path("/run/init.log").read_text()


def begin_rebuild_at_new_address(boot):
    """Returns the new server and a host with the service web, once the restored lease of its instance has ended."""
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    serve(app, "web", 80)
    serve(a, "lost", 80)
    wait_until(lambda: app.resolve(a, "web") and app.resolve(a, "lost"))

    a = restore_at_new_address(boot, a)
    wait_until(lambda: "for the agents of: app\n" in restore_output(a))
    wait_until(lambda: app.address not in a.attempt("rollcall ls web").stdout)
    return a, app


@pytest.mark.costly
@pytest.mark.seconds(120)
def test_a_rebuild_at_a_new_address_waits_for_a_late_refresh(boot):
    a, app = begin_rebuild_at_new_address(boot)
    responses = watch_responses(app, a, "web")

    app.run(f"rollcall cluster refresh {NEW_ADDRESS}")
    wait_until(lambda: "status 0" in restore_output(a))
    assert wait_until(responses) == {"1"}
    assert "out of DNS" not in restore_output(a)


@pytest.mark.costly
@pytest.mark.seconds(120)
def test_a_rebuild_waits_for_each_host_of_a_shared_invitation(boot):
    a, app, twin = boot("a", "app", "twin")
    create_servers(a)
    invitation = a.run("rollcall cluster invite --host app --write web").stdout
    for host in app, twin:
        host.run("rollcall cluster join", invitation)
        serve(host, "web", 80)
    wait_until(lambda: len(app.resolve(a, "web")) == 2)

    a = restore_at_new_address(boot, a)
    wait_until(lambda: "for the agents of: app twin\n" in restore_output(a))
    twin.run(f"rollcall cluster refresh {NEW_ADDRESS}")
    wait_until(lambda: "for the agents of: app\n" in restore_output(a))
    app.run(f"rollcall cluster refresh {NEW_ADDRESS}")
    wait_until(lambda: "status 0" in restore_output(a))
    assert len(app.resolve(a, "web")) == 2


@pytest.mark.soak
def test_a_rebuild_gives_up_on_a_host_that_does_not_return(boot):
    a, app = begin_rebuild_at_new_address(boot)

    wait_until(lambda: "status 1" in restore_output(a), 200)
    assert "until their agents return: app\n" in restore_output(a)
    assert "status: NXDOMAIN" in app.run(f"dig @{a.address} web.service.local").stdout


def test_a_bad_backup_changes_nothing(boot):
    [a] = boot("a")
    create_servers(a)
    a.run("rollcall register db 10.0.0.9 80 --ttl 0; rollcall cluster etcdctl snapshot save /run/etcd.db")
    backup, ca_key = save(a)
    snapshot = a.path("/run/etcd.db").read_bytes()
    assert "rollcall restore /run/backup.json" in a.refusal(f"cp /var/backups/rollcall/* /run/backup.json; {RESTORE}")

    a = reinstall(boot, a, backup, None)
    assert "put your copy of its key at" in a.refusal(RESTORE)
    assert not a.path(a.state).exists()

    a.run(f"install -D -m 600 /dev/stdin {a.state}/ca-key.pem", ca_key)
    newer = backup.replace('"version": 1', '"version": 2')
    for content in b"", snapshot, b'{"services": []}', backup[:-20].encode(), newer.encode():
        a.path("/run/backup.json").write_bytes(content)
        assert "nothing has changed" in a.refusal(RESTORE)
    assert "cannot read" in a.refusal("rollcall cluster init --restore /run/missing.json")
    a.path("/run/backup.json").write_text(backup)
    assert "would start etcd" in a.run(f"{RESTORE} --dry-run").stderr
    assert [path.name for path in a.path(a.state).iterdir()] == ["ca-key.pem"]


@pytest.mark.parametrize("step", [
    pytest.param("start etcd", marks=pytest.mark.soak),
    pytest.param("create this host", marks=pytest.mark.soak),
    pytest.param("run rollcalld as a node", marks=pytest.mark.soak),
    "wait for the hosts",
])
@pytest.mark.costly
def test_an_interrupted_rebuild_is_repeated(boot, step):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    serve(app, "web", 80)
    wait_until(lambda: app.resolve(a, "web"))
    saved = save(a)
    responses = watch_responses(app, a, "web")
    wait_until(responses)

    a = reinstall(boot, a, *saved)
    a.run(f"setsid {RESTORE} &>/run/output & echo $! >/run/group")
    wait_until(lambda: f"- {step}" in a.path("/run/output").read_text(), deadline=60)
    a.run("kill -KILL $(cat /run/group)")
    assert "init --restore` has not finished" in a.refusal("rollcall doctor >&2")
    wait_until(lambda: a.attempt(RESTORE).returncode == 0)
    assert app.resolve(a, "web") == [app.address] and responses() == {"1"}


@pytest.mark.costly
def test_a_cluster_is_rebuilt_on_a_server_whose_etcd_has_lost_its_data(boot):
    a, b, app = boot("a", "b", "app")
    create_servers(a, b)
    app.join(a, "invite --host app --write web")
    a.run("rollcall register db 10.0.0.9 80 --ttl 0")
    _, ca_key = save(a)
    b.run("rollcall backup --rotate /var/backups/rollcall; rollcall register late 10.0.0.8 80 --ttl 0")
    a.run("systemctl stop etcd")
    b.run("systemctl stop etcd; rm -r /var/lib/etcd/rollcall")
    b.run(f"install -m 600 /dev/stdin {b.state}/ca-key.pem", ca_key)
    assert ".json.stale" in b.refusal("rollcall backup --rotate /var/backups/rollcall")
    rescue = """backup=/var/backups/rollcall/$(ls /var/backups/rollcall | tail -n 1)
        rollcall cluster init --restore "$backup" --yes"""
    assert f"rollcalld on {a.address}" in b.refusal(rescue)
    a.power_off()
    assert "It is stale" in b.run(rescue).stderr
    assert b.resolve(b, "late") == ["10.0.0.8"]

    app.run(f"rollcall cluster refresh {b.address}")
    app.add_service("web")
    wait_until(lambda: app.resolve(b, "web") == [app.address])
    assert app.resolve(b, "db") == ["10.0.0.9"]
    [a] = boot("a")
    a.join(b, f"invite --server a={a.address}")
    b.wait_for_servers("a", "b")


@pytest.mark.costly
@pytest.mark.parametrize("has_new_address", [pytest.param(False, marks=pytest.mark.soak), True])
def test_a_cluster_is_rebuilt_from_the_whole_archive(boot, has_new_address):
    [a] = boot("a")
    create_servers(a)
    a.run("rollcall register db 10.0.0.9 80 --ttl 0")
    backup, _ = save(a)
    archive = a.run(f"tar -C / -c .{a.etc} | base64").stdout

    a = reinstall(boot, a, backup, None)
    a.run("base64 -d | tar -C / -x", archive)
    if has_new_address:
        change_address(a)
    a.run(f"{RESTORE} --yes a={a.address}")
    assert a.resolve(a, "db") == ["10.0.0.9"]
    a.run("rollcall cluster invite --host app --write web")


def test_a_restore_leaves_out_what_a_connected_agent_no_longer_has(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web,old")
    serve(app, "web", 80)
    serve(app, "old", 81)
    wait_until(lambda: app.resolve(a, "web") and app.resolve(a, "old"))
    backup, _ = save(a)
    app.path("/etc/rollcall/services.d/old.json").unlink()
    wait_until(lambda: not app.resolve(a, "old"))
    of_another_store = re.sub('"registry": "[0-9a-f]+"', f'"registry": "{"0" * 16}"', backup)
    assert "skipped 1 instance" in a.run("rollcall restore -", of_another_store).stdout


@pytest.mark.costly
def test_the_only_server_moves_to_a_new_address(boot):
    a, b, app = boot("a", "b", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    a.run("rollcall register db 10.0.0.9 80 --ttl 0")
    change_address(a)
    findings = a.refusal("rollcall doctor >&2")
    assert "no longer has the address" in findings and "sudo rollcall cluster init\n" in findings
    assert f"cluster init a={a.address}" in a.refusal(f"rollcall cluster replace a={a.address}")

    app.run(re.search("on every other host: sudo (.*)", a.run("rollcall cluster init").stderr)[1])
    app.add_service("web")
    wait_until(lambda: app.resolve(a, "web") == [app.address])
    assert app.resolve(a, "db") == ["10.0.0.9"] and alerts(a) == []
    assert "Nothing has changed" in a.run("rollcall cluster init").stderr
    b.join(a, f"invite --server b={b.address}")
    a.wait_for_servers("a", "b")


@pytest.mark.parametrize("command", ["init", pytest.param(f"replace a={NEW_ADDRESS}", marks=pytest.mark.soak)])
@pytest.mark.costly
def test_the_first_of_three_servers_is_told_how_to_move(boot, command):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    a.run("rollcall cluster refresh")
    change_address(a)
    steps = a.refusal(f"rollcall cluster {command}")
    read_key, other, write_key = re.search(r"sudo (cat .*) \| ssh (\S+) sudo (.*)", steps).groups()
    [other] = [host for host in (b, c) if host.address == other]
    other.run(write_key, a.run(read_key).stdout)
    a.join(other, re.search(r"sudo rollcall cluster (replace .*) \| ssh", steps)[1])
    other.wait_for_servers("a", "b", "c")


@pytest.mark.soak
def test_a_server_moves_before_it_has_heard_of_the_others(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    change_address(a)
    a.run("rollcall cluster init; rollcall cluster refresh")
    assert f"https://{a.address}:2380" in b.run("rollcall cluster etcdctl member list").stdout
    wait_until(lambda: [host["address"] for host in b.hosts()] == [a.address, b.address, c.address])


def test_doctor_names_missing_backups(boot):
    def warns():
        return "has written no backup" in a.attempt("rollcall doctor").stdout

    [a] = boot("a")
    link = "/etc/systemd/system/timers.target.wants/rollcall-backup.timer"
    a.run(f"""systemctl start rollcalld
        mkdir -p $(dirname {link}); ln -sf timer {link}; touch -h -d '9 days ago' {link}""")
    assert not warns(), "there is nothing to save"
    a.run("rollcall register db 10.0.0.9 80 --ttl 0")
    assert warns()
    a.run("rollcall backup --rotate /var/backups/rollcall; touch -d '2 days ago' /var/backups/rollcall/*")
    assert not warns()
    a.run("touch -d '3 days ago' /var/backups/rollcall/*")
    assert warns()
    a.run("rollcall cluster init")
    assert warns(), "a cluster's server takes backups too"
    a.run(f"touch -h {link}")
    assert not warns(), "the timer is new"
    a.run(f"rm {link}")
    assert not warns()


@pytest.mark.costly
def test_a_rebuild_from_a_standalone_servers_backup_omits_its_service_files(boot):
    [a] = boot("a")
    a.path("/etc/rollcall/services.d/web.json").write_text('{"services": {"web": ["10.0.0.8:80"]}}')
    a.run("systemctl start rollcalld; rollcall register db 10.0.0.9 80 --ttl 0")
    backup = a.run("rollcall backup -").stdout

    a = reinstall(boot, a, backup, None)
    assert "etcd import defines them:\n  web 10-0-0-8-80\n" in a.run(f"{RESTORE} --force --yes").stderr
    assert a.resolve(a, "db") == ["10.0.0.9"] and a.resolve(a, "web") == []
