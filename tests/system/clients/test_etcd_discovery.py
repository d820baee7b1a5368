"""An etcd cluster bootstraps from a peers name, although no member is healthy before it has found the others."""

import pytest

import hosts
from waiting import wait_until

pytestmark = pytest.mark.third_party

ADDRESSES = [f"{hosts.NETWORK}{n}" for n in (21, 22, 23)]


def test_etcd_members_find_each_other_before_they_are_healthy(server, tmp_path, lone_host):
    s = server(dns="127.0.0.1:53")
    for n, address in enumerate(ADDRESSES):
        s.cli("register", "etcd", address, "2379", "--id", f"etcd{n}", "--ttl", "1h", "--named-port",
              "etcd-server-ssl=2380", "--check", "http://:2379/health interval=1s")
    assert s.query_records("etcd.service.local") == []
    for n, address in enumerate(ADDRESSES):
        lone_host.start("etcd", "--name", f"etcd{n}", "--discovery-srv", "peers.etcd.service.local",
                        "--data-dir", tmp_path / f"etcd{n}", "--unsafe-no-fsync", "--peer-auto-tls",
                        "--listen-peer-urls", f"https://{address}:2380",
                        "--initial-advertise-peer-urls", f"https://etcd{n}.etcd.service.local:2380",
                        "--listen-client-urls", f"http://{address}:2379",
                        "--advertise-client-urls", f"http://{address}:2379")
    wait_until(lambda: sorted(s.query_records("all.etcd.service.local")) == ADDRESSES,
               what="all members are healthy")
    members = lone_host.output("etcdctl", "--endpoints", f"{ADDRESSES[0]}:2379", "member", "list")
    assert members.count(", started, ") == 3, members
