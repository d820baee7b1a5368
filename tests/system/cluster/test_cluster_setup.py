"""The commands of docs/cluster.md, with real servers, etcd members and agents."""

import json
import re
import shlex
from pathlib import Path

import pytest

import hosts
import tools
from fake_engine import FakeEngine
from fake_systemd_host import create_servers
from source_tree import source_path
from waiting import wait_until

pytestmark = pytest.mark.third_party


def valid_tokens(server):
    return server.run("rollcall token list | awk 'NR > 1 && !/revoked/ { print $1 }'").stdout.split()


def act_as_node(thief, server, token):
    client = f"redis-cli --tls --insecure --cert node.pem --key node.pem -h {server.address} -p 5380"
    return thief.run(f"cd {thief.state}; {client} NODE 1 c {token}").stdout


def test_init_ignores_a_web_proxy(boot):
    """etcdctl honours the variable from version 3.5 on, as in Debian 13."""
    [a] = boot("a")
    a.env["https_proxy"] = "http://127.0.0.1:9"
    create_servers(a)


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
    assert a.run(f"dig +short @{a.address} one.db.service.local").stdout == "10.0.0.9\n"


def start_standalone_server(host, closed="no", is_on_network=True):
    """Its agent registers the service `own`, from a directory that the server does not read."""
    host.path("/run/own").mkdir()
    host.path("/run/own/own.json").write_text(json.dumps({"service": {"name": "own", "port": 80}}))
    host.path(f"{host.etc}/client.conf").write_text("[agent]\nservices = /run/own\n")
    listen = f"[dns]\nlisten = 127.0.0.1:53, {host.address}:53\n" if is_on_network else ""
    host.path(f"{host.etc}/rollcalld.conf").write_text(f"{listen}[access]\nclosed = {closed}\n")
    host.run("systemctl start rollcalld; systemctl enable rollcall-agent; systemctl start rollcall-agent")


def author_of(server, service):
    listing = server.attempt(f"rollcall ls --json {service}").stdout
    return [instance["author"] for instance in json.loads(listing or "[]")]


def watch_name(host, service):
    """Records the number of addresses five times a second, except for the failures during a restart."""
    host.run(f"""setsid bash -c 'while sleep 0.2; do dig +tries=1 @127.0.0.1 {service}.service.local |
        grep -A 1 -E "status: (NOERROR|NXDOMAIN)" | grep -o "ANSWER: [0-9]*"; done' </dev/null &>/run/lookups &""")
    wait_until(lambda: host.path("/run/lookups").read_text())
    return lambda: set(re.findall(r"\d+", host.path("/run/lookups").read_text()))


def test_first_token_keeps_the_hosts_own_clients_working(boot):
    [a] = boot("a")
    start_standalone_server(a)
    wait_until(lambda: a.resolve(a, "own"))
    answers = watch_name(a, "own")
    a.run("rollcall register script 10.0.0.9 80")
    assert a.refusal("rollcall token create shop write=web").split("lease ends:\n")[1].startswith("  script\nThis")
    assert not list(a.path(a.etc).glob("*.token"))
    assert re.fullmatch("[0-9a-f]{32}\n", a.run("rollcall token create shop write=web --yes").stdout)
    wait_until(lambda: author_of(a, "own") == ["local:local-agent"])
    assert answers() == {"1"}
    assert {token["name"]: token["rights"] for token in json.loads(a.run("rollcall token list --json").stdout)} == {
        "local-admin": "admin", "local-agent": "write=*", "shop": "write=web"}

    # The files give access, and the user ID does not.
    assert {path.stat().st_mode & 0o777 for path in a.path(a.etc).glob("*.token")} == {0o600}
    assert "NOAUTH" in a.refusal("ROLLCALL_CONFIG=/dev/null rollcall -s unix:/run/rollcall/rollcall.sock ls")
    a.run("install $(command -v rollcall) /run/rollcall-copy")
    assert "may not read" in a.refusal("setpriv --reuid 65534 /run/rollcall-copy ls")

    # Whoever listens on the server's port while it is down learns no token.
    a.run("systemctl stop rollcalld; timeout 10 nc -l 127.0.0.1 5380 </dev/null &>/run/heard &")
    assert "rollcall.sock" in a.refusal("rollcall ls")
    assert a.path("/run/heard").read_text() == ""


def test_first_token_asks_nothing_if_root_and_the_agent_are_the_only_clients(boot):
    [a] = boot("a")
    start_standalone_server(a)
    wait_until(lambda: a.resolve(a, "own"))
    a.run("rollcall register script 10.0.0.9 80 --ttl 0")
    assert "These clients" not in a.run("rollcall token create shop write=web </dev/null").stderr
    a.run("rollcall deregister script 10.0.0.9:80")


