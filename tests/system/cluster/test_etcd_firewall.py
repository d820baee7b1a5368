"""The firewall rules of docs/cluster.md admit only the servers to etcd's ports."""

import contextlib
import re
import socket
from pathlib import Path

import pytest

import hosts
from source_tree import source_path
from tools import Tool


def can_connect(host, address, port):
    with host, contextlib.suppress(ConnectionRefusedError), socket.create_connection((address, port)):
        return True
    return False


def test_only_servers_reach_etcd_and_other_ports_stay_open(tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    guide = Path(source_path("docs/cluster.md")).read_text(encoding="utf-8")
    rules = tmp_path / "rules.nft"
    rules.write_text(re.search(r"^```nft\n(.*?)^```", guide, re.M | re.S)[1].replace("10.0.0.", hosts.NETWORK))
    with contextlib.ExitStack() as stack:
        a, b, _, application_host = stack.enter_context(contextlib.closing(hosts.Hosts(4)))
        with a:
            for port in (2379, 2380, 5380):
                stack.enter_context(socket.create_server(("", port)))
            Tool("nft").accepts("-f", rules)
        for port in (2379, 2380):
            assert can_connect(a, a.address, port) and can_connect(a, "127.0.0.1", port)
            assert can_connect(b, a.address, port)
            assert not can_connect(application_host, a.address, port)
        assert can_connect(application_host, a.address, 5380)

        rules.write_text(rules.read_text().replace(b.address, application_host.address))
        with a:
            Tool("nft").accepts("-f", rules)
        assert can_connect(application_host, a.address, 2379) and not can_connect(b, a.address, 2379)
