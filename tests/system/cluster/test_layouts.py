"""Follows docs/layouts.md with the files of contrib/setup-cluster, through to glibc on an application host."""

import contextlib
import os
import socket
import subprocess

import pytest

import hosts
from rollcall_server import Server
from source_tree import source_path
from tools import Tool
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.seconds(120)


def installed(path):
    """Returns the text of a generated file, with installed paths replaced by those beside it."""
    text = path.read_text()
    for prefix in ("/etc/rollcall/etcd-", "/etc/rollcall/", "/etc/etcd/", "/var/lib/etcd/"):
        text = text.replace(prefix, f"{path.parent}/")
    return text


def start_host(directory, stack):
    if (directory / "etcd.env").exists():
        tool = Tool("etcd")
        env = dict(line.split("=", 1) for line in installed(directory / "etcd.env").splitlines() if line[0] != "#")
        etcd = stack.enter_context(subprocess.Popen([tool.program, "--unsafe-no-fsync"], env={**tool.env, **env}))
        stack.callback(etcd.kill)
    node = Server(dev=False, dns=None, registry=None, http=None, config=installed(directory / "rollcalld.conf"))
    stack.callback(node.clean)
    stack.callback(node.start().stop)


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
        setup = source_path("contrib/setup-cluster")
        subprocess.run([setup, "prepare", "--tls", "--members", "1", tmp_path, f"a={central.address}",
                        f"app1={with_node.address}"], check=True)
        env = {**os.environ, "ROLLCALL_TLS_CA": f"{tmp_path}/ca.pem", "ROLLCALL_TOKEN_FILE": f"{tmp_path}/password",
               "PATH": f"{os.path.dirname(os.environ['ROLLCALLD'])}:{os.environ['PATH']}"}
        preview = subprocess.check_output([setup, "install", "--dry-run", tmp_path / "app1"], env=env, text=True)
        assert "systemctl enable rollcalld" in preview and "/etc/etcd" not in preview
        for name, host in (("a", central), ("app1", with_node)):
            with host:
                start_host(tmp_path / name, stack)
        for service, host, node, target in (("web", without_node, central, ""), ("api", with_node, None, "localhost")):
            with host:
                stack.enter_context(socket.create_server((target, 8080)))
                command = [os.environ["ROLLCALL"], *(["-s", node.address] if node else []), "register", service,
                           host.address, "8080", "--ttl", "0", "--check", f"tcp://{target}:8080"]
                wait_until(lambda: subprocess.call(command, env=env, timeout=TIMEOUT_S) == 0)
                for server in (central, with_node):
                    wait_until(lambda: resolve(f"{service}.service.local", server.address, tmp_path) == [host.address])