@pytest.mark.parametrize("closed", ["yes", "no"])
def test_local_tokens_do_not_lock_out_a_server_that_has_lost_its_state(boot, closed):
    [a] = boot("a")
    start_standalone_server(a, closed)
    if closed == "yes":
        wait_until(lambda: "sudo rollcall token create" in a.log("rollcall-agent"))
    for _ in "before", "after":
        a.run("rollcall token create admin admin --yes")
        wait_until(lambda: author_of(a, "own") == ["local:local-agent"])
        a.run("systemctl stop rollcalld; rm -r /var/lib/rollcall/*; systemctl start rollcalld")
        if closed == "no":
            wait_until(lambda: author_of(a, "own"))


def test_local_tokens_never_travel_over_tcp(boot):
    [a] = boot("a")
    start_standalone_server(a)
    a.run("rollcall token create admin admin --yes; ln -s $ETC/local-agent.token /run/link")
    for file in "$ETC/local-admin.token", "/run/link":
        assert "only for the Unix socket" in a.refusal(f"rollcall -s 127.0.0.1 --token-file {file} ls")
        a.run(f"rollcall -s unix:/run/rollcall/rollcall.sock --token-file {file} status server")


@pytest.mark.ipv6
def test_root_trusts_no_other_user_on_the_port_of_its_server(boot):
    [a] = boot("a")
    a.run("""install $(command -v rollcalld) /run/impostor
        setpriv --reuid 65534 --regid 65534 --clear-groups /run/impostor --dev --background \\
            -o registry.listen=127.0.0.1:5380,[::1]:5381 &>/run/log""")
    for settings in "", "server = [::1]:5381", "server = 127.0.0.1":
        a.path(f"{a.etc}/client.conf").write_text(f"[client]\n{settings}\n")
        assert "user 65534 has" in a.refusal("rollcall export --format nftables")
        a.run("SUDO_UID=65534 rollcall status server")
    a.run("rollcall -s 127.0.0.1 status server")
    a.run("rmdir /run/systemd/system; rollcall status server")  # as in a container


def test_a_standalone_server_gains_a_second_host_with_two_commands(boot):
    a, app = boot("a", "app")
    a.run("""ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0
        ip address add 2001:db8::1/64 dev eth0 nodad""")
    start_standalone_server(a, is_on_network=False)
    wait_until(lambda: author_of(a, "own"))
    a.run(f"rollcall set own {a.address}:80 --weight 7; rollcall register local 127.0.0.1 80 --ttl 0")
    answers = watch_name(a, "own")
    assert "loopback addresses of: local\n" in a.run("rollcall cluster init").stderr
    [own] = json.loads(a.run("rollcall ls --json own").stdout)
    assert (own["address"], own["override_weight"]) == (a.address, 7)
    app.join(a, "invite --host app --write web")
    app.add_service("web")
    wait_until(lambda: app.resolve(a, "web") == [app.address])
    assert "0" not in answers()

    a.run("install $(command -v rollcall) /run/rollcall-copy")
    for command in "ls", "status", "doctor", "export", "register db 10.0.0.9 80", "token create t read=db":
        assert "use sudo" in a.refusal(f"setpriv --reuid 65534 /run/rollcall-copy {command} >&2")

    app.add_service("api")
    assert "token grant" in app.attempt("rollcall agent --dry-run").stderr
    a.run(wait_until(lambda: re.search("`sudo (.*)`", app.log("rollcall-agent")))[1])
    wait_until(lambda: app.resolve(a, "api") == app.resolve(a, "web") == [app.address])

    a.run("rollcall cluster leave --yes; systemctl is-enabled rollcall-agent; systemctl is-active rollcall-agent")
    app.run("rollcall cluster leave; ! systemctl is-active rollcall-agent")


@pytest.fixture
def docker_host(boot):
    """Yields a standalone server's host, and the engine of its agent. The engine has two containers that can stay."""
    [a] = boot("a")
    a.run("ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0")
    with FakeEngine(a.path("/run/docker.sock")) as engine:
        for name, more, options in [("published", {}, {"published": ("0.0.0.0", 8080), "address": "172.17.0.4"}),
                                    ("labelled", {"rollcall.address": "container"}, {"address": "172.17.0.3"})]:
            engine.run(name, {"rollcall.service": name, **more}, health="healthy", **options)
        start_standalone_server(a)
        a.run("rollcall register lan 10.77.0.99 80 --ttl 0")
        wait_until(lambda: author_of(a, "published") and author_of(a, "labelled"))
        yield a, engine


def drains_of(server, service):
    return [instance["draining"] for instance in json.loads(server.run(f"rollcall ls --json {service}").stdout)]


