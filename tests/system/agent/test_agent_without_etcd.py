"""DNS follows the agents and `run` while etcd is down, and the outage itself removes nothing."""

import contextlib
import json
import signal

from agent_process import server_list
from agent_site import UNWATCHED, listener, port_of, put, served
from cli_process import CliProcess
from ports import free_port
from tcp_proxy import TcpProxy
from waiting import stays, wait_until


def kill_etcd(c):
    c.etcd.members[0].kill()
    for node in c.running():
        wait_until(lambda: node.redis_unix().info("cluster")["fresh"] == 0, what="the node has lost etcd")


def test_the_last_node_follows_the_reports(cluster, start_agent, tmp_path):
    """It keeps the last instance of a service for about 30 s, as an owner would."""
    c = cluster(nodes=3)
    stable, crashing, recovering = ports = [free_port() for _ in range(3)]
    web = [{"address": f"127.0.0.{n + 2}", "port": port, "check": f"tcp://127.0.0.1:{port}", **UNWATCHED}
           for n, port in enumerate(ports)]
    put(tmp_path / "services.d", "all.json", json.dumps({"services": {"web": web, "last": [web[1]]}}))
    with listener(stable), listener(crashing) as backend:
        start_agent(c.nodes).wait_log("status=critical")
        c.wait_answer("web", ["127.0.0.2", "127.0.0.3"])
        c.wait_answer("last", ["127.0.0.3"])
        c.etcd.members[0].kill()
        c[0].kill()
        c[1].kill()
        backend.close()
        c.wait_answer("web", ["127.0.0.2"], deadline=30)
        with listener(recovering):
            c.wait_answer("web", ["127.0.0.2", "127.0.0.4"], deadline=30)
        assert served(c[2], "last") == ["127.0.0.3"]


def test_only_the_instances_of_a_dead_host_leave(cluster, start_agent, tmp_path):
    """The live clients know one node, or all. Names that have nothing else keep their last resorts."""
    c = cluster(nodes=3)

    def agent(servers, address, *services):
        put(tmp_path / address, "all.json", [{**d, **UNWATCHED} for d in ({"name": "web", "port": 80}, *services)])
        return start_agent(servers, "--address", address, "--services", tmp_path / address)

    def is_served(service, *hosts):
        return all(served(node, service) == [f"127.0.0.{n}" for n in hosts] for node in c.nodes)

    with listener() as sock, contextlib.ExitStack() as stack:
        def run(address):
            words = ("run", "--service", "run", "--address", address, "--port", port_of(sock), "--wait-port", 0,
                     "--meta", "rollcall-port-check=no")
            cli = stack.enter_context(CliProcess(c[0], *words, "--", "sleep", 100, registry=server_list(c.nodes)))
            stack.callback(cli.terminate)
            stack.callback(cli.signal, signal.SIGCONT)
            return cli

        dead = [agent(c.nodes, "127.0.0.2", {"name": "db", "port": 80, "tags": ["primary"]},
                      {"name": "pair", "port": 80}, {"name": "pair", "id": "b", "address": "127.0.0.9", "port": 80}),
                run("127.0.0.2")]
        agent(c.nodes, "127.0.0.3", {"name": "db", "port": 80})
        agent(c[1], "127.0.0.4")
        run("127.0.0.3")
        wait_until(lambda: is_served("web", 2, 3, 4) and is_served("run", 2, 3) and is_served("pair", 2, 9))
        kill_etcd(c)
        for client in dead:
            client.signal(signal.SIGSTOP)
        wait_until(lambda: is_served("web", 3, 4) and is_served("run", 3), 30, "the dead host has left")
        wait_until(lambda: is_served("db", 3))
        assert is_served("pair", 2, 9) and c[0].query_records(c[0].name("primary", "db"), "A") == ["127.0.0.2"]
        stays(lambda: is_served("web", 3, 4) and is_served("run", 3), 2)


def test_a_dead_host_stays_out_at_a_node_whose_peer_regains_etcd_first(cluster, start_agent, tmp_path):
    c = cluster(nodes=0)
    host, port = c.etcd.endpoints.split(":")
    with TcpProxy((host, int(port))) as early_link, TcpProxy((host, int(port))) as late_link:
        early = c.add("early", options={"etcd.endpoints": early_link.address})
        late = c.add("late", options={"etcd.endpoints": late_link.address})
        agents = []
        for address in ("127.0.0.2", "127.0.0.3", "127.0.0.4"):
            put(tmp_path / address, "all.json", [{"name": "web", "port": 80, **UNWATCHED}])
            agents.append(start_agent(early, "--address", address, "--services", tmp_path / address))
        c.wait_answer("web", ["127.0.0.2", "127.0.0.3", "127.0.0.4"])
        early_link.block()
        late_link.block()
        for node in c.nodes:
            wait_until(lambda: node.redis_unix().info("cluster")["fresh"] == 0, what="the node has lost etcd")
        agents[0].signal(signal.SIGSTOP)
        c.wait_answer("web", ["127.0.0.3", "127.0.0.4"], deadline=30)

        early_link.unblock()
        late.wait_log("event=relay_started")
        stays(lambda: served(late, "web") == ["127.0.0.3", "127.0.0.4"], 2)


def test_an_agent_stays_in_an_outage_but_leaves_a_node_that_alone_lacks_etcd(cluster, start_agent, tmp_path):
    c = cluster(nodes=2)
    host, port = c.etcd.endpoints.split(":")
    put(tmp_path / "services.d", "web.json", {"name": "web", "address": "127.0.0.2", "port": 80})
    with TcpProxy((host, int(port))) as etcd:
        node = c.add("first", options={"etcd.endpoints": etcd.address})
        c.etcd.members[0].pause()
        wait_until(lambda: "OUTAGE" in node.redis_cli("RENEW", "web", "none", check=False))
        with TcpProxy((c[0].registry_host, c[0].registry_port)) as other:
            start_agent(None, "--server", f"{server_list(node)},{other.address}").wait_log("UNAVAILABLE OUTAGE")
            stays(lambda: other.last_reply == b"", 3)
            etcd.block()
            c.etcd.members[0].resume()
            c.wait_answer("web", ["127.0.0.2"])
        etcd.unblock()
        node.stop()
