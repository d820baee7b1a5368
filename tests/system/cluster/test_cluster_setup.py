"""The commands of docs/clustering.md, with real servers, etcd members and agents."""

import json
import re

import pytest

import hosts
import tools
from cluster_site import Host
from waiting import wait_until

pytestmark = pytest.mark.third_party


@pytest.fixture
def boot():
    """Returns a function that takes host names, and returns new hosts. A name keeps its address."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    if not all(map(tools.find, ("etcd", "etcdctl", "jq"))):
        pytest.skip("apt-get install etcd-server etcd-client jq")
    network, namespaces, booted = hosts.Hosts(0), {}, []

    def start(*names):
        for name in names:
            if name not in namespaces:
                namespaces[name] = hosts.Namespace()
                network.add(namespaces[name])
            booted.append(Host(name, namespaces[name]))
        return booted[-len(names):]

    yield start
    for host in booted:
        host.power_off()
    network.close()


def create_servers(first, *others):
    first.run(f"rollcall cluster init {first.name}={first.address}")
    for host in others:
        host.join(first, f"invite --server {host.name}={host.address}")


def valid_tokens(server):
    return server.run("rollcall token list | awk 'NR > 1 && !/revoked/ { print $1 }'").stdout.split()


def act_as_node(thief, server, token):
    client = f"redis-cli --tls --insecure --cert node.pem --key node.pem -h {server.address} -p 5380"
    return thief.run(f"cd {thief.state}; {client} NODE 1 c {token}").stdout


def test_init_hands_service_files_to_its_own_agent(boot):
    [a] = boot("a")
    definition = {"service": {"name": "db", "id": "one", "address": "10.0.0.9", "port": 80}}
    a.path("/etc/rollcall/services.d/db.json").write_text(json.dumps(definition))
    a.run("""systemctl start rollcalld
        rollcall register db 10.0.0.9 80 --id elsewhere --ttl 0 --source 'file db.json on b'
        rollcall drain db one
        rollcall set db one --priority 9""")
    create_servers(a)
    other, heir = sorted(json.loads(a.run("rollcall ls db --json").stdout), key=lambda instance: instance["id"])
    assert (heir["source"], heir["draining"], heir.get("override_priority")) == ("file db.json on a", True, 9)
    assert (other["id"], other["draining"], other.get("override_priority")) == ("elsewhere", False, None)


def test_hosts_join_and_leave(boot):
    a, b, web1, web2 = boot("a", "b", "web1", "web2")
    create_servers(a, b)
    invitation = a.run("rollcall cluster invite --host web --write web,db").stdout
    for host in web1, web2:
        host.add_service("web")
        assert "Nothing has changed" not in host.run("rollcall cluster join", invitation).stderr
    assert "Nothing has changed" in web1.run("rollcall cluster join", invitation).stderr
    wait_until(lambda: web1.resolve(b, "web") == [web1.address, web2.address])
    listed = [host for host in b.hosts() if host["name"] == "web"]
    assert [host["address"] for host in listed] == [web1.address, web2.address]
    assert all(host["idle_s"] < 60 for host in listed)
    assert re.search(rf"^web +host +{web2.address} +- +\d+s ago$", a.run("rollcall cluster list").stdout, re.MULTILINE)

    # Further invitations leave the running hosts alone, unless they take rights away.
    b.run("rollcall cluster invite --host web --write web,db")
    a.run("rollcall cluster invite --host web --write web,db,'api-*'")
    assert a.run("rollcall cluster invite --host web --write web,db,'api-*'").stdout
    assert valid_tokens(a) == ["admin-a", "admin-b", "host-a", "host-b", "host-web", "host-web.2", "host-web.3"]
    assert a.refusal("rollcall cluster invite --host web --write 'api-*'").count("\n  web ") == 2
    a.run("rollcall cluster invite --host web --write web,db")
    assert valid_tokens(a)[4:] == ["host-web", "host-web.2"]
    web1.run("rollcall drain --self")
    web1.join(b, "invite --host web --write web,db")
    wait_until(lambda: ':host-web.2"' in a.run("rollcall ls web --json").stdout)
    assert web1.resolve(a, "web") == [web2.address]
    web1.run("rollcall drain --self --off")
    wait_until(lambda: web1.resolve(a, "web") == [web1.address, web2.address])
    web1.run("rollcall register db 10.0.0.9 80 --id primary --ttl 0; rollcall silence db 1h")

    assert f"{web1.address} {web2.address}" in a.refusal(f"rollcall cluster remove {web2.address}")
    assert "primary" in a.run("rollcall cluster remove web --yes").stderr
    assert "NOAUTH" in web2.refusal("rollcall ls").replace("WRONGPASS", "NOAUTH")
    assert (web1.resolve(a, "web"), web1.resolve(a, "db")) == ([], ["10.0.0.9"])
    a.run("rollcall cluster remove web --purge")
    assert web1.resolve(a, "db") == [] and "db" not in a.run("rollcall silence").stdout

    for host in web1, b:
        host.run("rollcall cluster leave")
        assert not host.path(host.state).exists()
    a.wait_for_servers("a")
    assert valid_tokens(a) == ["admin-a", "host-a"]
    assert a.run("rollcall alerts --json").stdout.strip() == "[]"


def test_a_stolen_server_loses_all_access(boot):
    a, b, c, app1, app2 = boot("a", "b", "c", "app1", "app2")
    create_servers(a, b, c)
    invitation = a.run("rollcall cluster invite --host app --write web").stdout
    for host in app1, app2:
        host.run("rollcall cluster join", invitation)
    app1.add_service("web")
    app2.run("setsid rollcall run --service web --port 80 -- nc -lk 80 </dev/null &>/run/units/rollcall-run.log &")
    a.run("rollcall token create backup 'read=*' --output /run/backup.token")
    a.run("printf '[notify chat]\\ntype = webhook\\nurl = http://127.0.0.1:9/key\\n' | rollcall config apply -")
    wait_until(lambda: app1.resolve(b, "web") == [app1.address, app2.address])
    secrets = {path.read_text() for path in a.path(a.state).rglob("*.token")}
    assert len(secrets) == 7
    app1.run(f"""setsid bash -c 'while sleep 0.2; do
        dig +short +tries=1 @{b.address} all.web.service.local | wc -l; done' </dev/null &>/run/lookups &""")

    a.run("rollcall register planted 10.0.0.66 80 --id a --ttl 0")
    wait_until(lambda: "planted" in b.run("rollcall ls").stdout)
    output = b.run("rollcall cluster remove a --force --purge").stderr  # It keeps running, with a valid certificate.
    assert "instance planted a" in output and "token revoke admin-a --purge" in output
    assert app1.resolve(b, "planted") == ["10.0.0.66"], "it may be the operator's own"
    assert re.search("has been removed|no host named", b.refusal("rollcall cluster renew a"))  # Its node may restart.
    for stage in "add", "switch", "retire":
        node_key = b.run("rollcall cluster etcdctl get /rollcall/nodes/b").stdout
        node_token = re.search(r"^token (\w+)", node_key, re.MULTILINE)[1]
        assert "NOAUTH" not in act_as_node(a, b, node_token)
        output = b.run(f"rollcall cluster ca {stage}").stderr
        c.join(b, "renew c")
        app1.join(b, "renew app")
        if stage == "add":
            assert f"app at {app2.address}" in b.refusal("rollcall cluster ca switch")
        app2.join(b, "renew app")
    assert "revoke it: backup\n" in output and "[notify chat] url" in output
    assert re.search(r"\[notify chat\] url = .* \(by admin-a\)", output)
    b.run("rollcall token create admin-c.2 admin --replace")
    assert "revoke it: backup admin-c.2\n" in b.run("rollcall cluster ca retire").stderr

    assert "NOAUTH" in act_as_node(a, b, node_token)
    for secret in secrets:
        app1.path("/run/stolen").write_text(secret)
        for server in b, c:
            error = app1.refusal(f"umask 077; rollcall -s {server.address} --token-file /run/stolen status server")
            assert "WRONGPASS" in error or "NOAUTH" in error
    for server in b, c:
        a.refusal(f"cd {a.state}; etcdctl --endpoints https://{server.address}:2379 --cert node.pem --key node.pem "
                  "--insecure-skip-tls-verify --command-timeout 1s get health")
    wait_until(lambda: b.run("rollcall ls web --json").stdout.count(':host-app.2"') == 2)
    assert set(app1.path("/run/lookups").read_text().split()) == {"2"}
    assert "event=expired" not in b.log("rollcalld") + c.log("rollcalld")


