"""Import of third-party etcd keys: an instance appears when its key is written and disappears with its etcd lease."""

import json
import socket

import pytest

from etcd_server import Etcd
from listing import listed
from ports import free_port
from resp_client import RespClient
from rollcall_server import ServerError
from steady_load import SteadyLoad
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("import")
IMPORT = "skydns:/skydns, endpoints:/services, plain:/svc, plain:=user_service|video_service"


@pytest.fixture(scope="module")
def etcd():
    with Etcd() as e:
        yield e


@pytest.fixture
def importer(server, etcd):
    def make(config=None, **options):
        return server(config=config, options={"etcd.endpoints": etcd.endpoints, "etcd.import": IMPORT, **options})
    yield make
    etcd.ctl("del", "", "--from-key=true")


def found(s, name):
    return sorted((r.port, str(r.target)) for r in s.query(name, "SRV").answer[0]) \
        if s.query(name, "SRV").answer else []


@pytest.mark.parametrize("store", ["memory", "sqlite"])
def test_each_format_is_imported(importer, etcd, store):
    etcd.ctl("put", "/skydns/local/service/web/x1", json.dumps({"host": "10.0.0.1", "port": 81, "ttl": 60}))
    etcd.ctl("put", "/services/api/10.0.0.2:82", json.dumps({"Op": 0, "Addr": "10.0.0.2:82", "Metadata": None}))
    s = importer(**{"store.type": store, "store.path": "{directory}/registry.db"})
    etcd.ctl("put", "/svc/db/main", "10.0.0.3:83")
    etcd.ctl("put", "user_service", "10.0.0.4:84")
    for name, address, port in (("web", "10.0.0.1", 81), ("api", "10.0.0.2", 82), ("db", "10.0.0.3", 83),
                                ("user_service", "10.0.0.4", 84)):
        wait_until(lambda n=name, a=address: s.query_records(f"{n}.service.local", "A") == [a], what=f"{name} resolves")
        assert found(s, f"{name}.service.local")[0][0] == port
    assert s.call("INFO", "import")["import_instances"] == 4
    assert s.cli("ls", "db").stdout.splitlines()[1].split() == ["main", "10.0.0.3:83", "passing", "1", "permanent",
                                                                "etcd:/svc/db/main"]


def test_startup_waits_for_the_initial_import(importer, etcd):
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = importer()
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]  # the first query after startup


def test_registrations_are_served_without_etcd(server):
    s = server(options={"etcd.endpoints": "127.0.0.1:1", "etcd.import": IMPORT})
    s.call("REGISTER", "web", "10.0.0.1", "80")
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]
    s.wait_log("import_timeout")
    assert "event=imported" not in s.log()


def test_instance_expires_with_its_etcd_lease(importer, etcd):
    import etcd3
    host, port = etcd.endpoints.split(":")
    client = etcd3.client(host=host, port=int(port))
    s = importer()
    lease = client.lease(2)
    client.put("/svc/web/a", "10.0.0.1:80", lease=lease)
    wait_until(lambda: s.query_records("web.service.local", "A") == ["10.0.0.1"], what="the instance resolves")
    lease.refresh()
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]
    wait_until(lambda: s.query_records("web.service.local", "A") == [], what="the etcd lease expires")
    client.close()


def test_imported_instance_cannot_be_deregistered(importer, etcd):
    s = importer()
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    wait_until(lambda: s.query_records("web.service.local", "A") == ["10.0.0.1"], what="the instance resolves")
    done = s.redis_cli("DEREGISTER", "web", "a", check=False)
    assert "is defined by etcd:/svc/web/a: change it there" in done
    assert "etcd:/svc/web/a" in s.redis_cli("LIST", "web")


def test_invalid_value_is_logged_once(importer, etcd):
    s = importer()
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:http")
    etcd.ctl("put", "/svc/web/b", "10.0.0.2:80")
    wait_until(lambda: s.query_records("web.service.local", "A") == ["10.0.0.2"], what="the valid instance resolves")
    lines = [line for line in s.log().splitlines() if "import_skipped" in line]
    assert len(lines) == 1 and "/svc/web/a" in lines[0] and "a number from 0 to 65535" in lines[0]


def test_service_name_with_consecutive_dots_is_skipped(importer, etcd):
    etcd.ctl("put", "/svc/shop..prod/a", "10.0.0.1:80")
    s = importer()
    assert "two dots" in s.wait_log("import_skipped")[0] and s.call("LIST") == []


def test_skydns_key_is_served_or_reported(importer, etcd):
    host = {"host": "10.0.0.1"}
    for key, value in ("web/eu/r1/x", host), ("web/*", host), ("a.web", host), ("txt", {"text": "hi"}):
        etcd.ctl("put", f"/skydns/local/service/{key}", json.dumps(value))
    for key in "service", "service-other/web":
        etcd.ctl("put", f"/skydns/local/{key}", json.dumps(host))
    s = importer()
    s.wait_log("import_skipped", count=4)
    assert s.call("INFO", "import")["import_skipped"] == 4
    for name in "eu.web", "r1.eu.web", "x.r1.eu.web":
        assert s.query_records(f"{name}.service.local", "A") == ["10.0.0.1"]


def test_imported_instance_is_health_checked(importer, etcd):
    s = importer("[service web]\ncheck = tcp://:1 interval=100ms timeout=100ms fall=1\n")
    etcd.ctl("put", "/svc/web/a", "127.0.0.1:80")
    wait_until(lambda: "critical" in s.redis_cli("LIST", "web"), what="the check fails")
    assert s.query_records("web.service.local", "A") == []


