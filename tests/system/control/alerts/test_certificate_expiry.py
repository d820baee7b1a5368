"""Certificates raise an alert 30 days before they expire, and a reload picks up their renewal."""

import json
import os
import re
import shutil
import ssl
import subprocess
import time

from certificates import Authority, ClusterCredentials, reload, tls_options
from http_client import http_request
from notifications import messages_in
from waiting import wait_until


def alerts(s):
    """Returns the subjects of the active alerts about certificates."""
    events = (dict(zip(e[::2], e[1::2])) for e in s.redis_unix().execute_command("EVENTS"))
    latest = {e["id"]: e["event"] for e in events}
    return {subject for subject, event in latest.items() if event == "degraded" and "certificate" in subject}


def own_alerts(s):
    return {subject for subject in alerts(s) if subject.endswith((f" of node {s.node}", f" seen by {s.node}"))}


def days_left(s):
    return {v["name"]: v["days_left"] for v in s.redis_unix().info("notify").values() if isinstance(v, dict)}


def test_listeners_and_their_cas(server, tmp_path):
    ca, clients = Authority(tmp_path, "ca"), Authority(tmp_path, "clients", days=20)
    pem, key = ca.issue(tmp_path / "node", days=30)
    s = server(config=f"[http]\ntls_client_ca = {clients.pem}\n", options=tls_options(pem, key, ca.pem))
    wait_until(lambda: alerts(s) == {"registry certificate", "HTTPS certificate", "HTTPS client CA certificate"})
    assert days_left(s) == {"registry certificate": 29, "registry CA certificate": 399, "HTTPS certificate": 29,
                            "HTTPS client CA certificate": 19}
    expiry = re.search(r'rollcall_certificate_expiry_timestamp_seconds\{certificate="registry certificate"\} (\S+)',
                       http_request(s, "GET", "/metrics")[2])
    assert abs(float(expiry[1]) - time.time() - 30 * 86400) < 3600

    ca.issue(tmp_path / "node", days=31)
    old = clients.pem.read_text()
    clients.pem.write_text(old + Authority(tmp_path, "clients").pem.read_text())
    reload(s)
    wait_until(lambda: alerts(s) == set(), what="the renewal resolves the alerts")

    short = Authority(tmp_path, "short", days=5).pem.read_text()
    for path in pem, ca.pem, clients.pem:
        path.write_text(path.read_text() + short)
    reload(s)
    wait_until(lambda: len(alerts(s)) == 4, what="the first expiry in each file counts")
    s.write("rollcalld.conf", "")
    reload(s)
    wait_until(lambda: len(alerts(s)) == 3 == len(days_left(s)), what="a CA that is no longer used is dropped")


def test_last_week_is_critical_and_the_alert_names_the_file(server, tmp_path):
    ca = Authority(tmp_path, "ca")
    pem, key = ca.issue(tmp_path / "node", days=8)
    notifier = "[notify {0}]\ntype = exec\ncommand = /usr/bin/tee -a {1}/{0}\ngroup_wait = 0\nseverity = {0}\n"
    s = server(config=notifier.format("warning", tmp_path) + notifier.format("critical", tmp_path),
               options={"registry.tls_cert": pem, "registry.tls_key": key})

    def sent(name):
        return [message["severity"] for message in messages_in(tmp_path / name)]

    def finding():
        command = [s.client, "-s", f"unix:{s.unix_path}", "doctor", "--json", "--root", s.directory]
        found, = (f for f in json.loads(subprocess.run(command, capture_output=True).stdout)
                  if f["message"].startswith("registry certificate:"))
        assert f"replace {pem}, and reload" in found["message"]
        return found["state"]

    wait_until(lambda: sent("warning") == ["warning"])
    assert finding() == "warning" and sent("critical") == []
    ca.issue(tmp_path / "node", days=6)
    reload(s)
    wait_until(lambda: sent("warning") == ["warning", "critical"] and sent("critical") == ["critical"])
    assert finding() == "error"


def test_follower_watches_etcd_and_renews_without_losing_a_lease(cluster, tmp_path):
    files = ClusterCredentials(tmp_path)
    c = cluster(nodes=0, tls=tmp_path)
    a, b = (add(name, config="", options={**files.node_options(name, "127.0.0.1"), "access.tokens": None})
            for add, name in ((c.add_leader, "a"), (c.add, "b")))
    a.redis_unix().execute_command("REGISTER", "web", "10.0.0.1", 80, "ID", "w")
    c.wait_answer("web", ["10.0.0.1"])

    def issue(days):
        """Keeps the modification time of the client's files, as `cp -p` can."""
        files.ca.issue(tmp_path / "server", days=days, usage="serverAuth,clientAuth")
        files.ca.issue(tmp_path / "b", days=days)
        for new, path in zip(files.ca.issue(tmp_path / "new", days=days), files.client):
            path.write_text(new.read_text().ljust(2000, "\n"))
            os.utime(path, (0, 0))
        reload(b)

    issue(10)
    expected = {f"{name} certificate of node b" for name in ("registry", "HTTPS", "etcd client")}
    expected.add(f"etcd {c.etcd.members[0].endpoint} certificate seen by b")
    wait_until(lambda: own_alerts(b) == expected, what="the node that does not lead raises the alerts")
    assert b.redis_unix().info("cluster")["leader"] == "a"
    assert days_left(b)["etcd CA certificate"] == 399
    wait_until(lambda: expected <= alerts(a), what="the leader knows them too")
    issue(100)
    wait_until(lambda: own_alerts(b) == set() and not expected & alerts(a), what="the renewal resolves the alerts")
    served = ssl.get_server_certificate((b.registry_host, b.registry_port))
    assert served == (tmp_path / "b.pem").read_text()
    assert b.redis_unix().execute_command("RENEW", "web", "w") > 0
    assert not [node for node in (a, b) if re.search("session_lost|etcd_failing|etcd_reconnect_failed", node.log())]

    for new, path in zip(Authority(tmp_path, "wrong").issue(tmp_path / "new"), files.client):
        shutil.copy(new, path)
    reload(b)
    b.wait_log("event=etcd_reconnect_failed")
