"""Cluster mode with a real etcd, real nodes and real clients."""

import itertools
import json
import os
import re
import signal
import subprocess
import time

import pytest
import redis

from dns_client import DnsClient
from listing import listed, pairs, transition
from ports import free_ports
from resp_client import RespClient, encode
from rollcall_server import LEASE_S, Server
from waiting import TIMEOUT_S, stays, wait_until

pytestmark = pytest.mark.seconds(120)


def test_registration_is_served_by_all_nodes(cluster):
    c = cluster(nodes=3)
    c[0].call("REGISTER", "web", "10.0.0.1", 80)
    c[1].call("REGISTER", "web", "10.0.0.2", 80)
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"])
    c[2].call("DEREGISTER", "web", "10-0-0-1-80")
    c.wait_answer("web", ["10.0.0.2"])


def test_peers_name_is_complete_at_all_nodes(cluster):
    c = cluster(nodes=2)
    for n in range(2):
        c[n].call("REGISTER", "db", f"10.0.0.{n + 1}", 80, "CHECK", "ttl 1h")
    for n in range(2):
        wait_until(lambda: sorted(c[n].query_records("peers.db.service.local")) == ["10.0.0.1", "10.0.0.2"],
                   what="replication")
        assert c[n].query_records("db.service.local") == []


def info(node):
    return node.redis().info("cluster")


def test_lease_is_renewed_at_any_node(cluster):
    """Other nodes proxy a renewal to the lease owner, without writing to etcd."""
    c = cluster(nodes=3)

    def renews(node):
        return node.cli("renew", "web", "10-0-0-1-80", check=False).returncode == 0 \
            and node.query_records("web.service.local", "A") == ["10.0.0.1"]

    def counters():
        return [(info(n)["cluster_writes"], info(n)["peer_requests_failed"]) for n in c]

    def renews_without_writes():
        before = counters()
        return all(renews(node) for node in c) and counters() == before

    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    c.wait_answer("web", ["10.0.0.1"])
    wait_until(renews_without_writes)
    begin = renewed = time.monotonic()
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "3s")
    rotation = itertools.cycle(c)
    while renewed < begin + 7:
        time.sleep(0.2)
        sent = time.monotonic()
        node = next(rotation)
        done = node.cli("renew", "web", "10-0-0-1-80", check=False)
        renewed = sent if done.returncode == 0 else renewed
        if node.query_records("web.service.local", "A") != ["10.0.0.1"] or sent - renewed > 3:
            # On a loaded machine, the renewals can be too late for the lease.
            assert time.monotonic() - renewed > 2.5, f"the lease expired early: {done}"
            break
    assert info(c[1])["peer_requests"] > 0
    c.wait_answer("web", [])


def test_instances_outlive_their_node(cluster):
    """The other nodes take over a killed node's instances without interrupting DNS."""
    c = cluster(nodes=3)
    for i in range(30):
        c[0].call("REGISTER", "web", f"10.0.0.{i}", 80, "TTL", "8s")
    c[0].call("REGISTER", "forever", "10.0.0.99", 80, "TTL", 0)
    wait_until(lambda: c[1].call("LIST", "web", "CONSISTENT") and len(c[2].call("LIST", "web")) == 30)
    c[0].kill()

    def keeps_serving():
        for i in range(30):
            assert c[1 + i % 2].call("RENEW", "web", f"10-0-0-{i}-80") == 8
        assert len(c[1].query_records("web.service.local", "SRV", tcp=True)) == 30
        assert c[2].query_records("forever.service.local", "A") == ["10.0.0.99"]
        time.sleep(0.5)
        return True

    wait_until(lambda: keeps_serving() and {f["owner"] or "self" for f in listed(c[1], "web")} == {"self", "n2"})
    stays(keeps_serving, 9, "the instances outlive their initial lease")
    assert [n["state"] for n in nodes(c[1]) if n["name"] == "n0"] in ([], ["disconnected"], ["down"])