def test_init_asks_before_it_takes_bridge_addresses_out_of_dns(docker_host):
    a, engine = docker_host
    engine.run("hidden", {"rollcall.service": "hidden"}, health="healthy", address="172.17.0.2")
    a.run("rollcall register manual 172.17.0.9 80 --ttl 0")
    wait_until(lambda: author_of(a, "hidden"))
    init = f"rollcall cluster init a={a.address}"
    refusal = a.refusal(init)
    assert re.findall("belong to: (.*)", refusal) == ["hidden", "manual"] and "add --yes" in refusal
    assert not a.path(a.state).exists() and author_of(a, "hidden") and a.resolve(a, "manual") == ["172.17.0.9"]

    a.run(f"{init} --yes")
    wait_until(lambda: not author_of(a, "hidden"))
    assert a.resolve(a, "manual") == [] and a.resolve(a, "lan") == ["10.77.0.99"]
    assert [drains_of(a, service) for service in ("manual", "published", "labelled")] == [[True], [False], [False]]


def test_init_asks_nothing_about_containers_that_stay(docker_host):
    a, _ = docker_host
    assert "bridge" not in a.run(f"rollcall cluster init a={a.address}").stderr
    assert [drains_of(a, service) for service in ("lan", "published", "labelled")] == [[False]] * 3


@pytest.mark.parametrize("has_quorum", [True, pytest.param(False, marks=pytest.mark.soak)])
@pytest.mark.costly
def test_leave_undoes_no_revocation(boot, has_quorum):
    [a] = boot("a")
    start_standalone_server(a)
    a.run(f"""for name in stolen replaced kept; do rollcall token create $name admin --output /run/$name --yes; done
        rollcall --token-file /run/stolen token create admin-a.7 admin
        cp {a.etc}/local-admin.token /run/local
        rollcall token create granted write=web --output /run/granted
        rollcall cluster init --yes
        rollcall token grant granted write=api
        (umask 022; rollcall cluster invite --host app --write web >/run/invitation)
        [ $(stat -c %a /run/invitation) = 600 ] || exit
        rollcall --token-file /run/stolen token create host-a.2 admin
        rollcall token create replaced admin --replace --yes""")
    grants = json.loads(a.run("rollcall token revoke stolen --json").stdout)["grants"]
    assert {grant["name"] for grant in grants} - {"kept"} == {"admin-a.7", "host-a.2"}
    if not has_quorum:
        a.run("systemctl stop etcd")
    assert "Revoked the token stolen" in a.run("rollcall cluster leave --yes --force").stderr
    for name in "stolen", "replaced", "local":
        assert "invalid password" in a.refusal(f"rollcall --token-file /run/{name} token list")
    assert (a.attempt("rollcall --token-file /run/kept token list").returncode == 0) == has_quorum
    assert (a.attempt("rollcall --token-file /run/granted register web 10.0.0.9 80").returncode == 0) == has_quorum
    assert "NOAUTH" in a.refusal("ROLLCALL_CONFIG=/dev/null rollcall ls")
    a.run("rollcall token create next admin")
    assert "local-" not in a.run("rollcall token revoke next").stderr
    wait_until(lambda: author_of(a, "own") == ["local:local-agent"])


@pytest.mark.soak
def test_init_casts_no_suspicion_on_what_root_has_written(boot):
    [a] = boot("a")
    start_standalone_server(a)
    a.run("""printf '[dns]\\nttl = 2s\\n' | rollcall config apply -
        rollcall token create ops admin --yes; rollcall token create app write=web
        rollcall cluster init --yes""")
    assert json.loads(a.run("rollcall token revoke ops --json").stdout)["grants"] == []


@pytest.mark.soak
def test_leave_does_not_open_a_server_that_had_a_token_file(boot):
    [a] = boot("a")
    a.run(f"""rollcall token create ops admin --file {a.etc}/tokens >/run/ops; chmod 600 /run/ops
        chown rollcall {a.etc}/tokens
        printf '[access]\\ntokens = {a.etc}/tokens\\n[dns]\\ndomain = lab\\n' >{a.etc}/rollcalld.conf
        systemctl start rollcalld
        rollcall --token-file /run/ops cluster init --yes
        : >{a.etc}/rollcalld.conf; systemctl reload rollcalld""")
    assert json.loads(a.run("rollcall token revoke ops --json").stdout)["grants"] == []
    a.run("rollcall cluster leave --yes; rollcall token list")
    assert "NOAUTH" in a.refusal("ROLLCALL_CONFIG=/dev/null rollcall ls")


def test_init_does_not_take_a_longer_token_name_for_the_hosts_own(boot):
    [a] = boot("a")
    start_standalone_server(a, is_on_network=False)
    a.run("""rollcall token create host-app write=own --output /run/token --yes
        ROLLCALL_TOKEN_FILE=/run/token systemctl restart rollcall-agent""")
    wait_until(lambda: author_of(a, "own") == ["local:host-app"])
    a.run("rollcall cluster init")
    assert [instance["address"] for instance in json.loads(a.run("rollcall ls --json own").stdout)] == [a.address]


