"""Fixtures for the system tests, which run the built rollcalld with real clients.

`server` starts servers on free ports, and checks that they exit with status 0 and without a sanitizer report:

    def test_a_service_is_found(server):
        s = server(options={"dns.ttl": 3})
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert s.query_records("web.service.local", "A") == ["10.0.0.1"]

See tests/lib/python/rollcall_server.py for the Server API. ROLLCALLD and ROLLCALL give the paths of the programs. They
are set by tests/system/run, which `make check` calls.

A response may omit instances that are in a subnet of the test machine. To see which instances are served, query
all.web.service.local.

The directories mirror src; clients/ tests third-party programs against the whole server. A test module can import from
its own directory, tests/lib/python and tests/lib/fakes, but never from another test module. Python identifies these
modules by file name, so file names must be unique across the directories."""

import contextlib
import errno
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile

import pytest

for directory in ("../lib/python", "../lib/fakes"):
    sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), directory))
pytest.register_assert_rewrite("checked_service", "http_client", "saturation", "store_kills", "upgrade")

import agent_process  # noqa: E402
import cluster as real_cluster  # noqa: E402
import descriptors  # noqa: E402
import hosts  # noqa: E402
import outcomes  # noqa: E402
import rollcall_server  # noqa: E402
import tools  # noqa: E402
from fake_systemd_host import FakeSystemdHost  # noqa: E402
from lone_host import LoneHost  # noqa: E402
from old_release import old_programs  # noqa: E402

TEST_SECONDS = 400  # catches hung tests; individual waits time out in tests/lib/python/waiting.py

# A test with one of these markers runs only if the -m expression names the marker.
OPT_IN_MARKERS = {
    "soak": "takes too long for `make check`; run by `make soak`",
    "interop": "needs programs from conda-forge; run by `make check-interop`",
    "engines": "runs Docker and Podman; run by `make check-engines` or `make check-agent`",
    "newest": "needs Docker 28 and Podman 5; run by `make check-newest`",
}

# ROLLCALL_TESTS=core leaves out the tests that have one of these markers, directories or fixtures.
NOT_CORE = {"third_party", "extended", "cluster", "sync", "previous_release"}

internal_errors = []

# Python's HTTP and SMTP servers look up their own name, and would wait for this machine's name server.
socket.getfqdn = lambda name="": name or "localhost"

if pytest.__version__.startswith("6."):  # for tests/install/oldest
    pytest.Item.path = property(lambda item: pathlib.Path(item.fspath))


def pytest_configure(config):
    # Shells ignore SIGINT in background jobs, and child processes inherit that. Installing a handler makes children
    # start with the default action, so that tests can interrupt them.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    config.addinivalue_line("markers", "seconds(n): the test may take n seconds; the longest tests start first")
    config.addinivalue_line("markers", "third_party: tests a browser, a third-party client or a test tool; "
                            "other tests cover the same server code, so sanitizer runs omit it")
    config.addinivalue_line("markers", "extended: is slow or needs further programs, so it is not a core test")
    config.addinivalue_line("markers", "costly: takes seconds of CPU time, so CI runs only a sample of these tests")
    config.addinivalue_line("markers", "no_sanitizer: does not apply to a sanitizer build")
    config.addinivalue_line("markers", "ipv6: needs the address ::1, which many containers lack")
    config.pluginmanager.register(descriptors)
    config.pluginmanager.register(outcomes)
    for name, description in OPT_IN_MARKERS.items():
        config.addinivalue_line("markers", f"{name}: {description}")
    if not os.access(os.environ.get("ROLLCALLD", ""), os.X_OK):
        raise pytest.UsageError("ROLLCALLD must name the built server; run tests/system/run, or make check")


def pytest_runtest_setup(item):
    if item.get_closest_marker("ipv6"):
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            pytest.skip("the loopback interface has no IPv6 address")


def pytest_internalerror(excrepr):
    internal_errors.append(excrepr)


@pytest.hookimpl(tryfirst=True)
def pytest_sessionfinish(session):
    """Fails the run after an internal error in a worker. pytest-xdist might otherwise exit with status 0."""
    if internal_errors:
        session.exitstatus = pytest.ExitCode.INTERNAL_ERROR


def time_limit_s(item):
    marker = item.get_closest_marker("seconds")
    return marker.args[0] if marker else 0


def shares_a_fixture(item):
    """Returns whether the test uses a module-scoped fixture."""
    return any(f.scope == "module" for fs in item._fixtureinfo.name2fixturedefs.values() for f in fs)


def has_sanitizer():
    with open(os.environ["ROLLCALLD"], "rb") as program:
        return re.search(rb"__[at]san_init", program.read()) is not None


def is_selected(config, item):
    traits = {item.path.parent.name, *item.fixturenames, *(marker.name for marker in item.iter_markers())}
    if os.environ.get("ROLLCALL_TESTS") == "core" and traits & NOT_CORE:
        return False
    if "previous_release" in traits and os.environ.get("ROLLCALL_TEST_OLD_RELEASE") == "none":
        return False
    if "no_sanitizer" in traits and has_sanitizer():
        return False
    return all(name in config.option.markexpr for name in OPT_IN_MARKERS if item.get_closest_marker(name))