def nodes(node):
    return json.loads(node.cli("--json", "status", "cluster").stdout)["cluster"]["nodes"]


def test_stopped_node_hands_over_immediately(cluster):
    c = cluster(nodes=2, options={"etcd.session": "5m"})
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    c.wait_answer("web", ["10.0.0.1"])
    c[0].stop()
    wait_until(lambda: listed(c[1], "web")[0]["owner"] is None, what="the other node has taken over")


def test_restarted_node_finds_its_instances(cluster):
    c = cluster(nodes=2, options={"etcd.session": "5m"})  # prevents a takeover during the restart
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "5m")
    revision = listed(c[0], "web")[0]["revision"]
    c[0].kill()
    c[0].expected_status = 0
    c[0].start()
    assert c[0].query_records("web.service.local", "A") == ["10.0.0.1"]
    assert listed(c[0], "web")[0]["revision"] // 128 == revision // 128


def test_renewals_rebalance_ownership(cluster):
    """One node starts out owning all instances. After rebalancing, renewals cause no more etcd writes."""
    c = cluster(nodes=2)
    ids = [f"i{n}" for n in range(300)]
    for n, id in enumerate(ids):
        c[0].call("REGISTER", "web", "10.0.0.1", 1000 + n, "ID", id, "TTL", "10m")
    c.wait_answer("web", ["10.0.0.1"])

    def owned():
        for id in ids:
            assert c[1].call("RENEW", "web", id) == 600
        return {n["name"]: n["instances"] for n in nodes(c[1])}

    wait_until(lambda: owned() == {"n0": 220, "n1": 80}, 20, "ownership is rebalanced")
    writes = [info(n)["cluster_writes"] for n in c]
    owned()
    assert [info(n)["cluster_writes"] for n in c] == writes


def test_dns_is_served_during_an_etcd_outage(cluster):
    """Writes are rejected and lease expiry is suspended until etcd recovers."""
    c = cluster(nodes=2, options={"etcd.stale_after": "3s"})
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "7s")
    c.wait_answer("web", ["10.0.0.1"])
    c.etcd.members[0].pause()
    for node in c:
        node.wait_log("event=stale")
        assert node.query_records("web.service.local", "A") == ["10.0.0.1"]
        assert [o.code for o in node.query("web.service.local", "A", use_edns=0).options] == [3]
        with pytest.raises(redis.ResponseError, match="^UNAVAILABLE"):
            node.call("RENEW", "web", "10-0-0-1-80")
        with pytest.raises(redis.ResponseError, match="^UNAVAILABLE"):
            node.call("REGISTER", "web", "10.0.0.2", 80)
        with pytest.raises(redis.ResponseError, match="^UNAVAILABLE"):
            node.call("LIST", "web", "CONSISTENT")
    stays(lambda: c[1].query_records("web.service.local", "A") == ["10.0.0.1"], 5, "the name is answered")
    c.etcd.members[0].resume()
    for node in c:
        node.wait_log("event=fresh")
    wait_until(lambda: renews(c[1]), what="leases are renewed again")
    assert c[1].query("web.service.local", "A", use_edns=0).options == ()
    c.wait_answer("web", [])


def renews(node):
    try:
        return node.call("RENEW", "web", "10-0-0-1-80") == 7
    except redis.ResponseError as error:
        assert str(error).startswith("UNAVAILABLE"), error
        return False


