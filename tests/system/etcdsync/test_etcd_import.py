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
def test_each_form_is_found(importer, etcd, store):
    etcd.ctl("put", "/skydns/local/service/web/x1", json.dumps({"host": "10.0.0.1", "port": 81, "ttl": 60}))
    etcd.ctl("put", "/services/api/10.0.0.2:82", json.dumps({"Op": 0, "Addr": "10.0.0.2:82", "Metadata": None}))
    s = importer(**{"store.type": store, "store.path": "{folder}/registry.db"})
    etcd.ctl("put", "/svc/db/main", "10.0.0.3:83")
    etcd.ctl("put", "user_service", "10.0.0.4:84")
    for name, address, port in (("web", "10.0.0.1", 81), ("api", "10.0.0.2", 82), ("db", "10.0.0.3", 83),
                                ("user_service", "10.0.0.4", 84)):
        wait_until(lambda n=name, a=address: s.ask(f"{n}.service.local", "A") == [a], what=f"{name} to be found")
        assert found(s, f"{name}.service.local")[0][0] == port
    assert s.call("INFO", "import")["import_instances"] == 4
    assert s.cli("ls", "db").stdout.splitlines()[1].split() == ["main", "10.0.0.3:83", "passing", "1",
                                                                "etcd:/svc/db/main"]


def test_no_name_is_denied_before_all_is_read(importer, etcd):
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = importer()
    assert s.ask("web.service.local", "A") == ["10.0.0.1"]  # the first query after startup


def test_without_etcd_the_rest_is_served(server):
    s = server(options={"etcd.endpoints": "127.0.0.1:1", "etcd.import": IMPORT})
    s.call("REGISTER", "web", "10.0.0.1", "80")
    assert s.ask("web.service.local", "A") == ["10.0.0.1"]
    s.wait_log("import_timeout")
    assert "event=imported" not in s.log()


def test_it_goes_with_its_lease(importer, etcd):
    import etcd3
    host, port = etcd.endpoints.split(":")
    client = etcd3.client(host=host, port=int(port))
    s = importer()
    lease = client.lease(2)
    client.put("/svc/web/a", "10.0.0.1:80", lease=lease)
    wait_until(lambda: s.ask("web.service.local", "A") == ["10.0.0.1"], what="it to be found")
    lease.refresh()
    assert s.ask("web.service.local", "A") == ["10.0.0.1"]
    wait_until(lambda: s.ask("web.service.local", "A") == [], what="it to go with its lease")
    client.close()


def test_nobody_else_changes_it(importer, etcd):
    s = importer()
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    wait_until(lambda: s.ask("web.service.local", "A") == ["10.0.0.1"], what="it to be found")
    done = s.redis_cli("DEREGISTER", "web", "a", check=False)
    assert "is defined by etcd:/svc/web/a: change it there" in done
    assert "etcd:/svc/web/a" in s.redis_cli("LIST", "web")


def test_a_bad_value_is_said_once(importer, etcd):
    s = importer()
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:http")
    etcd.ctl("put", "/svc/web/b", "10.0.0.2:80")
    wait_until(lambda: s.ask("web.service.local", "A") == ["10.0.0.2"], what="the good one to be found")
    lines = [line for line in s.log().splitlines() if "import_skipped" in line]
    assert len(lines) == 1 and "/svc/web/a" in lines[0] and "a number from 0 to 65535" in lines[0]


def test_it_is_checked(importer, etcd):
    s = importer("[service web]\ncheck = tcp://:1 interval=100ms timeout=100ms fall=1\n")
    etcd.ctl("put", "/svc/web/a", "127.0.0.1:80")
    wait_until(lambda: "critical" in s.redis_cli("LIST", "web"), what="its check to fail")
    assert s.ask("web.service.local", "A") == []


def test_a_restart_goes_on_where_it_was(importer, etcd):
    """A recently healthy instance is served until its checks fail."""
    with socket.create_server(("127.0.0.1", 0)) as backend:
        s = importer(f"[service web]\ncheck = tcp://:{backend.getsockname()[1]} interval=10m fall=3\n",
                     **{"store.type": "sqlite", "store.path": "{folder}/registry.db"})
        etcd.ctl("put", "/svc/web/a", "127.0.0.1:80")
        wait_until(lambda: s.ask("web.service.local", "A") == ["127.0.0.1"], what="its check to pass")
    s.restart()
    assert s.ask("web.service.local", "A") == ["127.0.0.1"]


def test_who_takes_the_place_of_a_server_has_it_at_once(server, etcd):
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = server(options={"etcd.endpoints": etcd.endpoints, "etcd.import": IMPORT},
               **{what: f"127.0.0.1:{free_port()}" for what in ("dns", "registry", "http")})
    with SteadyLoad(s, "web.service.local") as load:
        s.replace()
        load.more(1000)
    assert (load.lost, load.wrong) == (0, 0)


def test_without_etcd_nobody_takes_the_place_of_who_has_it(importer, etcd):
    """While the new process waits for etcd, no lease expires and neither process changes the registry."""
    etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    s = importer(**{"registry.session_grace": "1s", "store.type": "sqlite", "store.path": "{folder}/registry.db",
                    "dns.listen": f"127.0.0.1:{free_port()}", "registry.listen": f"127.0.0.1:{free_port()}",
                    "http.listen": f"127.0.0.1:{free_port()}"})
    with RespClient((s.registry_host, s.registry_port)) as client:
        client.call("REGISTER", "web", "10.0.0.2", "80", "SESSION")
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
        wait_until(lambda: sorted(s.ask("web.service.local", "A")) == ["10.0.0.2", "10.0.0.3"],
                   what="what was missed to be found")


# ── in a cluster ──


def test_a_cluster_has_it_once(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.wait_answer("web", ["10.0.0.1"])
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.2:80")
    c.wait_answer("web", ["10.0.0.2"])
    c.etcd.ctl("del", "/svc/web/a")
    c.wait_answer("web", [])


def test_the_nodes_share_it(cluster):
    """One node imports all instances, but the health checks must be distributed."""
    import etcd3
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    host, port = c.etcd.endpoints.split(":")
    client = etcd3.client(host=host, port=int(port))
    for first in (0, 100):
        puts = [client.transactions.put(f"/svc/web/{i}", f"10.0.0.1:{1000 + i}") for i in range(first, first + 100)]
        client.transaction(compare=[], success=puts, failure=[])
    client.close()

    def has_its_share():
        there = [i.get("owner") for i in listed(c[0], "web")]  # None: this node itself
        return len(there) == 200 and 30 <= there.count(None) <= 170
    wait_until(has_its_share, what="both to have some")


def test_who_leads_next_goes_on(cluster):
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


def test_a_cluster_brings_it_back(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.wait_answer("web", ["10.0.0.1"])
    assert c[0].call("DEREGISTER", "web", "a")
    wait_until(lambda: len([line for n in c.nodes for line in n.log().splitlines()
                            if "event=registered" in line and "service=web" in line]) >= 2,
               what="it to be registered again")
    c.wait_answer("web", ["10.0.0.1"])


def test_who_registers_with_a_cluster_keeps_the_id(cluster):
    c = cluster(nodes=2, options={"etcd.import": IMPORT})
    c[0].call("REGISTER", "web", "10.0.0.9", "80", "ID", "a")
    c.etcd.ctl("put", "/svc/web/a", "10.0.0.1:80")
    c.etcd.ctl("put", "/svc/web/b", "10.0.0.2:80")
    c.wait_answer("web", ["10.0.0.2", "10.0.0.9"])
    c[1].call("DEREGISTER", "web", "a")
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"])
