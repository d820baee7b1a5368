"""`rollcall status` without a section answers an operator's first questions on one screen."""

import re

from ports import free_port
from resp_client import RespClient
from waiting import wait_until


def summary(s, *options):
    text = s.cli(*options, "status").stdout
    lines = text.splitlines()
    assert len(lines) < 24 and all(len(line) <= 80 or line.startswith("warning: ") for line in lines), text
    return text


def register(c, service, *statuses, output="disk full"):
    for id, status in enumerate(statuses):
        c.call("REGISTER", service, "10.0.0.1", 80, "ID", f"i{id}", "TTL", "1h", "CHECK", "ttl 1h")
        c.call("REPORT", service, f"i{id}", "PASSING")
        c.call("REPORT", service, f"i{id}", status, output)


def test_summary_of_a_standalone_server(server):
    s = server(config="[service planned]\nttl = 1s\n")
    assert "\nalerts     none\n" in summary(s)
    register(s, "api", "PASSING")
    register(s, "cart", "WARNING")
    register(s, "web", "PASSING", "CRITICAL")
    s.call("REGISTER", "db", "10.0.0.1", 80, "ID", "main")
    s.call("DEREGISTER", "db", "main", "CRASHED")
    text = summary(s)
    assert re.match(r"server +\S+ \(from .*\)\nversion +\d\S+, up \d+s\nmode +standalone, store: ", text)
    assert f"\ndns        {s.ready['dns'][0]}" in text and f"\nregistry   {s.ready['registry'][0]}" in text
    assert ("services   5: 1 healthy, 2 partly healthy, 2 not healthy\n"
            "instances  4: 2 passing, 1 critical, 1 warning\n"
            "alerts     3 active\n"
            "           service_down db: main has crashed\n") in text
    assert "critical web/i1: ttl 1h: disk full\n" in text and "`rollcall status all`" in text
    assert s.cli("status", "all").stdout.startswith("Connection\nservers ")


def test_passing_instances_do_not_make_every_service_healthy(server):
    s = server(options={"forward.upstreams": "127.0.0.1:9"})
    s.call("REGISTER", "unresolved", "db.example.invalid", 5432)
    s.call("REGISTER", "db", "10.0.0.5", 5432, "ID", "a", "CHECK", "ttl 1h tag=primary")
    s.call("REPORT", "db", "a", "PASSING")
    s.call("REPORT", "db", "a", "CRITICAL")
    assert "services   2: 2 not healthy\n" in summary(s)


def test_summary_fits_the_screen_when_much_is_wrong(server, tmp_path):
    (tmp_path / "broken.json").write_text("{")
    s = server(options={"registry.services_dir": tmp_path})
    for number in range(30):  # The lengths of the names vary, so that some cuts fall inside a character.
        register(s, "s" * (number + 1), "CRITICAL", output="\x1b[31m" + "ü" * 30)
    text = summary(s)
    assert "61 active, 4 shown\n" in text and "ü...\n" in text and "\x1b" not in text
    assert "\nwarning: service files with errors: 1\n" in text


def test_warning_keeps_its_end(server):
    port = free_port()
    addresses = ",".join(f"198.51.100.{n}:{port}" for n in range(1, 5))
    assert f"this host lacks listening addresses: {addresses}\n" in summary(server(dns=f"127.0.0.1:0,{addresses}"))


def test_summary_only_counts_what_a_token_may_not_read(server, tmp_path):
    for name, text in (("tokens", "boss boss-secret admin\nreader reader-secret read=payroll\n"),
                       ("reader", "reader-secret")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    s = server(options={"access.tokens": tmp_path / "tokens"}, dev=False)
    with RespClient((s.registry_host, s.registry_port)) as c:
        c.call("AUTH", "boss-secret")
        register(c, "payroll", "PASSING")
        register(c, "hidden", "CRITICAL")
    text = summary(s, "--token-file", tmp_path / "reader")
    assert "2: 1 healthy, 1 not readable\n" in text and "2 active, 0 shown\n" in text and "hidden" not in text


def test_summary_of_a_cluster_names_a_lost_node_first(cluster):
    c = cluster(nodes=2)
    wait_until(lambda: re.search(r"this is node n0, the leader is n.\nnodes +2: n0 live, n1 live\n", summary(c[0])))
    c[1].kill()
    wait_until(lambda: re.search(r"\nnodes +2: n1 \w+, n0 live\n", summary(c[0])), 30)