def test_startup_waits_for_etcd(cluster):
    """While waiting, the node returns SERVFAIL and UNAVAILABLE and reports the reason."""
    c = cluster(nodes=1)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    c.etcd.stop()
    dns, registry = (f"127.0.0.1:{port}" for port in free_ports(2))
    late = c.add("late", start=False, dns=dns, registry=registry)
    late.launch()
    late.wait_log("event=waiting_for_etcd")
    answer = DnsClient(dns).query("web.service.local", use_edns=0)
    assert answer.rcode() == 2 and [o.code for o in answer.options] == [14]
    with RespClient(("127.0.0.1", int(registry.split(":")[1]))) as client:
        assert client.call("LIST").startswith("UNAVAILABLE this node is starting")
        assert client.call("REGISTER", "web", "10.0.0.2", 80).startswith("UNAVAILABLE")
        info = client.call("INFO", "cluster")
        assert "ready:0" in info and "age_ms" not in info  # nothing has been read from etcd yet
        assert re.search(r"^member0:endpoint=127\.0\.0\.1:\d+,.*failing=connection refused", info, re.M), info
    late.signal(signal.SIGTERM)
    assert late.process.wait(TIMEOUT_S) == 0
    late.process = None
    late.launch()
    c.etcd.start()
    late.wait_ready()
    assert late.query_records("web.service.local", "A") == ["10.0.0.1"]


@pytest.mark.parametrize("has_token", [False, True])
def test_doctor_names_etcd_while_a_node_waits_for_it(cluster, tmp_path, has_token):
    """The node cannot judge a token, because the stored ones are in etcd too."""
    c = cluster(nodes=1)
    c.etcd.stop()
    dns, registry = (f"127.0.0.1:{port}" for port in free_ports(2))
    late = c.add("late", start=False, dns=dns, registry=registry, options={"access.closed": "yes"})
    late.launch()
    late.wait_log("event=waiting_for_etcd")
    (tmp_path / "token").write_text("a-stored-token\n")
    token = ["--token-file", tmp_path / "token"] if has_token else []
    done = subprocess.run([os.environ["ROLLCALL"], "-s", registry, *token, "doctor"], capture_output=True, text=True)
    assert done.returncode == 1 and "systemctl start etcd" in done.stdout and "--token-file" not in done.stdout
    c.etcd.start()
    late.wait_ready()


def test_status_and_ls_cover_all_nodes(cluster):
    """The client fetches lease and check details from the owner."""
    c = cluster(nodes=2)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "CHECK", "ttl 1h")
    c[1].call("REPORT", "web", "10-0-0-1-80", "WARNING", "slow today")
    c.wait_answer("web", ["10.0.0.1"])
    shown = c[1].cli("ls", "web").stdout
    assert re.search(r"^10-0-0-1-80 .* \d+[hms]\w* .* n0$", shown, re.M), shown
    assert re.search(r"^10-0-0-1-80 +warning +ttl 1h +slow today$", shown, re.M), shown
    entry = json.loads(c[1].cli("--json", "ls", "web").stdout)[0]
    assert entry["owner"] == "n0" and entry["remaining_ms"] > 0
    status = wait_until(lambda: members(c[1]), what="the etcd members are listed")
    assert [m["version"].split(".")[0] for m in status["members"]] == ["3"] and status["warnings"] == []
    assert sorted((n["name"], n["state"], n["instances"]) for n in status["nodes"]) == \
        [("n0", "live", 1), ("n1", "live", 0)]
    wait_until(lambda: json.loads(c[1].cli("--json", "status", "cluster").stdout)["cluster"]["leader"],
               what="a leader is elected")
    shown = c[1].cli("status", "cluster").stdout
    assert re.search(r"^n0 +127\.0\.0\.1:\d+ +live(, leader)? +1$", shown, re.M) and shown.count("live, leader") == 1, \
        shown


def test_ls_does_not_wait_for_a_stalled_owner(cluster):
    c = cluster(nodes=2, options={"etcd.session": "30s"})
    c[0].call("REGISTER", "web", "10.0.0.1", 80)
    c.wait_answer("web", ["10.0.0.1"])
    c[0].signal(signal.SIGSTOP)
    shown = c[1].cli("--timeout", "1h", "ls", "web").stdout
    c[0].signal(signal.SIGCONT)
    assert re.search(r"^10-0-0-1-80 +10\.0\.0\.1:80 +passing +1 +\? +n0$", shown, re.M), shown


