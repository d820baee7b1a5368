"""docs/kubernetes.md with a real control plane, kubectl, CoreDNS and systemd. `make check-interop` runs these tests."""

import contextlib
import http.server
import json
import re
import signal
import threading
import time
from unittest.mock import ANY

import dns.exception
import pytest

from dns_client import DnsClient
from guide import normalize, steps
from kubernetes_site import CONTROL_PLANE, SERVER, KubernetesSite, accepting, kubeconfig
from waiting import stays, wait_until

pytestmark = pytest.mark.interop

GUIDE = "docs/kubernetes.md"
STEPS = list(steps(GUIDE))
COREFILE, *ACCESS, NAMES, ENABLE, STATUS, LIST, INVENTORY = (text for text, _ in STEPS)
A, B, C, D, E = (f"10.244.1.{n}" for n in range(7, 12))
A6, B6, C6, D6 = (f"fd00:2444::{n}" for n in range(7, 11))
MACHINE = "192.0.2.80"
HTTP = {"name": "http", "port": 8080}


@pytest.fixture(scope="module")
def site(module_server, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield KubernetesSite(stack, tmp_path_factory.mktemp("kubernetes"), module_server)


class KubernetesNamespace:
    """A namespace that is set up as the guide says, and its unit."""

    def __init__(self, site, name):
        self.site, self.name, self.unit = site, name, f"rollcall-kubernetes@{name}"
        site.kubectl("create", "namespace", name)
        site.in_shell("\n".join(ACCESS).replace("shop", name))

    @property
    def config(self):
        return self.site.host.path(f"/etc/rollcall/kubernetes/{self.name}.conf")

    @property
    def file(self):
        return self.site.host.path(f"/var/lib/rollcall-kubernetes/{self.name}.json")

    def start(self, names):
        self.config.write_text(names)
        self.site.in_shell(ENABLE.replace("shop", self.name))

    def systemctl(self, command):
        return self.site.host.run(f"systemctl {command} {self.unit}").strip()

    def wait_status(self, pattern):
        def matches():
            print(status := self.systemctl("show --value -p StatusText"))
            return re.fullmatch(pattern, status)
        wait_until(matches, what=f"the status {pattern!r}")

    def apply(self, *objects):
        self.site.apply(self.name, *objects)

    def file_version(self):
        return self.file.stat().st_ino, self.file.stat().st_mtime_ns


@pytest.fixture
def namespace(site):
    """Creates namespaces. Their units stop after the test, so the next one can use the same names in rollcall."""
    def log():
        return site.host.path("/run/services.log").read_text()

    created, earlier_log = [], log()

    def create(name=None):
        created.append(KubernetesNamespace(site, name or f"n{time.monotonic_ns()}"))
        return created[-1]

    yield create
    for each in created:
        each.systemctl("disable --now")
    site.wait_addresses("web")
    assert "level=error" not in log().removeprefix(earlier_log)


def endpoint(address, **conditions):
    return {"addresses": [address], "conditions": conditions}


def endpoint_slice(service, *endpoints, number=1, ports=(HTTP,), family="IPv4"):
    return {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": family, "ports": ports,
            "metadata": {"name": f"{service}-{number}", "labels": {"kubernetes.io/service-name": service}},
            "endpoints": [e if isinstance(e, dict) else endpoint(e) for e in endpoints]}


def serving(namespace, *addresses):
    """Returns a namespace whose Service `app` has these pods, once they are in DNS as `web`."""
    shop = namespace()
    shop.apply(endpoint_slice("app", *addresses))
    shop.start("web app\n")
    shop.site.wait_addresses("web", *addresses)
    return shop


def start_pod(shop, name, app, *addresses):
    shop.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": app}},
                "spec": {"nodeName": "node", "containers": [{"name": "app", "image": "none"}]}})
    status = {"phase": "Running", "podIPs": [{"ip": address} for address in addresses],
              "conditions": [{"type": "Ready", "status": "True"}]}
    shop.site.kubectl("-n", shop.name, "patch", "pod", name, "--subresource=status", "-p",
                      json.dumps({"status": status}))


def ports(site, name):
    return sorted(int(record.split()[2]) for record in site.records(f"{name}.service.local", "SRV"))


