"""DNS needs no token, so TXT records and the zones that other name servers load have only the listed metadata."""

import pathlib

import dns.zone
import pytest

from cli_process import CliProcess
from http_client import register as register_with_consul
from waiting import wait_until

META = {"version": "2", "commit": "4f2a", "vers": "hunter2", "version_key": "hunter2", "password": "hunter2"}
LISTED = {"version=2", "commit=4f2a"}


def register(s):
    s.cli("register", "web", "10.0.0.1", 80, "--id", "a", "--ttl", 0, *(f"--meta={k}={v}" for k, v in META.items()))


def strings(records):
    return {text.decode() for record in records for text in record.strings} - {""}


def in_dns(s):
    return strings(s.query("a.web.service.local", "TXT").answer[0])


def in_zone(text, domain="service.local"):
    return strings(dns.zone.from_text(text, origin=domain).get_rdataset("a.web", "TXT"))


def test_metadata_is_not_in_dns_by_default(server):
    s = server()
    register(s)
    register_with_consul(s, "api", ID="b", Address="10.0.0.2", Meta=META)
    assert s.query_records("b.api.service.local") == ["10.0.0.2"]
    for name in "a.web", "b.api":
        for kind in "TXT", "ANY":
            assert "hunter2" not in s.query(s.name(name), kind).to_text()
    assert "hunter2" not in s.cli("export", "--format", "zone").stdout
    assert "hunter2" in s.cli("ls", "web", "--json").stdout


@pytest.mark.parametrize("keys, shown", [("version, commit", LISTED), (",commit\tversion,", LISTED),
                                         ("*", {f"{k}={v}" for k, v in META.items()})])
def test_listed_keys_are_in_dns_and_in_every_exported_zone(server, keys, shown):
    s = server(config=f"[dns]\ntxt_meta = {'x' * 500}, {keys}\n")
    register(s)
    assert in_dns(s) == shown
    for args in [], ["web"]:
        assert in_zone(s.cli("export", "--format", "zone", *args).stdout) == shown
    assert in_zone(s.cli("export", "--format", "zone", "--domain", "other.test").stdout, "other.test") == shown


def test_change_of_the_list_takes_effect_without_a_restart(server):
    s = server()
    register(s)
    path = pathlib.Path(s.path("exported.zone"))
    with CliProcess(s, "--timeout", "1s", "export", "--format", "zone", "--watch", "--output", path, "web"):
        for keys, shown in ("version, commit", LISTED), ("commit", {"commit=4f2a"}):
            s.cli("config", "apply", "-", stdin=f"[dns]\ntxt_meta = {keys}\n")
            assert in_dns(s) == shown
            wait_until(lambda: path.exists() and in_zone(path.read_text()) == shown)


def test_token_for_one_service_exports_its_listed_keys(server):
    s = server(options={"dns.txt_meta": "version, commit"})
    register(s)
    admin = s.path("admin.token")
    s.cli("-s", f"unix:{s.unix_path}", "token", "create", "ops", "admin", "--yes", "--output", admin)
    s.cli("--token-file", admin, "token", "create", "reader", "read=web", "--output", s.path("token"))
    assert in_zone(s.cli("--token-file", s.path("token"), "export", "--format", "zone").stdout) == LISTED