@pytest.mark.costly
def test_init_hands_over_many_instances_before_their_leases_end(boot):
    [a] = boot("a")
    start_standalone_server(a, is_on_network=False)
    services = [{"name": f"s{n}", "port": 80} for n in range(150)]
    a.path("/run/own/many.json").write_text(json.dumps({"services": services}))
    wait_until(lambda: author_of(a, "s149"))
    a.run(f"rollcall drain s99 {a.address}:80; rollcall cluster init")
    instances = json.loads(a.run("rollcall export").stdout)["services"]
    assert len(instances) == 151 and {instance["address"] for instance in instances} == {a.address}
    assert [instance["name"] for instance in instances if instance.get("draining")] == ["s99"]
    assert "event=expired" not in a.log("rollcalld")


@pytest.mark.costly
def test_init_names_the_hosts_that_lose_access(boot):
    a, app, job = boot("a", "app", "job")
    start_standalone_server(a, closed="yes")
    a.run("cat >>$CONFIG; systemctl restart rollcalld",
          "[registry]\nlisten = 0.0.0.0:5380, unix:/run/rollcall/rollcall.sock\n")
    for host, rights in (app, "write=web,db"), (job, "read=web"):
        host.run("umask 077; cat >/run/token", a.run(f"rollcall token create {host.name} {rights}").stdout)
        host.path(f"{host.etc}/client.conf").write_text(f"[client]\nserver = {a.address}\ntoken_file = /run/token\n")
    app.add_service("web")
    app.run("systemctl start rollcall-agent; rollcall register db 10.0.0.9 80 --ttl 1h")
    a.run("rollcall register cron 10.0.0.9 80 --ttl 1h")
    job.run("rollcall ls")
    wait_until(lambda: a.resolve(a, "own") and a.resolve(a, "web"))
    assert re.findall(r"^  (\S.*)", a.refusal("rollcall cluster init"), re.MULTILINE) == [
        f"{app.address} (token app): db web", f"{job.address} (token job): no leased instances",
        "this host: cron"]
    assert not a.path(a.state).exists()

    a.run("printf '[registry]\\ntls_cert = /a\\ntls_key = /b\\n' >>$CONFIG")
    assert "[registry] tls_cert, [registry] tls_key" in a.refusal("rollcall cluster init --yes")
    a.run("sed -i /^tls_/d $CONFIG; rollcall cluster init --yes")
    wait_until(lambda: [author.split(":")[1] for author in author_of(a, "own")] == ["host-a"])
    assert valid_tokens(a) == ["admin-a", "app", "host-a", "job"]
    app.join(a, "invite --host app --write web")
    wait_until(lambda: [author.split(":")[1] for author in author_of(a, "web")] == ["host-app"])


def test_init_names_all_missing_packages(boot):
    [a] = boot("a")
    a.run("""mkdir /run/bin; for program in /usr/bin/*; do ln -s $program /run/bin; done; rm -f /run/bin/{jq,etcd*}
        ln -sf $(command -v systemctl) /run/bin""")
    error = a.refusal("PATH=/run/bin $(command -v rollcall) cluster init")
    assert error.endswith("run: sudo apt-get install jq etcd-server etcd-client\n")


def finding(host, check):
    return next((f for f in json.loads(host.attempt("rollcall doctor --json").stdout) if f["check"] == check), None)


def accepts_name(client, server, name):
    """Returns whether both TLS ports of the server work under that name."""
    ca, token = f"{client.state}/ca.pem", f"{client.state}/host.token"
    client.path("/etc/hosts").write_text(f"{server.address} {name}\n")
    statuses = {client.attempt(command).returncode == 0 for command in (
        f"rollcall -s {name} status server",
        f'curl -f --cacert {ca} -H "X-Consul-Token: $(cat {token})" https://{name}:8501/v1/catalog/services')}
    assert len(statuses) == 1
    return statuses.pop()


def test_certificates_have_the_name_ns_of_each_domain(boot):
    a, b, app = boot("a", "b", "app")
    a.path(f"{a.etc}/rollcalld.conf").write_text("[dns]\ndomain = Site.Example, 0/25.2.0.192.in-addr.arpa\n")
    create_servers(a, b)
    app.join(a, "invite --host app --write web")
    assert accepts_name(app, a, "ns.site.example") and accepts_name(app, b, "ns.site.example")
    assert not accepts_name(app, a, "ns.service.local")
    assert finding(a, "certificate") is None
    assert "Nothing" in a.run("rollcall cluster init").stderr
    old_invitation = a.run(f"rollcall cluster invite --server b={b.address}").stdout

    a.run("""sed -i /^domain/d $CONFIG; systemctl reload rollcalld
        rollcall config show | sed '/^domain/ s/$/, new.example/' >/run/shared.conf
        rollcall config apply /run/shared.conf""")
    renew_b = "sudo rollcall cluster renew b | ssh b sudo rollcall cluster join"
    found = wait_until(lambda: finding(a, "certificate"))
    assert "ns.new.example" in found["message"]
    assert sorted(found["advice"].splitlines()) == ["sudo rollcall cluster renew", renew_b]
    a.run("rollcall cluster renew")
    assert finding(app, "certificate")["advice"].splitlines() == [renew_b]

    # A repeated join takes a certificate with more names, but does not give one up for an older invitation.
    b.join(a, f"invite --server b={b.address}")
    b.attempt("rollcall cluster join", old_invitation)
    assert finding(app, "certificate") is None
    b.join(a, "renew b")
    for server in a, b:
        assert accepts_name(app, server, "ns.new.example") and accepts_name(app, server, "ns.site.example")