def test_a_server_changes_its_address(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    address = f"{hosts.NETWORK}99"
    assert "address of b" in a.refusal(f"rollcall cluster replace c={b.address}")
    assert "c is working at" in a.refusal(f"rollcall cluster replace c={address}")
    a.wait_for_servers("a", "b", "c")
    c.run(f"ip address flush dev eth0; ip address add {address}/24 dev eth0")
    c.join(a, f"replace c={address}")
    a.wait_for_servers("a", "b", "c")
    assert address in [host["address"] for host in b.hosts()]


def test_hosts_reconnect_after_a_total_loss(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write db")
    a.run("rollcall cluster etcdctl snapshot save /run/etcd.db")
    saved = {name: a.path(name).read_bytes() for name in ("/run/etcd.db", f"{a.state}/ca-key.pem")}
    a.power_off()
    [a] = boot("a")
    a.run(f"mkdir {a.state}")
    for name, content in saved.items():
        a.path(name).write_bytes(content)
    create_servers(a)
    a.run("rollcall cluster restore --yes /run/etcd.db")
    app.add_service("db")
    wait_until(lambda: app.resolve(a, "db") == [app.address])
    app.join(a, "renew app")


def test_a_restore_keeps_what_the_snapshot_lacks(boot):
    a, b = boot("a", "b")
    create_servers(a, b)
    a.run("""rollcall cluster refresh
        rollcall cluster etcdctl snapshot save /run/etcd.db
        rollcall register later 10.0.0.9 80 --ttl 0""")
    b.run("rollcall register later 10.0.0.8 80 --ttl 0")
    assert "systemctl stop etcd" in a.refusal("rollcall cluster restore --yes /run/etcd.db")
    b.power_off()  # Only a's process knows b's instance now, and it must not be replaced before it has adopted it.
    a.run("rollcall cluster restore --yes /run/etcd.db")
    assert a.resolve(a, "later") == ["10.0.0.8", "10.0.0.9"]