def sample(items):
    """With ROLLCALL_TESTS_ONE_IN=N, keeps only every Nth costly test, starting where the seed says. In a sanitizer
    build, all tests are costly."""
    one_in = int(os.environ.get("ROLLCALL_TESTS_ONE_IN", 1))
    costly = items if has_sanitizer() else [item for item in items if item.get_closest_marker("costly")]
    first = int(os.environ.get("ROLLCALL_SEED", 0)) % one_in
    return set(items) - set(costly) | set(costly[first::one_in])


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Deselects tests that do not apply. In a parallel run, starts the longest tests first and keeps tests that share
    a fixture on one worker."""
    selected = sample([item for item in items if is_selected(config, item)])
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = [item for item in items if item in selected]
    if "PYTEST_XDIST_WORKER" not in os.environ:
        return
    items.sort(key=lambda item: (-time_limit_s(item), not shares_a_fixture(item)))
    for item in filter(shares_a_fixture, items):
        item.add_marker(pytest.mark.xdist_group(item.path.stem))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item):
    """Applies a timeout to each test and its fixtures, so that a hung server fails only that test."""
    seconds = max(time_limit_s(item), TEST_SECONDS)

    def on_timeout(_number, _frame):
        pytest.fail(f"the test took more than {seconds} s")

    before = signal.signal(signal.SIGALRM, on_timeout)
    signal.alarm(seconds)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, before)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed:
        for s in getattr(item, "rollcall_servers", []) + getattr(item.getparent(pytest.Module), "rollcall_servers", []):
            report.sections.append((f"log of {' '.join(s.command)}", "\n".join(s.log().splitlines()[-40:])))


def server_factory(node):
    servers = node.rollcall_servers = []

    def make(*args, **kw):
        s = rollcall_server.Server(*args, **kw)
        servers.append(s)
        return s.start()

    yield make
    errors = []
    for s in servers:
        try:
            s.stop()
        except rollcall_server.ServerError as error:
            errors.append(str(error))
        s.clean()
    servers.clear()
    if errors:
        pytest.fail("\n".join(errors), pytrace=False)


@pytest.fixture
def public_program(monkeypatch):
    """Copies rollcalld to a world-readable directory so that another user can run it. List it before `server`."""
    with tempfile.TemporaryDirectory(prefix="rollcall-bin-") as directory:
        os.chmod(directory, 0o755)
        monkeypatch.setenv("ROLLCALLD", shutil.copy(os.environ["ROLLCALLD"], directory))
        yield


@pytest.fixture
def previous_release():
    """The directory with its programs. The value "none" of the variable deselects the tests that use it."""
    if not os.environ.get("ROLLCALL_TEST_OLD_RELEASE"):
        pytest.skip("ROLLCALL_TEST_OLD_RELEASE is not set; run make check-compatibility")
    return old_programs()


@pytest.fixture
def boot():
    """Returns a function that takes host names, and returns new FakeSystemdHosts. A name keeps its address."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    if not all(map(tools.find, ("etcd", "etcdctl", "jq"))):
        pytest.skip("apt-get install etcd-server etcd-client jq")
    network, namespaces, booted = hosts.Hosts(0), {}, []

    def start(*names):
        for name in names:
            if name not in namespaces:
                namespaces[name] = hosts.Namespace()
                network.add(namespaces[name])
            booted.append(FakeSystemdHost(name, namespaces[name]))
        return booted[-len(names):]

    yield start
    for host in booted:
        host.power_off()
    network.close()


@pytest.fixture
def small_disk(tmp_path):
    """A file system of 1 MB that a test may fill."""
    directory = tmp_path / "disk"
    directory.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=1m,nr_inodes=100", "rollcall-test", directory]
    if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
        pytest.skip("cannot mount a tmpfs")
    yield directory
    subprocess.run(["umount", "-l", directory], check=True)


@pytest.fixture
def server(request):
    """Starts servers for one test."""
    yield from server_factory(request.node)


@pytest.fixture(scope="module")
def module_server(request):
    """Starts servers that are shared by the read-only tests of a module."""
    yield from server_factory(request.node)


@pytest.fixture
def start_agent(request, server, tmp_path):
    """start_agent(server, *args) runs `rollcall agent`; see tests/lib/python/agent_process.py. Agents stop before the
    servers do."""
    agents = []

    def make(target, *args, **kw):
        agents.append(agent_process.Agent(target, tmp_path, *args, **kw))
        return agents[-1].start()

    yield make
    for agent in agents:
        print(f"log of {' '.join(agent.command)}:\n{agent.log()[-4000:]}")
    statuses = [agent.stop() for agent in agents]
    assert not any(statuses), f"exit statuses of the agents: {statuses}"


@pytest.fixture
def cluster(request):
    """Starts clusters on a real etcd; see tests/lib/python/cluster.py."""
    clusters = []

    def make(*args, **kw):
        c = real_cluster.Cluster(*args, **kw)
        clusters.append(c)
        request.node.rollcall_servers = c.nodes
        return c.start()

    yield make
    errors = [error for c in clusters for error in c.stop()]
    request.node.rollcall_servers = []  # their logs are about to be deleted
    for c in clusters:
        c.clean()
    if errors:
        pytest.fail("\n".join(errors), pytrace=False)


@pytest.fixture
def start_network():
    """start_network(n) returns n connected hosts, and moves the test to the first; see tests/lib/python/hosts.py."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        def make(count):
            network = stack.enter_context(contextlib.closing(hosts.Hosts(count)))
            stack.enter_context(network[0])
            return network

        yield make


@pytest.fixture
def free_port_53():
    """Moves the test away from this machine's name servers. Without namespaces, skips it if one takes all addresses."""
    if hosts.skip_reason() is None:
        with contextlib.closing(hosts.Namespace()) as network, network:
            network.run("ip", "link", "set", "lo", "up")
            yield
        return
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # Other workers probe too.
        try:
            probe.bind(("127.0.0.60", 53))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                pytest.skip("port 53 is in use, and namespaces are not permitted")
    yield


@pytest.fixture
def lone_host(tmp_path):
    """Moves the test to an isolated host, whose files are in `tmp_path`; see tests/lib/python/lone_host.py."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(LoneHost(str(tmp_path))) as host, host:
        yield host
