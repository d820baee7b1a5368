"""A host whose resolver the previous release has set up keeps its lookups and its settings through an upgrade.

The packages are imitated. The part "upgrade_packages" of `make check-resolver` installs real ones."""

import re
import shutil
from pathlib import Path

import pytest

from resolver_site import DISABLE, ENABLE, LAB_DNS, RESOLV_CONF, ROUTER, WEB, WEB_ADDRESS, ResolverSite
from source_tree import source_path
from systemd_host import BUILD
from upstream import failed
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

UNITS = "rollcall-resolver.service", "rollcall-relay.service"
RESTART = "systemctl daemon-reload\n" + "".join(f"systemctl try-restart {unit}\n" for unit in UNITS)
UPGRADE = "rollcall resolver upgrade"
OWN_SETTINGS = f"[forward lab.example]\nupstreams = {LAB_DNS}\n"
# Records each round. With a single attempt, a lost query shows as a failure.
LOOK_UP = f"""export RES_OPTIONS=attempts:1
while sleep 0.05; do
    getent ahostsv4 {WEB} >/dev/null && getent ahostsv4 wiki.corp.example >/dev/null && echo ok || echo failed
done >/run/lookups
"""


def unpack(site, build, package):
    """Like dpkg and install(1), replaces each file, so that a running process keeps the old one."""
    files = {name: f"/usr/local/bin/{name}" for name in ("rollcall", "rollcall-resolver")}
    if package == "core":
        files = {f"contrib/systemd/{unit}": f"/usr/lib/systemd/system/{unit}" for unit in UNITS}
        for unit in UNITS:
            program = re.search(r"^ExecStart=(\S+)", (BUILD / "contrib/systemd" / unit).read_text(), re.MULTILINE)[1]
            files[Path(program).name] = program
    for source, target in files.items():
        shutil.copy(Path(build) / source, site.host.path(f"{target}.new"))
        site.host.run(f"mv {target}.new {target}")


def configure(site, package):
    postinst = Path(source_path("contrib/debian/rollcall-server-core.postinst")).read_text()
    script = UPGRADE if package == "client" else "set -- configure 1\n" + postinst.replace("#DEBHELPER#", RESTART)
    output = site.host.run(f"exec 2>&1; {script}")
    assert "cannot" not in output and "warning" not in output


def install(site, *packages):
    for package in packages:
        unpack(site, BUILD, package)
    for package in packages:
        configure(site, package)


def make_install(site):
    for package in "client", "core":
        unpack(site, BUILD, package)
    site.host.run(RESTART + UPGRADE)


@pytest.fixture
def site(server, tmp_path, previous_release):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        if f"\netc={site.host.etc}\n" not in Path(previous_release, "rollcall-resolver").read_text():
            pytest.skip("the previous release is built for another prefix")
        site.start_server("[dns]\ndomain = service.local, Service.Internal\n")
        for package in "client", "core":
            unpack(site, previous_release, package)
        site.host.run("systemctl daemon-reload")
        site.write(f"{site.host.etc}/resolver/conf.d/own.conf", OWN_SETTINGS)
        yield site


def settings(site):
    """Returns the files of the set-up, without the stamps."""
    return site.host.run(f"""cd {site.host.etc}/resolver; grep -s '' rollcalld.conf routes name-servers conf.d/* \
        {RESOLV_CONF}* /etc/dhcp/*/* /etc/systemd/{{resolved.conf.d,network/*.d,system-preset}}/* || :""")


def enable_outdated(site):
    """The two releases may generate the same files, which would leave an upgrade nothing to do."""
    site.host.run(f"{ENABLE}; echo '# outdated' >>{site.host.etc}/resolver/rollcalld.conf")


def show_pid(site, unit):
    return site.host.run(f"systemctl show -P MainPID {unit}")


def assert_works_as_local_resolver(site):
    """An ordinary rollcalld would cache other names, and let systemd-resolved cache those of services."""
    assert site.resolves("web.service.internal", WEB_ADDRESS) and site.resolves("scope.lab.example", "10.98.0.1")
    for address in "10.99.0.90", "10.99.0.91":
        site.server.call("REGISTER", "moving", address, 80, "ID", "only", "TTL", 0)
        assert site.resolves("moving.service.local", address)
        site.server.call("DEREGISTER", "moving", "only")
    before = site.name_servers[ROUTER].names().count("nas.home.arpa.")
    site.host.run("dig @127.0.0.80 nas.home.arpa nas.home.arpa")
    assert site.name_servers[ROUTER].names().count("nas.home.arpa.") == before + 2


def count_rounds(site):
    return len(site.host.path("/run/lookups").read_text().split())


