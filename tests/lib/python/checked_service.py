"""Services with HTTP backends that a test controls, checked by their servers or by agents.

Time is counted in the probes of a check with default timing, which come every 1.5 s. A loaded machine delays them
together with the events that a test waits for."""

import contextlib
import json
import traceback
from concurrent.futures import ThreadPoolExecutor

from http_target import HttpTarget
from listing import listed, pairs
from waiting import wait_until

A, B, C = ADDRESSES = "127.0.0.2", "127.0.0.3", "127.0.0.4"
PROMPT_PROBES = 7  # They take less than the 15 s between the probes of a rate-limited check.


class Endpoint(HttpTarget):
    """Each request takes the next (status, delay_s) from `script`. The last one stays in effect."""
    script = iter(())

    def _answer(self, handler):
        if step := next(self.script, None):
            self.status, self.delay_s = step
        super()._answer(handler)

    @property
    def n_probes(self):
        return len(self.paths)


class CheckedService(contextlib.ExitStack):
    """The instances are spread over `nodes`. With `start_agent`, each has an agent, with files below `directory`."""

    def __init__(self, name, nodes, start_agent=None, directory=None):
        super().__init__()
        self.name, self.nodes, self.start_agent, self.directory = name, nodes, start_agent, directory
        self.agents = []
        self.clock = self.enter_context(Endpoint(A))
        nodes[0].call("REGISTER", f"{name}-clock", A, self.clock.port, "CHECK", "http://")

    def add(self, address, *options, status=200):
        """Registers an instance with one check for each string of options, and returns their endpoints."""
        endpoints = [self.enter_context(Endpoint(address)) for _ in options]
        for endpoint in endpoints:
            endpoint.status = status
        checks = [f"http://:{endpoint.port}/ {more}".strip() for endpoint, more in zip(endpoints, options)]
        node, port = self.nodes[ADDRESSES.index(address) % len(self.nodes)], endpoints[0].port
        if self.start_agent is None:
            node.call("REGISTER", self.name, address, port, *(word for check in checks for word in ("CHECK", check)))
            return endpoints
        path = self.directory / f"{self.name}-{address}" / "service.json"
        path.parent.mkdir(mode=0o755)
        path.write_text(json.dumps({"service": {"name": self.name, "port": port, "checks": checks}}))
        path.chmod(0o644)
        self.agents.append(self.start_agent(node, "--address", address, "--services", path.parent))
        return endpoints

    def checks(self, node, address):
        """Returns the checks of an instance as the node's LIST shows them."""
        return [pairs(check) for row in listed(node, self.name) if row["address"] == address for check in row["checks"]]

    def served(self, tag=None):
        """Returns each node's addresses for the name of the service or of a tag."""
        labels = ["all", tag, self.name] if tag else ["all", self.name]
        return [sorted(node.query_records(node.name(*labels), "A")) for node in self.nodes]

    def has(self, *addresses, tag=None):
        return all(found == list(addresses) for found in self.served(tag))

    def soon(self, read, expected, n_probes=PROMPT_PROBES):
        """Asserts that read() returns `expected` before `n_probes` further probes."""
        end = self.clock.n_probes + n_probes

        def has_happened():
            is_in_time, found = self.clock.n_probes < end, read()
            assert is_in_time or found == expected, f"{found} instead of {expected} after {n_probes} probes"
            return found == expected
        wait_until(has_happened)

    def soon_has(self, *addresses, tag=None, n_probes=PROMPT_PROBES):
        self.soon(lambda: self.served(tag), len(self.nodes) * [list(addresses)], n_probes)

    def keeps(self, *addresses, tag=None, n_probes=3):
        end = self.clock.n_probes + n_probes

        def has_lasted():
            assert self.served(tag) == len(self.nodes) * [list(addresses)]
            return self.clock.n_probes >= end
        wait_until(has_lasted)


def for_each(services, scenario):
    """Runs scenario(service) for all services at once. Returns the results by service, or reports every failure."""
    with ThreadPoolExecutor(len(services)) as pool:
        runs = {service: pool.submit(scenario, service) for service in services}
    results, failures = {}, []
    for service, run in runs.items():
        try:
            results[service] = run.result()
        except AssertionError:
            failures.append(f"service {service.name}: {traceback.format_exc()}")
    if failures:
        raise AssertionError("\n".join(failures))
    return results