@pytest.mark.costly
def test_certificates_last_as_long_as_the_ca(boot):
    a, b = boot("a", "b")
    a.run("rollcall cluster init --days 1095")
    b.join(a, f"invite --server b={b.address} --days 20")
    alerts = wait_until(lambda: [alert for alert in json.loads(b.run("rollcall alerts --json").stdout)
                                 if alert["id"] == "registry certificate of node b"])
    assert "`sudo rollcall cluster renew b | ssh b sudo rollcall cluster join`" in alerts[0]["reason"]

    findings = json.loads(a.attempt("rollcall doctor --json").stdout)
    commands, = (f["advice"].splitlines() for f in findings if f["check"] == "certificate" and "advice" in f)
    assert sorted(commands) == ["sudo rollcall cluster renew",
                                "sudo rollcall cluster renew b | ssh b sudo rollcall cluster join"]
    a.run("rollcall cluster renew")
    b.join(a, "renew b")
    wait_until(lambda: finding(a, "certificate") is None)
    for host in a, b:
        ends = host.run(f"for file in ca node member; do openssl x509 -in {a.state}/$file.pem -noout -enddate; done")
        assert len(set(ends.stdout.splitlines())) == 1


def test_an_expiring_ca_is_not_answered_with_a_renewal(boot):
    [a] = boot("a")
    a.run(f"""mkdir {a.state}; cd {a.state}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 20 -subj /CN=old -keyout - >/run/ca
        install -m 600 /run/ca ca-key.pem; rollcall cluster init""")
    alerts = wait_until(lambda: json.loads(a.run("rollcall alerts --json").stdout))
    assert all("cluster ca add" in alert["reason"] for alert in alerts)