def test_restart_restores_health_state(importer, etcd):
    """A recently healthy instance is served until its checks fail."""
    with socket.create_server(("127.0.0.1", 0)) as backend:
        s = importer(f"[service web]\ncheck = tcp://:{backend.getsockname()[1]} interval=10m fall=3\n",
                     **{"store.type": "sqlite", "store.path": "{directory}/registry.db"})
        etcd.ctl("put", "/svc/web/a", "127.0.0.1:80")
        wait_until(lambda: s.query_records("web.service.local", "A") == ["127.0.0.1"], what="the check passes")
    s.restart()
    assert s.query_records("web.service.local", "A") == ["127.0.0.1"]


def test_upgrade_keeps_serving_imported_instances(server, etcd):
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = server(options={"etcd.endpoints": etcd.endpoints, "etcd.import": IMPORT},
               **{what: f"127.0.0.1:{free_port()}" for what in ("dns", "registry", "http")})
    with SteadyLoad(s, "web.service.local") as load:
        s.replace()
        load.more(1000)
    assert (load.lost, load.wrong) == (0, 0)


def test_upgrade_is_aborted_without_etcd(importer, etcd):
    """While the new process waits for etcd, no lease expires and neither process changes the registry."""
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = importer(**{"store.type": "sqlite", "store.path": "{directory}/registry.db",
                    "dns.listen": f"127.0.0.1:{free_port()}", "registry.listen": f"127.0.0.1:{free_port()}",
                    "http.listen": f"127.0.0.1:{free_port()}"})
    with RespClient((s.registry_host, s.registry_port)) as client:
        client.call("REGISTER", "web", "10.0.0.2", "80")
        old = s.process
        s.launch("--replace", "-o", "etcd.endpoints=127.0.0.1:1")
        try:
            s.wait_log("event=restored")
            etcd.ctl("put", "/svc/web/b", "10.0.0.3:80")
            etcd.ctl("del", "/svc/web/a")
            with pytest.raises(ServerError, match="import keys; the upgrade is aborted"):
                s.wait_ready()
        finally:
            s.process = old
        s.wait_log("event=upgrade_failed")
        log = s.log()
        assert "event=expired" not in log and "id=b" not in log[:log.index("event=upgrade_failed")]
        assert client.call("PING") == "PONG", "the old process keeps its connections"
        wait_until(lambda: sorted(s.query_records("all.web.service.local", "A")) == ["10.0.0.2", "10.0.0.3"],
                   what="the missed changes are imported")


# ── in a cluster ──


def test_cluster_imports_puts_and_deletes(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.wait_answer("web", ["10.0.0.1"])
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.2:80")
    c.wait_answer("web", ["10.0.0.2"])
    c.etcd.ctl("del", "/svc/web/a")
    c.wait_answer("web", [])


@pytest.mark.parametrize("key", ["consul-import", "etcd-key", "consul-agent"])
def test_reserved_metadata_is_not_imported(cluster, key):
    """The Consul import took such an instance for its own, and removed it again and again."""
    c = cluster(nodes=1, options={"etcd.import": "endpoints:/svc"})
    c.etcd.ctl("put", "/svc/web/a", json.dumps({"Addr": "10.0.0.1:80", "Metadata": {key: "yes", "zone": "eu"}}))
    c[0].wait_log("is reserved, and is not imported")
    c.wait_answer("web", ["10.0.0.1"])
    assert json.loads(c[0].cli("ls", "web", "--json").stdout)[0]["meta"] == {"etcd-key": "/svc/web/a", "zone": "eu"}
    assert "event=deregistered" not in c[0].log()


def test_imported_instances_are_spread_over_nodes(cluster):
    """One node imports all instances, but the health checks must be distributed."""
    import etcd3
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    host, port = c.etcd.endpoints.split(":")
    client = etcd3.client(host=host, port=int(port))
    for first in (0, 100):
        puts = [client.transactions.put(f"/svc/web/{i}", f"10.0.0.1:{1000 + i}") for i in range(first, first + 100)]
        client.transaction(compare=[], success=puts, failure=[])
    client.close()

    def is_balanced():
        owners = [i.get("owner") for i in listed(c[0], "web")]  # None: this node itself
        return len(owners) == 200 and 30 <= owners.count(None) <= 170
    wait_until(is_balanced, what="both nodes own instances")


def test_new_leader_continues_the_import(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.etcd.ctl("put", "/svc/web/b", "10.0.0.2:80")
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"])
    for node in c.nodes:  # including the leader
        node.stop()
    c.etcd.ctl("del", "/svc/web/a")
    c.etcd.ctl("put", "/svc/web/c", "10.0.0.3:80")
    c[1].start()
    c.wait_answer("web", ["10.0.0.2", "10.0.0.3"])


def test_cluster_reimports_a_deregistered_instance(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.wait_answer("web", ["10.0.0.1"])
    assert c[0].call("DEREGISTER", "web", "a")
    wait_until(lambda: len([line for n in c.nodes for line in n.log().splitlines()
                            if "event=registered" in line and "service=web" in line]) >= 2,
               what="the instance is imported again")
    c.wait_answer("web", ["10.0.0.1"])


def test_cluster_registration_takes_precedence_over_import(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c[0].call("REGISTER", "web", "10.0.0.9", "80", "ID", "a")
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.etcd.ctl("put", "/svc/web/b", "10.0.0.2:80")
    c.wait_answer("web", ["10.0.0.2", "10.0.0.9"])
    c[1].call("DEREGISTER", "web", "a")
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"])