@contextlib.contextmanager
def web_server(site, response):
    """Serves response["body"] with response["status"] on the host's port 80."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(response.get("status", 200))
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(response["body"].encode())

    with site.lan[0]:
        server = http.server.HTTPServer(("127.0.0.1", 80), Handler)
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def test_the_guide_with_slices_from_the_real_controller(site, namespace):
    def service(name, *service_ports):
        return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name},
                "spec": {"selector": {"app": name}, "ports": service_ports}}

    def prints(command, expected):
        output = site.in_shell(command)
        return re.fullmatch(".*".join(map(re.escape, normalize(expected).split("..."))), normalize(output))

    shop = namespace("shop")
    shop.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}},
               service("storefront", {**HTTP, "port": 80, "targetPort": 8080}, {"name": "metrics", "port": 9090}),
               service("cart", {"port": 6379}))
    for pod in ("one", "storefront", A), ("two", "storefront", B), ("three", "cart", C):
        start_pod(shop, *pod)
    shop.start(NAMES)
    for command in STATUS, LIST:
        wait_until(lambda: prints(command, dict(STEPS)[command]), what=command)
    for name, expected in {"web": [8080, 8080], "web-metrics": [9090, 9090], "cart": [6379]}.items():
        wait_until(lambda: ports(site, name) == expected)

    # Without a kubelet, the pods remain in the state Terminating, and their ports stay open.
    site.kubectl("-n", "shop", "delete", "pod", "one", "three", "--wait=false")
    site.wait_addresses("web", B)
    site.wait_addresses("cart")
    site.kubectl("-n", "shop", "delete", "pod", "three", "--force")
    site.kubectl("-n", "shop", "delete", "pod", "two", "--force")
    shop.wait_status("Ready addresses: 0")

    account = "kubectl --kubeconfig /etc/rollcall/kubernetes/shop.kubeconfig"
    assert "Forbidden" in site.host.refusal(f"{account} -n shop get secrets")
    assert "Forbidden" in site.host.refusal(f"{account} -n default get endpointslices")


def test_pods_resolve_machines_through_coredns(site):
    cluster_block = ".:53 {\n    cache 30\n    template IN A {\n        rcode NXDOMAIN\n    }\n}\n"
    (site.directory / "Corefile").write_text(cluster_block + re.sub(r"10\.0\.0\.1.*", SERVER, COREFILE))
    site.start("coredns")

    def resolve():
        with site.lan[0], contextlib.suppress(dns.exception.Timeout, ConnectionError):
            return set(DnsClient(f"{CONTROL_PLANE}:53").query_records("db.service.local", "A", timeout=1))

    site.register_machine("db", MACHINE)
    wait_until(lambda: resolve() == {MACHINE})
    site.register_machine("db", "192.0.2.81")
    wait_until(lambda: resolve() == {MACHINE, "192.0.2.81"})


def test_only_ready_pods_whose_port_is_open_are_served(site, namespace):
    shop = namespace()
    shop.apply(endpoint_slice("app", A, endpoint(B, ready=True, serving=True, terminating=False),
                              endpoint("10.244.2.1", ready=False),
                              endpoint("10.244.2.2", ready=False, serving=True, terminating=True),
                              endpoint("10.244.2.3", ready=True, serving=False),
                              endpoint("10.244.2.4", ready=True, serving=True, terminating=True)),
               endpoint_slice("app", C, number=2, ports=[{"port": 81}]),
               endpoint_slice("unlisted", D))
    shop.start("web app\n")
    shop.wait_status("Ready addresses: 3")
    wait_until(lambda: "refused" in site.host.attempt("rollcall ls web").stdout)
    site.wait_addresses("web", A, B)


def test_a_rollout_of_a_single_pod_does_not_empty_its_name(site, namespace):
    shop = serving(namespace, A)
    start = len(site.server.log())
    shop.apply(endpoint_slice("app", B))
    site.wait_addresses("web", B)
    assert re.search("new=passing.*event=deregistered", site.server.log()[start:], re.DOTALL)


def test_slices_and_families_are_joined_without_duplicates(site, namespace):
    longest = "fd00:2444:ffff:ffff:ffff:ffff:ffff:ffff"
    shop = namespace("n" * 63)
    shop.apply(endpoint_slice("app", A, B), endpoint_slice("app", B, C, endpoint(A, ready=False), number=2),
               endpoint_slice("app", "fd00:2444::7", longest, number=3, family="IPv6"),
               endpoint_slice("app", number=4, ports=None), endpoint_slice("next", C, D))
    shop.start("my_web app # a comment\n\n  My-Web next\n")
    shop.wait_status("Ready addresses: 6")
    site.wait_addresses("my-web", A, B, C, D, "fd00:2444::7", longest)
    assert len(ports(site, "my-web")) == 6


def dual_stack_slices(port, *pods):
    """Each pod is a pair of addresses."""
    return [endpoint_slice("app", *({**endpoint(pod[n]), "targetRef": {"kind": "Pod", "name": "pod", "uid": pod[0]}}
                                    for pod in pods), number=n, family=family, ports=[{"port": port}])
            for n, family in enumerate(["IPv4", "IPv6"])]


def test_a_dual_stack_service_of_the_real_controller_has_one_instance_for_each_pod(site, namespace):
    shop = namespace()
    shop.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}},
               {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "app"},
                "spec": {"selector": {"app": "app"}, "ports": [HTTP], "ipFamilyPolicy": "RequireDualStack"}})
    for name, addresses in {"one": [A, A6], "two": [B6, B], "three": [C]}.items():
        start_pod(shop, name, "app", *addresses)
    shop.start("web app\n")
    site.wait_addresses("web", A, A6, B, B6, C)
    wait_until(lambda: len(ports(site, "web")) == 3)
    site.kubectl("-n", shop.name, "delete", "pod", "one", "--force")
    site.wait_addresses("web", B, B6, C)


def test_a_dual_stack_pod_is_served_only_in_the_families_that_accept(site, namespace):
    shop, port = namespace(), 7000
    with contextlib.ExitStack() as stack:
        with site.lan[1]:
            site.lan[1].run("sysctl", "-w", "net.ipv6.ip_nonlocal_bind=1")
            for address in A, B6, C, C6:
                stack.enter_context(accepting(port, address))
        shop.apply(*dual_stack_slices(port, (A, A6), (B, B6), (C, C6), (D, D6)))
        shop.start("web app\n")
        site.wait_addresses("web", A, B6, C, C6)
        shop.wait_status("Ready addresses: 4")
        assert len(ports(site, "web")) == 3

        with site.lan[1]:
            stack.enter_context(accepting(port, D6))
        site.wait_addresses("web", A, B6, C, C6, D6)
        assert "critical" not in site.host.run("rollcall ls web")


def test_either_address_of_a_working_pod_leaves_alone_and_returns(site, namespace):
    shop, port = namespace(), 7001
    lasting, lost = {A, B6, C, C6}, {A6, B}

    def serves(expected):
        found = site.addresses("web")
        assert lasting <= found
        return found == expected

    def listen(stack, addresses):
        with site.lan[1]:
            site.lan[1].run("sysctl", "-w", "net.ipv6.ip_nonlocal_bind=1")
            for address in addresses:
                stack.enter_context(accepting(port, address))

    with contextlib.ExitStack() as stack:
        listen(stack, lasting)
        with contextlib.ExitStack() as crashing:
            listen(crashing, lost)
            shop.apply(*dual_stack_slices(port, (A, A6), (B, B6), (C, C6)))
            shop.start("web app\n")
            site.wait_addresses("web", *lasting, *lost)
        wait_until(lambda: serves(lasting))
        listen(stack, lost)
        wait_until(lambda: serves(lasting | lost))


def test_dual_stack_pods_stay_in_dns_and_keep_their_drains_when_they_become_one_instance(site, namespace):
    """Without a targetRef, the file is the one that earlier releases wrote."""
    shop = namespace()
    shop.apply(endpoint_slice("app", A, B, number=0), endpoint_slice("app", A6, B6, family="IPv6"))
    shop.start("web app\n")
    site.wait_addresses("web", A, A6, B, B6)
    for drained in re.findall(r"k8s-\w+-(?:10-244-1-8|fd00-2444--8)-8080-\w+", site.host.run("rollcall ls web")):
        site.host.run(f"rollcall drain web {drained}")
    site.wait_addresses("web", A, A6)
    shop.systemctl("kill --signal=STOP")
    shop.apply(*dual_stack_slices(8080, (A, A6), (B, B6)))
    start = len(site.server.log())
    shop.systemctl("kill --signal=CONT")

    def is_merged():
        assert site.addresses("web") == {A, A6}
        return len(ports(site, "web")) == 1
    wait_until(is_merged)
    stays(is_merged, 1)
    assert "critical" not in site.server.log()[start:]


def test_what_cannot_be_copied_is_named_and_the_rest_is_served(site, namespace):
    udp = {"name": "dns", "port": 53, "protocol": "UDP"}
    shop = namespace()
    shop.apply(endpoint_slice("app", A, ports=[{"name": "metrics", "port": 9090}, udp, HTTP]),
               endpoint_slice("udp", B, ports=[udp]), endpoint_slice("portless", C, ports=None),
               endpoint_slice("external", "db.example.com", family="FQDN"))
    shop.start("web app\nweb udp\nweb portless\nweb external\nweb typo\nother app htpp\n")
    shop.wait_status("Ready addresses: 1; warning: Service app .* TCP port named htpp; .* external .* routable IP "
                     "address; .* portless .* TCP port; .* typo has no EndpointSlice; .* udp .* TCP port")
    site.wait_addresses("web", A)
    assert ports(site, "web") == [8080]


def test_machines_and_namespaces_share_a_name_and_leave_it_independently(site, namespace):
    site.register_machine("shared", MACHINE)
    one, two = namespace(), namespace()
    for each, address in (one, A), (two, B):
        each.apply(endpoint_slice("app", address, E))
        each.start("shared app\n")
    site.wait_addresses("shared", MACHINE, A, B, E)

    site.kubectl("-n", one.name, "delete", "rolebinding", "rollcall")
    one.apply(endpoint_slice("app", A, E, number=2))  # ends the watch
    one.wait_status("Failed, keeping the last file: .*Forbidden.*")
    one.apply(endpoint_slice("app", C, number=3))
    two.apply(endpoint_slice("app", D))
    site.wait_addresses("shared", MACHINE, A, D, E)

    site.in_shell(ACCESS[2].replace("shop", one.name))
    site.wait_addresses("shared", MACHINE, A, C, D, E)
    one.wait_status("Ready addresses: 3")
    two.apply(endpoint_slice("app", ports=None))
    site.wait_addresses("shared", MACHINE, A, C, E)
    site.kubectl("-n", one.name, "delete", "endpointslices", "--all")
    site.wait_addresses("shared", MACHINE)


def test_an_api_server_that_hangs_or_is_down_changes_nothing(site, namespace):
    shop = serving(namespace, A, B)
    version = shop.file_version()
    site.api_server.send_signal(signal.SIGSTOP)
    try:
        shop.wait_status("Failed, keeping the last file: .*(did not respond|timeout).*")
        assert site.addresses("web") == {A, B}
        shop.systemctl("restart")
        site.api_server.kill()
        shop.wait_status("Failed, keeping the last file: .*refused.*")
        assert "Failed, keeping" in shop.systemctl("status")
        assert site.addresses("web") == {A, B}
    finally:
        site.api_server.kill()
        site.api_server.wait()
        site.start_api_server()
    shop.wait_status("Ready addresses: 2")
    assert shop.file_version() == version
    shop.apply(endpoint_slice("app", B, C))
    site.wait_addresses("web", B, C)


def test_an_invalid_list_of_names_changes_nothing(site, namespace):
    shop = serving(namespace, A)
    for text, error in {"web app\nweb.shop app": 'invalid name "web.shop"', "": "lists no Service",
                        "web- app": 'invalid name "web-"', f"{'w' * 63} app": 'invalid name "www',
                        "web shop/app": 'invalid Service "shop/app"', "web": "expected NAME SERVICE"}.items():
        shop.config.write_text(text)
        shop.systemctl("restart")
        shop.wait_status(f"Failed, keeping the last file: .*{shop.name}.conf: {error}.*")
        assert site.addresses("web") == {A}
    shop.config.write_text(f"{'w' * 62} app")
    site.wait_addresses("w" * 62, A)
    site.wait_addresses("web")


def test_a_hostile_api_server_supplies_only_addresses_and_ports(site, namespace):
    """The real API server rejects most of this, so a fake one sends it."""
    bad = ["127.0.0.1", "169.254.169.254", "0.0.0.0", "224.0.0.1", "255.255.255.255", "10.244.1.256", "010.244.1.1",
           "::1", "::", "fe80::1", "ff02::1", "::ffff:127.0.0.1", "fd00::1::2", "fd00:1", "fd00:1:2:3:4:5:6::7",
           "localhost", f"{C}\n", f"{C},::1", '"}],"db":["10.0.0.1:1', "$(false)", None, 7, {"check": {"args": ["id"]}}]
    extras = {"check": {"args": ["id"]}, "tags": ["primary"], "hostname": "db", "name": "db"}
    items = [endpoint_slice("app", {**endpoint(B), **extras}, *map(endpoint, bad), ports=[{**HTTP, **extras}]),
             endpoint_slice("db", C), 7, endpoint_slice("app", C, ports=[7]),
             endpoint_slice("app", {"addresses": C}, {"addresses": [C], "conditions": 7}, {}),
             *(endpoint_slice("app", C, ports=[{"port": port}]) for port in (0, 65536, "80 x", None))]
    response = {"body": json.dumps({"kind": "EndpointSliceList", "items": items})}
    shop = serving(namespace, A)
    with web_server(site, response):
        shop.config.with_suffix(".kubeconfig").write_text(kubeconfig("http://127.0.0.1", "", ""))
        shop.systemctl("restart")
        site.wait_addresses("web", B)
        expected = {"services": {"web": [{"id": ANY, "address": B, "port": 8080, "check": "tcp://"}]}}
        for body in "", "{}", response["body"][:-20]:
            shop.wait_status("Ready addresses: 1; .*")
            good, response["body"] = response["body"], body
            shop.wait_status("Failed, keeping the last file: .+")
            assert json.loads(shop.file.read_text()) == expected
            response["body"] = good


def test_a_restart_keeps_the_pods_and_a_stop_removes_them(site, namespace):
    shop = serving(namespace, A, B)
    version = shop.file_version()
    shop.apply(endpoint_slice("app", B, A, endpoint(C, ready=False)))
    shop.systemctl("restart")
    shop.wait_status("Ready addresses: 2")
    stays(lambda: site.addresses("web") == {A, B}, 1)
    assert shop.file_version() == version
    for attempt in range(12):  # Each stop meets another step of the script.
        shop.systemctl("start")
        wait_until(shop.file.exists)
        stays(shop.file.exists, attempt / 10)
        shop.systemctl("stop")
        assert shop.systemctl("show --value -p Result") == "success"
        assert shop.name not in site.host.run("ls -A /etc/rollcall/services.d /var/lib/rollcall-kubernetes")
    site.wait_addresses("web")


def test_an_unusable_pod_affects_no_other(site, namespace):
    shop = namespace()
    shop.apply(endpoint_slice("app", A, "240.0.0.1", "254.1.1.1", "100.100.100.200", "192.0.0.192"),
               endpoint_slice("app", "fd00:ec2::254", "fd00::", "64:ff9b::1", number=2, family="IPv6"))
    shop.start("web app\n")
    site.wait_addresses("web", A)


def test_a_plain_file_in_place_of_the_link_is_kept_until_a_listing_succeeds(site, namespace):
    shop = namespace()
    old_file = site.host.path(f"/etc/rollcall/services.d/kubernetes-{shop.name}.json")
    old_file.write_text(json.dumps({"services": {"web": [f"{A}:8080"]}}))
    site.host.run("chgrp -R root /etc/rollcall/kubernetes; chmod -R go= /etc/rollcall/kubernetes")
    site.wait_addresses("web", A)
    shop.start("")
    stays(lambda: site.addresses("web") == {A}, 1)
    shop.apply(endpoint_slice("app", B))
    shop.config.write_text("web app\n")
    site.wait_addresses("web", B)


def test_a_reboot_keeps_only_the_live_pods_of_enabled_units(site, namespace):
    shop, retired = serving(namespace, A, B, C), namespace()
    retired.apply(endpoint_slice("app", D))
    retired.start("retired app\n")
    site.wait_addresses("retired", D)
    retired.systemctl("disable")
    site.host.run("systemctl start shutdown.target; ! systemctl is-active rollcall-agent")
    site.host.power_off()
    try:
        assert site.addresses("retired") == set()
        site.lan[2].run("ip", "route", "add", "unreachable", C)
        stays(lambda: site.addresses("web") >= {A, B}, 40)  # outlasts the leases
        site.wait_addresses("web", A, B)
        shop.apply(endpoint_slice("app", A, E))
    finally:
        site.host.power_on()
    site.lan[2].run("ip", "route", "delete", C)

    def has_caught_up():
        assert A in (addresses := site.addresses("web"))
        return addresses == {A, E}
    wait_until(has_caught_up)
    assert site.addresses("retired") == set()


def test_the_unit_is_confined(site, namespace):
    shop = serving(namespace, A)
    inside = f"nsenter --mount --target {shop.systemctl('show --value -p MainPID')}"
    for directory in "/etc/rollcall", site.host.etc:
        site.host.run(f"touch {directory}/host.token")
        assert "No such file" in site.host.refusal(f"{inside} cat {directory}/host.token")
    site.host.run(f"systemd-analyze security --threshold=40 {shop.unit}")


def test_an_idle_unit_waits_instead_of_polling(site, namespace):
    def listings():
        lines = site.kubectl("get", "--raw", "/metrics").splitlines()
        wanted = ("apiserver_request_total{", 'resource="endpointslices"', 'scope="namespace"', 'verb="LIST"')
        return sum(int(line.split()[-1]) for line in lines if all(part in line for part in wanted))

    serving(namespace, A)
    start, before = time.monotonic(), listings()
    assert before > 0
    stays(lambda: site.addresses("web") == {A}, 5)
    assert listings() - before <= 1 + (time.monotonic() - start) // 10


def test_200_pods_keep_their_ids_and_drains_while_others_change(site, namespace):
    pods = [f"10.244.3.{n}" for n in range(1, 201)]
    shop = serving(namespace, *pods)
    drained = re.search(r"k8s-\w+-10-244-3-200-8080-\w+", site.host.run("rollcall ls web"))[0]
    site.host.run(f"rollcall drain web {drained}")
    for n in range(5):
        pods[n] = f"10.244.4.{n + 1}"
        shop.apply(endpoint_slice("app", *pods))
        start = time.monotonic()
        site.wait_addresses("web", *pods[:-1])
        print(f"DNS followed after {time.monotonic() - start:.2f} s")


def test_a_name_has_at_most_1000_addresses(site, namespace):
    pods = [f"10.244.{10 + n // 250}.{1 + n % 250}" for n in range(1001)]
    shop = namespace()
    shop.apply(endpoint_slice("app", *pods[:1000]), endpoint_slice("app", pods[1000], number=2))
    shop.start("web app\n")
    shop.wait_status("Ready addresses: 1000; warning: web is limited to 1000 addresses")
    wait_until(lambda: len(site.addresses("web")) == 1000)


def test_the_script_for_another_inventory(site):
    script = "/usr/local/bin/inventory"
    site.host.path(script).write_text(INVENTORY)
    site.host.run(f"chmod +x {script}; echo 127.0.0.1 inventory.example.com >>/etc/hosts")
    response = {"body": json.dumps([{"ip": A}, {"ip": B}])}
    with web_server(site, response):
        site.host.run(script)
        site.wait_addresses("cache", A, B)
        for status, body in (500, "[]"), (200, ""), (200, '[{"name": "c"}]'):
            response.update(status=status, body=body)
            site.host.refusal(script)
        assert B in site.host.run("cat /etc/rollcall/services.d/cache.json")
        response.update(status=200, body=json.dumps([{"ip": B}]))
        site.host.run(script)
        site.wait_addresses("cache", B)
