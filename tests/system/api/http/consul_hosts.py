"""What Consul's clients on three hosts do and see. test_consul_hosts_interop.py runs the same steps with real agents.

`call(n, method, path, body)` sends a request from host `n` to its agent, and returns the status and the parsed body."""

import json

from waiting import wait_until

ADDRESSES = {n: f"10.77.0.{n + 1}" for n in (1, 2, 3)}
TTL = {"TTL": "1h", "Status": "passing"}
SHARED_IDS = [("orders-8080", None), (None, "alive"), ("orders:8080", None)]  # ServiceID and CheckID
EXPORTER = {"name": "node-exporter", "port": 9100}


def parsed(status, _headers, text):
    return status, json.loads(text) if text[:1] in ("{", "[") else None


def passing(call, service, n=1, query=""):
    """Returns the numbers of the hosts that have a passing instance, in the order of the response."""
    numbers = {address: number for number, address in ADDRESSES.items()}
    entries = call(n, "GET", f"health/service/{service}?passing&consistent{query}")[1]
    return [numbers[entry["Service"]["Address"] or entry["Node"]["Address"]] for entry in entries]


def hosts_share_an_id(call, service_id, check_id=None):
    """Each host registers, reports, drains and deregisters only its own instance."""
    def expect(*numbers):
        wait_until(lambda: sorted(passing(call, "orders")) == list(numbers))

    def put(n, path, body=None):
        assert call(n, "PUT", f"agent/{path}", body)[0] == 200

    body = {"Name": "orders", "ID": service_id, "Port": 8080, "Check": {**TTL, "CheckID": check_id}}
    service_id = service_id or "orders"
    check_id = check_id or f"service:{service_id}"
    for n in 1, 2, 3, 2:
        put(n, "service/register", body)
    expect(1, 2, 3)
    entries = call(1, "GET", "health/service/orders")[1]
    assert len({entry["Node"]["Node"] for entry in entries}) == 3  # Traefik and Fabio identify an instance so.
    for n, address in ADDRESSES.items():
        me = call(n, "GET", "agent/self")[1]
        node = call(n, "GET", f"catalog/node/{me['Config']['NodeName']}?consistent")[1]
        assert me["Member"]["Addr"] == node["Node"]["Address"] == address and service_id in node["Services"]

    put(2, f"check/fail/{check_id}")
    expect(1, 3)
    for n, status, state in (1, 200, "passing"), (2, 503, "critical"):
        wait_until(lambda n=n, state=state: call(n, "GET", "agent/checks")[1][check_id]["Status"] == state)
        for path in "name/orders", f"id/{service_id}":
            assert call(n, "GET", f"agent/health/service/{path}")[0] == status
    put(2, f"check/pass/{check_id}")
    for path in f"service/maintenance/{service_id}", "maintenance":
        put(3, f"{path}?enable=true")
        expect(1, 2)
        put(3, f"{path}?enable=false")
        expect(1, 2, 3)
    put(1, "check/register", {"Name": "disk", "ServiceID": service_id, "TTL": "1h"})
    expect(2, 3)
    call(2, "PUT", "agent/check/deregister/disk")
    assert "disk" in call(1, "GET", "agent/checks")[1] and "disk" not in call(2, "GET", "agent/checks")[1]
    put(1, "check/deregister/disk")

    put(1, f"service/deregister/{service_id}")
    expect(2, 3)
    assert call(1, "PUT", f"agent/check/pass/{check_id}")[0] != 200
    put(2, f"service/deregister/{service_id}")
    expect(3)
    call(2, "PUT", f"agent/service/deregister/{service_id}")
    assert call(2, "GET", f"agent/service/{service_id}")[0] == 404
    assert call(3, "GET", f"agent/service/{service_id}")[0] == 200
    put(3, f"service/deregister/{service_id}")
    expect()


def hosts_list_only_their_own(call):
    """Nomad deregisters every task and check in its agent's listings that it does not run."""
    for n, address in ADDRESSES.items():
        body = {"Name": "shop", "ID": f"_nomad-task-{n}", "Address": address, "Port": 80, "Check": TTL}
        assert call(n, "PUT", "agent/service/register", body)[0] == 200
    wait_until(lambda: len(passing(call, "shop")) == 3)
    for n in ADDRESSES:
        assert [key for key in call(n, "GET", "agent/services")[1] if "nomad" in key] == [f"_nomad-task-{n}"]
        assert [key for key in call(n, "GET", "agent/checks")[1] if "nomad" in key] == [f"service:_nomad-task-{n}"]
    for n in ADDRESSES:
        assert call(n, "PUT", f"agent/service/deregister/_nomad-task-{n}")[0] == 200
    wait_until(lambda: passing(call, "shop") == [])