@pytest.mark.invariant
def test_delete_at_the_compacted_revision_is_not_lost(cluster):
    """Debian 12's etcd omits the deletes of the compacted revision from a watch that resumes there."""
    c = cluster(nodes=1, options={"etcd.session": "5m"})
    node = c[0]
    node.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    node.signal(signal.SIGSTOP)
    try:
        c.etcd.members[0].kill()  # ends the watch
        c.etcd.start()
        c.etcd.ctl("del", "/rollcall/instances/web/a")
        c.etcd.ctl("compact", "--physical", str(c.etcd.revision()))
    finally:
        node.signal(signal.SIGCONT)
    wait_until(lambda: node.cli("register", "db", "10.0.0.2", 80, "--ttl", 0, check=False).returncode == 0)
    assert node.query_records(node.name("web"), "A") == []


def members(node):
    status = json.loads(node.cli("--json", "status", "cluster").stdout)["cluster"]
    return status if status["members"] else None


def test_status_warns_of_a_full_etcd(cluster):
    c = cluster(nodes=1, options={"etcd.quota": "1m", "etcd.compact": 0})
    for i in range(60):
        c.etcd.ctl("put", f"/other/{i}", "x" * 20000)
    wait_until(lambda: len(json.loads(c[0].cli("--json", "status").stdout)["cluster"]["warnings"]) == 2,
               what="two warnings")
    shown = c[0].cli("status").stdout
    assert "warning: etcd compaction is disabled" in shown
    assert re.search(r"^warning: etcd 127\.0\.0\.1:\d+ has used \d+ % of its quota", shown, re.M)
    wait_until(lambda: "etcd storage" in str(c[0].call("EVENTS")), what="an alert is raised")


def test_changes_have_the_same_revisions_everywhere(cluster):
    c = cluster(nodes=2)
    with RespClient((c[0].registry_host, c[0].registry_port)) as a, \
            RespClient((c[1].registry_host, c[1].registry_port)) as b:
        for client in (a, b):
            assert client.call("WATCH") == "OK"
            assert client.read()[0] == "live"
        for i in range(5):
            c[i % 2].call("REGISTER", "web", f"10.0.0.{i}", 80)
        c[0].call("DRAIN", "web", "10-0-0-1-80")
        c[1].call("DEREGISTER", "web", "10-0-0-0-80")
        seen = [[transition(client.read()) for _ in range(7)] for client in (a, b)]
    assert seen[0] == seen[1]
    revisions = [frame[1] for frame in seen[0]]
    assert revisions == sorted(set(revisions))
    with RespClient((c[1].registry_host, c[1].registry_port)) as b:  # a watch can resume on another node
        assert b.call("WATCH", "FROM", revisions[4]) == "OK"
        assert [transition(b.read()) for _ in range(2)] == seen[0][5:]
        assert b.read() == ["live", revisions[-1]]


