"""Which of several servers a client uses, and how long it waits for each."""

import contextlib
import socket
import time

from agent_site import put, wait_served
from certificates import Authority, tls_options
from cli_process import CliProcess
from listing import listed
from tcp_proxy import TcpProxy
from waiting import sometimes, wait_until

WEB = {"name": "web", "address": "127.0.0.2", "port": 80}


@contextlib.contextmanager
def slow_servers(s, delay_s, slow_request=None):
    """Yields a list of three addresses that lead to `s`."""
    with contextlib.ExitStack() as stack:
        proxies = [stack.enter_context(TcpProxy((s.registry_host, s.registry_port))) for _ in range(3)]
        for proxy in proxies:
            proxy.delay_s, proxy.slow_request = delay_s, slow_request
        yield ",".join(proxy.address for proxy in proxies)


def tls_server(server, directory):
    """Returns a server, and the environment of its clients."""
    ca = Authority(directory, "ca")
    return server(options=tls_options(*ca.issue(directory / "server"), ca.pem)), {"ROLLCALL_TLS_CA": str(ca.pem)}


def test_a_slow_handshake_works_with_three_servers(server, start_agent, tmp_path):
    s, env = tls_server(server, tmp_path)
    put(tmp_path / "services.d", "web.json", WEB)
    with slow_servers(s, 1) as slow, slow_servers(s, 2) as slower, socket.create_server(("127.0.0.1", 0)) as app:
        start_agent(None, "--server", slow, env=env)
        run = ("run", "--service", "run", "--port", app.getsockname()[1], "--address", "127.0.0.1", "--", "sleep", 100)
        with CliProcess(s, *run, registry=slow, env=env) as running, \
                CliProcess(s, "register", "--keep", "keep", "127.0.0.3", 80, registry=slower, env=env), \
                CliProcess(s, "register", "once", "127.0.0.4", 80, registry=slower, env=env) as once:
            assert once.end() == 0, once.stderr()
            wait_served(s, "web", "127.0.0.2")
            wait_served(s, "run", "127.0.0.1")
            wait_served(s, "keep", "127.0.0.3")
            running.terminate()


def test_a_reply_may_take_longer_than_the_renewal_interval(server):
    s = server()
    with slow_servers(s, 0.5, b"RENEW") as slow, \
            CliProcess(s, "register", "--keep", "web", "10.0.0.1", 80, "--ttl", "1s", registry=slow) as cli:
        def settles():
            """the client stays with one server"""
            before = len(cli.lines())
            time.sleep(2)
            return len(cli.lines()) == before
        cli.wait_line("registered again")
        sometimes(settles, attempts=4)


def test_a_hung_server_costs_its_share_of_the_timeout(server, tmp_path):
    s, env = tls_server(server, tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as hung:
        servers = f"127.0.0.1:{hung.getsockname()[1]}" + 9 * f",127.0.0.1:{s.registry_port}"

        def is_quick():
            start = time.monotonic()
            with CliProcess(s, "ls", registry=servers, env=env) as cli:
                assert cli.end() == 0
            return time.monotonic() - start < 2
        sometimes(is_quick)


def test_hosts_spread_over_the_servers_and_prefer_their_own(start_network, server, start_agent, tmp_path):
    network = start_network(12)
    servers = []
    for host in network[:3]:
        with host:
            servers.append(server(registry=f"{host.address}:5380", options={"registry.insecure": "yes"}))
    put(tmp_path / "services.d", "web.json", {"name": "web", "port": 80})
    for host in network:
        with host:
            start_agent(servers, "--address", host.address)

    def addresses(n):
        with network[n]:
            return {i["address"] for i in listed(servers[n], "web")}

    wait_until(lambda: sum(len(addresses(n)) for n in range(3)) == len(network), what="all have registered")
    for n in range(3):
        assert network[n].address in addresses(n) and len(addresses(n)) > 1
