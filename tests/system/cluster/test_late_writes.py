"""The transaction of a REGISTER reaches etcd after its timeout, and after a DEREGISTER at another node (rule 10)."""

import pytest
import redis

from tcp_proxy import TcpProxy
from waiting import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.invariant]


@pytest.mark.parametrize("is_repeated", [False, True])
def test_late_registration_does_not_follow_a_deregistration(cluster, is_repeated):
    c = cluster(nodes=1, options={"etcd.session": "300s", "etcd.max_staleness": "30s", "etcd.stale_after": "0"})
    host, port = c.etcd.endpoints.split(":")
    register = ("REGISTER", "web", "10.0.0.1", 80, "ID", "late", "TTL", 0)
    with TcpProxy((host, int(port))) as proxy:
        slow = c.add("slow", options={"etcd.endpoints": proxy.address})
        slow.call("REGISTER", "api", "10.0.0.2", 80, "TTL", 0)
        proxy.hold()
        with pytest.raises(redis.ResponseError, match="may be applied later"):
            slow.call(*register)
        if is_repeated:
            c[0].call(*register)
        assert c[0].call("DEREGISTER", "web", "late") == int(is_repeated)

        before = c.etcd.ctl("get", "/rollcall/last")
        proxy.deliver_until(b"instances/web/late")
        wait_until(lambda: c.etcd.ctl("get", "/rollcall/last") != before, what="etcd executes the transaction")
        assert c.etcd.ctl("get", "/rollcall/instances/web/late") == ""
        slow.kill()