@pytest.mark.costly
def test_a_member_that_has_gone_back_in_time_is_replaced_as_doctor_says(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    a.run("rollcall cluster refresh")
    b.run("systemctl stop etcd; cp -a /var/lib/etcd/rollcall /run/snapshot; systemctl start etcd")
    wait_until(lambda: b.attempt("rollcall cluster etcdctl put later yes").returncode == 0)
    b.run("systemctl stop etcd; rm -r /var/lib/etcd/rollcall; mv /run/snapshot /var/lib/etcd/rollcall")
    b.run("systemctl start etcd")

    def advice():
        return re.search(r"`sudo rollcall cluster (replace b=\S+) \| ssh b ", finding(a, "etcd")["message"])
    b.join(a, wait_until(advice)[1])
    a.wait_for_servers("a", "b", "c")
    assert "yes" in b.run("rollcall cluster etcdctl get later").stdout
    assert "On a server that has the CA key" in a.refusal(f"rollcall cluster replace a={a.address}")

    for host in b, c:
        host.run("systemctl stop etcd")
    wait_until(lambda: finding(a, "etcd")["state"] == "error")
    assert "cluster replace" not in a.attempt("rollcall doctor").stdout


def expire_certificates(first, *others):
    """Also restarts the servers, because open connections outlast their certificates."""
    ca = first.path(f"{first.state}/ca-key.pem").read_text()
    script = shlex.quote(Path(source_path("tests/install/expire_certificates")).read_text())
    for host in first, *others:
        host.run(f"sh -c {script} {host.state}; systemctl stop rollcalld; systemctl stop etcd", ca)
    for host in first, *others:
        host.run("[ ! -e /var/lib/etcd/rollcall ] || systemctl start etcd; systemctl --no-block start rollcalld")
    for host in first, *others:
        wait_until(lambda: host.attempt("systemctl is-active rollcalld").returncode == 0)
        assert "waiting_for_etcd" in host.log("rollcalld")


@pytest.mark.costly
def test_expired_certificates_are_renewed_without_a_quorum(boot):
    a, b, c, node, gone, app = boot("a", "b", "c", "node", "gone", "app")
    create_servers(a, b, c)
    for host in node, gone:
        host.join(a, f"invite --node {host.name}={host.address} --write db")
    app.join(a, "invite --host app --write web")
    a.run("rollcall cluster remove gone")
    expire_certificates(a, b, c, node)
    app.add_service("web")
    for command in "list", "renew b":
        error = a.refusal(f"rollcall cluster {command}")
        assert "certificate expired" in error and "firewall" not in error
    for host in a, app:
        output = host.refusal("rollcall doctor >&2")
        assert "cluster renew" in output and "systemctl start" not in output

    assert "no etcd quorum yet" in a.run("rollcall cluster renew").stderr
    assert "knows no server or node named gone" in a.refusal("rollcall cluster renew gone --yes")
    assert "add --yes" in a.refusal("rollcall cluster renew b")
    b.join(a, "renew b --yes")
    for host in c, node:
        host.join(a, f"renew {host.name}")
    a.wait_for_servers("a", "b", "c")
    wait_until(lambda: app.resolve(c, "web") == node.resolve(node, "web") == [app.address])


def test_only_a_refused_token_is_blamed(boot):
    [a] = boot("a")
    create_servers(a)
    # etcd has a quorum, but no node serves the registry.
    error = a.refusal("systemctl stop rollcalld; rollcall cluster list")
    assert "cannot list" in error and "token" not in error and "invite" not in error
    a.run("systemctl start rollcalld")
    wait_until(lambda: a.attempt("rollcall cluster list").returncode == 0)
    a.run(f"openssl rand -hex 16 >{a.state}/admin.token")
    assert "invite the server again" in a.refusal("rollcall cluster list")


@pytest.mark.costly
def test_the_list_says_for_how_long_a_server_has_been_silent(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    wait_until(lambda: [host["resolver"] for host in a.hosts()] == ["off"] * 3)
    b.run("systemctl stop rollcalld")  # Its agent moves to another server.
    c.power_off()
    wait_until(lambda: re.search(r"^c +server .* silent for \d+s +- +-$",
                                 a.attempt("rollcall cluster list").stdout, re.MULTILINE), 60)
    wait_until(lambda: [host["name"] for host in a.hosts() if host["silent"]] == ["c"], 60)

    wait_until(lambda: "silent since" in a.attempt("rollcall hosts").stdout, 120)
    b.run("systemctl start rollcalld")
    a.run("systemctl restart rollcalld")  # Neither has seen the session end.
    wait_until(lambda: re.search(r"^c +server .* silent for ", a.attempt("rollcall cluster list").stdout, re.MULTILINE))
    wait_until(lambda: [host["name"] for host in a.hosts() if host["silent"]] == ["c"], 60)


def test_a_renewal_does_not_take_an_election_for_a_lost_quorum(boot):
    [a] = boot("a")
    create_servers(a)
    # The first request meets an election, and the renewal then costs the quorum for 12 s.
    a.run(f"mkdir /run/bin; cat >/run/bin/etcdctl; chmod +x /run/bin/etcdctl; touch -d '1 hour ago' {a.state}/node.pem",
          f"""#!/bin/sh
          ! mkdir /run/election && [ -z "$(find {a.state}/node.pem -newermt '12 seconds ago')" ] &&
              exec {tools.find("etcdctl")} "$@" """)
    assert "no etcd quorum yet" not in a.run("PATH=/run/bin:$PATH rollcall cluster renew").stderr


@pytest.mark.costly
def test_remove_revokes_before_it_deregisters(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write '*'")
    services = [{"name": f"s{n}", "port": 80} for n in range(300)]
    app.path("/etc/rollcall/services.d/many.json").write_text(json.dumps({"services": services}))
    wait_until(lambda: len(json.loads(a.run("rollcall export --min-instances 0").stdout)["services"]) == 300)

    def count_connections():
        return json.loads(a.run("rollcall status clients --json").stdout)["clients"]["accepted_total"]
    before = count_connections()
    assert a.refusal("rollcall cluster invite --host app --write web").count("\n  s") == 300
    assert count_connections() - before < 100
    a.run("rollcall cluster remove app")
    assert re.search("event=(token_revoked|deregistered)", a.log("rollcalld"))[1] == "token_revoked"
    assert a.run("rollcall ls --json; rollcall alerts --json").stdout.split() == ["[]", "[]"]


@pytest.mark.costly
def test_leaked_invitation_is_revoked(boot):
    a, app, thief = boot("a", "app", "thief")
    create_servers(a)
    invite = "invite --host web --write web"
    for host in app, thief:
        host.join(a, invite)
    app.add_service("web")
    thief.run("rollcall register web 10.0.0.66 80 --ttl 0")
    wait_until(lambda: len(a.resolve(a, "web")) == 2)

    a.run("rollcall cluster remove web --purge --yes")
    app.join(a, invite)
    wait_until(lambda: a.resolve(a, "web") == [app.address])
    assert "NOAUTH invalid" in thief.refusal("rollcall register web 10.0.0.66 80 --ttl 0")


@pytest.mark.costly
def test_restore_and_leave_keep_the_only_copies(boot):
    a, b = boot("a", "b")
    create_servers(a)
    a.run("rollcall cluster etcdctl snapshot save /run/etcd.db; rollcall cluster etcdctl put precious data-of-the-day")
    for _ in 1, 2:
        kept = re.search(r"kept in (\S+)\. ", a.run("rollcall cluster restore --yes /run/etcd.db").stderr)[1]
        assert a.path(kept).is_dir()
    a.run("grep -r data-of-the-day /var/lib/etcd")

    b.join(a, f"invite --server b={b.address}")
    a.run("rollcall cluster ca add")
    key = a.path(f"{a.state}/ca-key.next.pem").read_text()
    assert "only it has the new key" in a.refusal("rollcall cluster leave")
    assert "former-ca-key.next.pem" in a.run("rollcall cluster leave --yes --force").stderr
    assert a.path(f"{a.etc}/former-ca-key.next.pem").read_text() == key
    assert not list(a.path("/var/lib/etcd").iterdir())


def test_hosts_join_and_leave(boot):
    a, b, web1, web2 = boot("a", "b", "web1", "web2")
    create_servers(a, b)
    invitation = a.run("rollcall cluster invite --host web --write web,db").stdout
    for host in web1, web2:
        host.add_service("web")
        assert "Nothing has changed" not in host.run("rollcall cluster join", invitation).stderr
    assert "Nothing has changed" in web1.run("rollcall cluster join", invitation).stderr
    wait_until(lambda: web1.resolve(b, "web") == [web1.address, web2.address])
    assert web1.run(f"dig +short @{b.address} web2.node.service.local").stdout.split() == [web2.address]
    listed = [host for host in b.hosts() if host["name"] == "web"]
    assert [host["address"] for host in listed] == [web1.address, web2.address]
    assert all(host["idle_s"] < 60 for host in listed)
    version = a.run("rollcall --version").stdout.split()[1]
    wait_until(lambda: {(host["version"], host["resolver"]) for host in b.hosts()} == {(version, "off")})
    assert re.search(rf"^web +host +{web2.address} +- +\d+s ago +{version} +off$",
                     a.run("rollcall cluster list").stdout, re.MULTILINE)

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
        assert ("Stored invitations" in host.run("rollcall cluster leave").stderr) == (host is b)
        assert not host.path(host.state).exists()
    a.wait_for_servers("a")
    assert valid_tokens(a) == ["admin-a", "host-a"]
    assert a.run("rollcall alerts --json").stdout.strip() == "[]"


@pytest.mark.costly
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
    assert "Stored invitations" in output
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


@pytest.mark.costly
def test_a_server_changes_its_address(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    address = f"{hosts.NETWORK}99"
    assert "address of b" in a.refusal(f"rollcall cluster replace c={b.address}")
    assert "c is working at" in a.refusal(f"rollcall cluster replace c={address}")
    a.wait_for_servers("a", "b", "c")
    c.run(f"ip address flush dev eth0; ip address add {address}/24 dev eth0")
    replacement = a.run(f"rollcall cluster replace c={address}")
    assert "Stored invitations" in replacement.stderr
    c.run("rollcall cluster join", replacement.stdout)
    a.wait_for_servers("a", "b", "c")
    assert address in [host["address"] for host in b.hosts()]


@pytest.mark.costly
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


@pytest.mark.costly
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


def count_processes(host, command):
    """Each host numbers its own processes and threads."""
    before, after = host.run(f"readlink /proc/self; {command}; (readlink /proc/self); :").stdout.split()
    return int(after) - int(before) - 1


@pytest.mark.parametrize("role", ["--host web", pytest.param("--node web={}", marks=pytest.mark.soak)])
@pytest.mark.costly
def test_an_idle_refresh_is_cheap_and_misses_no_change(boot, role):
    a, b, web = boot("a", "b", "web")
    create_servers(a)
    web.join(a, f"invite {role.format(web.address)} --write web")
    refresh = "rollcall-cluster refresh"
    config = web.path(f"{web.etc}/client.conf.d/cluster.conf")
    web.run(refresh)
    assert count_processes(web, refresh) <= 12
    for _ in range(2):
        config.unlink()
        web.run(refresh)
        assert a.address in config.read_text()
    b.join(a, f"invite --server b={b.address}")
    a.run(refresh)
    wait_until(lambda: web.run(refresh) and b.address in config.read_text())


def listed_servers(host):
    config = host.path(f"{host.etc}/client.conf.d/cluster.conf").read_text()
    return set(re.findall(r"([0-9.]+):5380", config)) - {host.address}


def wait_for_list(host, *servers):
    """The limit tells this from the refresh that comes every minute."""
    wait_until(lambda: listed_servers(host) == {server.address for server in servers}, deadline=40)


@pytest.mark.costly
def test_running_hosts_follow_the_servers_at_once(boot):
    a, b, c, app, dead = boot("a", "b", "c", "app", "dead")
    create_servers(a)
    for host in app, dead:
        host.join(a, f"invite --host {host.name} --write web")
    dead.power_off()
    a.run_timers()
    app.run_timers()
    for server in b, c:
        server.join(a, f"invite --server {server.name}={server.address}")
        server.run_timers()
        wait_for_list(app, *{a, b, server})
    a.power_off()
    app.add_service("web")
    wait_until(lambda: app.resolve(b, "web") == [app.address])
    b.run("rollcall cluster remove a")
    wait_for_list(app, b, c)


@pytest.mark.costly
def test_a_node_follows_the_servers_at_once(boot):
    a, b, node = boot("a", "b", "node")
    create_servers(a)
    node.join(a, f"invite --node node={node.address} --write web")
    a.run_timers()
    node.run_timers()
    b.join(a, f"invite --server b={b.address}")
    wait_for_list(node, a, b)


@pytest.mark.costly
def test_a_right_list_of_servers_is_left_alone(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    app.path("/run/units/timers").touch()
    a.run("systemctl restart rollcalld")
    app.add_service("web")
    wait_until(lambda: app.resolve(a, "web") == [app.address])
    assert not app.path("/run/units/rollcall-cluster-refresh.service.starts").exists()

    a.path("/run/units/timers").touch()
    tick = "systemctl start rollcall-cluster-refresh.service"
    a.run(tick)
    assert count_processes(a, tick) < count_processes(a, "rollcall-cluster refresh") / 4
    config = a.path(f"{a.etc}/client.conf.d/cluster.conf")
    config.unlink()
    a.run(f"echo -60 >/run/rollcall-cluster/last-refresh; {tick}")  # A minute has passed.
    assert config.exists()


@pytest.mark.costly
def test_doctor_says_how_to_complete_the_list_of_servers(boot):
    a, b, app = boot("a", "b", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    assert "cluster refresh" not in app.attempt("rollcall doctor").stdout
    b.join(a, f"invite --server b={b.address}")
    a.run("rollcall cluster refresh")
    report = app.attempt("rollcall doctor").stdout
    assert re.search(f"warn.* lacks .*{b.address}", report) and "sudo rollcall cluster refresh\n" in report
    a.run("systemctl stop rollcalld")
    assert "sudo rollcall cluster refresh ADDRESS" in app.attempt("rollcall doctor").stdout
    app.run(f"rollcall cluster refresh {b.address}")
    assert "cluster refresh" not in app.attempt("rollcall doctor").stdout


def copy_token(server, name, copies):
    """Stores tokens like `name` directly in etcd, because creating them one by one would take minutes."""
    etcdctl = "rollcall cluster etcdctl"
    keys = server.run(f"{etcdctl} get --prefix --keys-only /rollcall/").stdout.split()
    [key] = [key for key in keys if key.endswith(f"/{name}")]
    value = server.run(f"{etcdctl} get --print-value-only {key}").stdout[:-1]
    puts = [f"put {key.replace(name, copy)} " + json.dumps(re.sub("[0-9a-f]{64}", f"{k:064x}"[::-1], value))
            for k, copy in enumerate(copies)]
    server.run("systemctl stop rollcalld")
    for start in range(0, len(puts), 128):
        server.run(f"{etcdctl} txn", "\n" + "\n".join(puts[start:start + 128]) + "\n\n\n")
    server.run("systemctl start rollcalld")


@pytest.mark.soak
def test_five_thousand_hosts_can_have_two_tokens_each(boot):
    """They do while the CA is replaced."""
    a, web = boot("a", "web")
    create_servers(a)
    a.run("rollcall token create sample write=" + ",".join(f"service-{k:050}" for k in range(12)))
    copy_token(a, "sample", [f"host-h{k}{number}" for k in range(5000) for number in ("", ".2")])
    wait_until(lambda: a.attempt("rollcall ls").returncode == 0)
    web.join(a, "invite --host web --write web")
    a.run("rollcall cluster remove h7")
    assert {host["name"] for host in a.hosts()} == {"a", "web", *(f"h{k}" for k in range(5000) if k != 7)}
    assert a.run("rollcall backup -").stdout.count('"host-h') == 10000


@pytest.mark.costly
def test_explain_on_an_application_host_names_remedies_that_work(boot):
    a, app = boot("a", "app")
    create_servers(a)
    app.join(a, "invite --host app --write web")
    a.run("rollcall register db 10.0.0.9 5432 --ttl 0")
    assert "run `sudo rollcall explain` on a server, or grant the right read=db" in app.refusal("rollcall explain db")
    assert "1 instance of db" in a.run("rollcall explain db").stdout

    app.join(a, "invite --host app --write web --read db")
    assert "1 instance of db" in app.run("rollcall explain db").stdout


@pytest.mark.soak
def test_a_host_that_dies_with_its_node_is_silent_but_not_one_that_outlives_it(boot):
    a, b, c = boot("a", "b", "c")
    create_servers(a, b, c)
    wait_until(lambda: [host["resolver"] for host in a.hosts()] == ["off"] * 3)
    b.run("systemctl stop rollcalld")
    c.power_off()

    def silent():
        return [line.split()[0] for line in a.run("rollcall hosts").stdout.splitlines() if "silent since" in line]
    assert wait_until(silent, 100) == ["c"]
