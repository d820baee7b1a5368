"""The layouts of docs/cluster.md with TLS and tokens, through to glibc on an application host."""

import contextlib
import os
import socket
import subprocess

import pytest

import hosts
from certificates import ClusterCredentials
from cluster import Cluster
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.seconds(120)


def start_node(c, name, host, files):
    with host:
        c.add(name, dev=False, dns=f"{host.address}:53", registry=f"127.0.0.1:5380,{host.address}:5380", http="",
              options=files.node_options(name, host.address))


def stop(c):
    errors = c.stop()
    c.clean()
    assert not errors


def resolve(name, server, directory):
    (directory / "resolv.conf").write_text(f"nameserver {server}\n")
    script = 'mount --bind resolv.conf /etc/resolv.conf && exec getent -s dns hosts "$0"'
    return subprocess.run(["unshare", "-m", "sh", "-c", script, name], cwd=directory, capture_output=True, text=True,
                          check=False).stdout.split()[:1]


def test_application_hosts_register_and_resolve(tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        central, with_node, without_node = stack.enter_context(contextlib.closing(hosts.Hosts(3)))
        files = ClusterCredentials(tmp_path, central.address)
        c = Cluster(nodes=0, hosts=[central], tls=tmp_path)
        stack.callback(stop, c)
        with central:
            c.start()
        start_node(c, "a", central, files)
        start_node(c, "app1", with_node, files)
        env = {**os.environ, "ROLLCALL_TLS_CA": str(files.ca.pem), "ROLLCALL_TOKEN_FILE": str(files.token)}
        for service, host, node, target in (("web", without_node, central, ""), ("api", with_node, None, "localhost")):
            with host:
                stack.enter_context(socket.create_server((target, 8080)))
                command = [os.environ["ROLLCALL"], *(["-s", node.address] if node else []), "register", service,
                           host.address, "8080", "--ttl", "0", "--check", f"tcp://{target}:8080"]
                wait_until(lambda: subprocess.call(command, env=env, timeout=TIMEOUT_S) == 0)
                for server in (central, with_node):
                    wait_until(lambda: resolve(f"{service}.service.local", server.address, tmp_path) == [host.address])