def test_serial_grows_with_shared_and_local_changes(cluster):
    c = cluster(1)
    c.add("n1", config="")

    def serial():
        return c[1].query("service.local", "SOA").answer[0][0].serial

    def reload():
        c[1].write("rollcalld.conf", "[service web]\nttl = 9\n")
        c[1].signal(signal.SIGHUP)

    for change in (lambda: c[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h"), reload):
        before = serial()
        change()
        wait_until(lambda: 0 < (serial() - before) % 2**32 < 2**31)


def test_nodes_with_different_passwords_cooperate(cluster):
    """The password applies only to clients. Nodes authenticate each other through etcd."""
    c = cluster(nodes=0)
    for name, password in (("a", "sesame"), ("b", "open")):
        c.add(name, files={"password": password + "\n"}, options={"registry.password_file": "{directory}/password"},
              start=False)
        os.chmod(c.nodes[-1].path("password"), 0o600)
        c.nodes[-1].start()
    a, b = c[0].redis(password="sesame"), c[1].redis(password="open")
    a.execute_command("REGISTER", "web", "10.0.0.1", 80)
    c.wait_answer("web", ["10.0.0.1"])
    assert b.execute_command("RENEW", "web", "10-0-0-1-80") == LEASE_S
    assert b.info("cluster")["peer_requests_failed"] == 0
    with pytest.raises(redis.AuthenticationError):
        c[1].redis().execute_command("RENEW", "web", "10-0-0-1-80")


def cluster_with_etcd_user(cluster):
    """Returns a cluster without nodes, whose etcd lets the user rollcall read and write the prefix."""
    c = cluster(nodes=0, args=["--bcrypt-cost=4"])
    c.etcd.ctl("user", "add", "root:secret")
    c.etcd.ctl("user", "add", "rollcall:tell me")
    c.etcd.ctl("role", "add", "rollcall")
    c.etcd.ctl("role", "grant-permission", "rollcall", "--prefix=true", "readwrite", "/rollcall/")
    c.etcd.ctl("user", "grant-role", "rollcall", "rollcall")
    c.etcd.ctl("user", "grant-role", "root", "root")
    c.etcd.ctl("auth", "enable")
    return c


def test_etcd_user_without_root_role_compacts_or_warns(cluster):
    """The outcome depends on etcd's version: 3.4.23 allows the compaction and the status call, and 3.5.30 does not."""
    c = cluster_with_etcd_user(cluster)
    node = c.add("n0", files={"password": "tell me\n"}, start=False,
                 options={"etcd.user": "rollcall", "etcd.password_file": "{directory}/password", "etcd.compact": "1s"})
    os.chmod(node.path("password"), 0o600)
    node.start()
    node.call("REGISTER", "web", "10.0.0.1", 80)
    wait_until(lambda: members(node), what="the etcd members are listed")
    assert "unreachable" not in node.cli("status", "cluster").stdout

    def is_compacted():
        return c.etcd.ctl_at(0, "--user=root:secret", "get", "--rev=1", "x") is None

    assert c.etcd.ctl_at(0, "--user=root:secret", "get", "x") is not None
    wait_until(lambda: is_compacted() or "warning: cannot compact etcd" in node.cli("status", "cluster").stdout,
               what="etcd is compacted, or the status warns")


def test_etcd_authentication(cluster):
    c = cluster_with_etcd_user(cluster)
    options = {"etcd.user": "rollcall", "etcd.password_file": "{directory}/password"}
    wrong = c.add("wrong", files={"password": "guess\n"}, options=options, start=False)
    right = c.add("right", files={"password": "tell me\n"}, options=options, start=False)
    for node in c:
        os.chmod(node.path("password"), 0o600)
    wrong.launch()
    assert "authentication failed" in wrong.wait_log("event=waiting_for_etcd")[0]
    wrong.signal(signal.SIGTERM)
    assert wrong.process.wait(TIMEOUT_S) == 0
    right.start()
    right.call("REGISTER", "web", "10.0.0.1", 80)
    assert right.query_records("web.service.local", "A") == ["10.0.0.1"]


def test_failure_of_one_etcd_member_is_tolerated(cluster):
    c = cluster(nodes=2, members=3)
    c[0].call("REGISTER", "web", "10.0.0.1", 80)
    c.wait_answer("web", ["10.0.0.1"])
    for i, member in enumerate(c.etcd.members):
        member.kill()
        service = f"s{i}"
        wait_until(lambda name=service: registers(c[0], name), what="etcd accepts writes again")
        c.wait_answer(service, ["10.0.0.9"])
        member.start()
        c.etcd.wait_healthy()
    assert c[1].query_records("web.service.local", "A") == ["10.0.0.1"]


def registers(node, service):
    try:
        return node.call("REGISTER", service, "10.0.0.9", 80, "TTL", "10m")
    except redis.ResponseError as error:
        assert str(error).startswith("UNAVAILABLE"), error
        return None


def test_a_node_leaves_service_files_to_the_agent():
    s = Server(options={"store.type": "etcd", "registry.services_dir": "{directory}/services"})
    try:
        os.mkdir(s.path("services"))
        s.write("services/db.json", '{"services": {"db": ["10.0.0.20:5432"]}}')
        done = subprocess.run([*s.command, "-t"], capture_output=True, text=True, check=True)
        assert "a cluster node does not load service files" in done.stderr
        assert "rollcall agent" in done.stderr
        os.unlink(s.path("services/db.json"))
        assert "service files" not in subprocess.run([*s.command, "-t"], capture_output=True, text=True).stderr
    finally:
        s.clean()


def test_consistent_list_preserves_reply_order(cluster):
    """Pipelined requests wait behind a LIST that is waiting for etcd."""
    c = cluster(nodes=2)
    with RespClient((c[1].registry_host, c[1].registry_port)) as client:
        for i in range(20):
            c[0].call("REGISTER", "web", "10.0.0.1", 1000 + i)
            client.send_raw(b"".join(encode(*words) for words in (
                ("PING",), ("LIST", "web", "CONSISTENT"), ("RENEW", "web", f"10-0-0-1-{1000 + i}"),
                ("LIST", "consistent"), ("PING", "x"))))
            assert client.read() == "PONG"
            assert len(client.read()) == i + 1
            assert client.read() == LEASE_S
            assert len(client.read()) == 1
            assert client.read() == "x"


def make_certificates(directory):
    def openssl(*args):
        subprocess.run(["openssl", *args], cwd=directory, check=True, capture_output=True)

    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
    openssl("req", "-x509", *key, "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=test CA", "-days", "2")
    with open(os.path.join(directory, "names"), "w", encoding="utf-8") as f:
        f.write("subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n")
    for name in ("server", "client"):
        openssl("req", *key, "-keyout", f"{name}.key", "-out", f"{name}.csr", "-subj", f"/CN={name}")
        openssl("x509", "-req", "-in", f"{name}.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial",
                "-days", "2", "-out", f"{name}.pem", "-extfile", "names")


def test_etcd_over_tls(cluster, tmp_path):
    make_certificates(tmp_path)
    c = cluster(nodes=0, tls=tmp_path)
    files = {"etcd.tls": "yes", "etcd.ca_file": f"{tmp_path}/ca.pem", "etcd.cert_file": f"{tmp_path}/client.pem",
             "etcd.key_file": f"{tmp_path}/client.key"}
    node = c.add("a", options=files)
    node.call("REGISTER", "web", "10.0.0.1", 80)
    assert node.query_records("web.service.local", "A") == ["10.0.0.1"]
    wrong = Server(options={"store.type": "etcd", **files, "etcd.cert_file": f"{tmp_path}/names"})
    done = subprocess.run([*wrong.command, "-t"], capture_output=True, text=True, check=False)
    wrong.clean()
    assert done.returncode == 1 and f"{tmp_path}/names" in done.stderr, done.stderr


def test_node_reloads_its_configuration(cluster):
    c = cluster(nodes=0)
    node = c.add("a", config="[dns]\nttl = 7\n")
    node.call("REGISTER", "web", "10.0.0.1", 80)
    assert node.query("web.service.local").answer[0].ttl == 7
    node.write("rollcalld.conf", "[dns]\nttl = 9\n[etcd]\ncompact = 30m\n")
    node.signal(signal.SIGHUP)
    node.wait_log("event=reloaded")
    assert "options=etcd.compact" in node.wait_log("event=restart_needed")[0]
    assert node.query("web.service.local").answer[0].ttl == 9


def test_every_node_lists_the_nodes_by_name(cluster):
    c = cluster(nodes=0)
    for name in "bca":
        c.add(name)
    for node in c:
        wait_until(lambda n=node: len(n.call("NODES")) == 3)
        assert [pairs(row)["name"] for row in node.call("NODES")] == ["a", "b", "c"]