WAYS = {
    "client first": [lambda site: install(site, "client"), lambda site: install(site, "core")],
    "core first": [lambda site: install(site, "core"), lambda site: install(site, "client")],
    "together": [lambda site: install(site, "client", "core")],
    "make install": [make_install],
}


@pytest.mark.parametrize("way, manager", [
    ("client first", "resolved"), ("core first", "resolved"), ("together", "file"), ("make install", "file"),
    pytest.param("client first", "file", marks=pytest.mark.soak),
    pytest.param("core first", "file", marks=pytest.mark.soak),
    pytest.param("together", "resolved", marks=pytest.mark.soak),
    pytest.param("make install", "resolved", marks=pytest.mark.soak)])
def test_no_lookup_fails_and_the_files_become_those_of_enable(site, way, manager):
    if manager == "resolved":
        site.start_resolved()
    enable_outdated(site)
    old, resolved_pid = settings(site), show_pid(site, "systemd-resolved")
    site.write("/etc/look_up.sh", LOOK_UP)
    site.start_unit("lookups", "sh /etc/look_up.sh")
    wait_until(lambda: site.host.path("/run/lookups").exists() and count_rounds(site) > 0)

    for step in WAYS[way]:
        assert settings(site) == old  # One package alone leaves them.
        step(site)
        assert_works_as_local_resolver(site)
    rounds = count_rounds(site)
    wait_until(lambda: count_rounds(site) > rounds + 1)
    assert "failed" not in site.host.path("/run/lookups").read_text()
    assert show_pid(site, "systemd-resolved") == resolved_pid

    assert site.host.run(f"{UPGRADE} 2>&1; rollcall resolver check") == ""
    assert site.host.run(f"{ENABLE} 2>&1") == "Nothing has changed.\n"
    site.host.run(DISABLE)
    assert site.resolves("wiki.corp.example", "10.99.0.1")


def upgrade_client_and_enable(site):
    install(site, "client")
    site.start_server("[dns]\ndomain = service.local, service.internal, third.internal\n")
    site.host.run(ENABLE)
    assert site.resolves("web.third.internal", WEB_ADDRESS)


def omit_the_restart(site):
    for package in "client", "core":
        unpack(site, BUILD, package)
    site.host.run(f"{UPGRADE} 2>&1; systemctl reload rollcall-resolver; {ENABLE}")


def keep_a_copy_of_the_unit(site):
    site.host.run("cp /usr/lib/systemd/system/rollcall-resolver.service /etc/systemd/system")
    make_install(site)


@pytest.mark.parametrize("half_upgrade", [upgrade_client_and_enable, omit_the_restart, keep_a_copy_of_the_unit])
def test_a_partly_upgraded_resolver_does_not_cache(site, half_upgrade):
    site.start_resolved()
    site.host.run(ENABLE)
    half_upgrade(site)
    assert_works_as_local_resolver(site)


def test_a_new_set_up_works_with_programs_of_two_releases(site):
    install(site, "client")
    site.host.run(ENABLE)
    assert_works_as_local_resolver(site)
    install(site, "core")
    assert_works_as_local_resolver(site)


def test_services_outlast_an_upgrade_during_an_outage_of_the_servers(site):
    enable_outdated(site)
    install(site, "core")
    assert site.resolves(WEB, WEB_ADDRESS)
    site.server.stop()
    site.write(f"{site.host.etc}/resolver/conf.d/later.conf", "[forward]\nserve_stale = 1h\n")  # It needs a reload.
    install(site, "client")
    assert site.resolves(WEB, WEB_ADDRESS)

    site.start_server()
    assert "write the resolver's files" in site.host.run(f"{UPGRADE} 2>&1")  # the reload that was left
    assert site.host.run(f"{UPGRADE} 2>&1") == ""


def test_what_the_operator_has_taken_back_stays_so(site):
    hook = "/etc/dhcp/dhclient-enter-hooks.d/00rollcall"
    site.write(f"{site.host.etc}/resolver/conf.d/cache.conf", "[forward]\nserve_stale = 1h\n")
    site.host.run(f"{ENABLE}; rm {hook}")
    site.list_servers(ROUTER)
    install(site, "client", "core")
    assert not site.host.path(hook).exists() and "127.0.0.80" not in site.host.path(RESOLV_CONF).read_text()

    assert site.host.run("dig +short @127.0.0.80 nas.home.arpa") == "10.99.0.2\n"
    site.name_servers[ROUTER].handler = failed("SERVFAIL")
    assert site.host.run("dig +short @127.0.0.80 nas.home.arpa") == "10.99.0.2\n"
