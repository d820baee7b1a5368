"""Registers versions of a service, and measures what each gets of its traffic."""

import json

OLD, CANARY = "10.0.1.", "10.0.2."  # the networks of the two versions
REGIONS = "[region eu]\nsubnets = 127.1.0.0/16\n[region us]\nsubnets = 127.2.0.0/16\n"


def add(s, name, address, *more, service="web"):
    """Registers an instance that counts as working, although no program listens."""
    s.call("REGISTER", service, address, 80, "ID", name, "TTL", "1h", "META", "rollcall-port-check", "no", *more)


def add_versions(s, n_old, n_canaries):
    """The IDs are old1, old2... and canary1, canary2..."""
    for n in range(1, n_old + 1):
        add(s, f"old{n}", f"{OLD}{n}", "TAG", "v1")
    for n in range(1, n_canaries + 1):
        add(s, f"canary{n}", f"{CANARY}{n}", "TAG", "canary")


def ls(s, *words):
    return json.loads(s.cli("ls", "--json", *words).stdout)


def srv_records(s, name="all.web"):
    """Returns {id: (priority, weight)}."""
    rows = [record.split() for record in s.query_records(f"{name}.service.local", "SRV", tcp=True)]
    return {target.split(".")[0]: (int(priority), int(weight)) for priority, weight, _, target in rows}


def served_ids(s, service="web"):
    return sorted(srv_records(s, f"all.{service}"))


def canary_percent(weights):
    """Takes {id: weight}."""
    return 100 * sum(weight for name, weight in weights.items() if name.startswith("canary")) / sum(weights.values())


def srv_percent(s):
    """Returns the canaries' share for a client that follows RFC 2782."""
    records = srv_records(s)
    active = min(priority for priority, _ in records.values())
    return canary_percent({name: weight for name, (priority, weight) in records.items() if priority == active})
