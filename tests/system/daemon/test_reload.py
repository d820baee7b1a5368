"""Reload on SIGHUP: reloadable options, options that require a restart, and invalid files."""

import os
import signal
import subprocess
import tempfile

import dns.rcode
import pytest
import redis

from waiting import TIMEOUT_S, wait_until

ZONE = "$TTL 60\nwww A 192.0.2.1\n"


class ReloadableServer:
    """A server with a configuration and a zone file that a test rewrites."""

    def __init__(self, server, zone=ZONE, **options):
        self.make = server
        self.options = {"dns": {"zone_file": "zone"}, **options}
        self.s = None
        self.server(zone)

    def text(self):
        return "".join(f"[{section}]\n" + "".join(f"{k} = {v}\n" for k, v in keys.items())
                       for section, keys in self.options.items())

    def server(self, zone):
        self.directory = tempfile.TemporaryDirectory(prefix="rollcall-test-")
        self.zone_path = f"{self.directory.name}/zone"
        self.options["dns"]["zone_file"] = self.zone_path
        self.write_zone(zone)
        self.s = self.make(config=self.text(), options={"registry.lease_default": None})

    def write_zone(self, text):
        with open(self.zone_path, "w", encoding="utf-8") as f:
            f.write(text)

    def set(self, section, **keys):
        self.options.setdefault(section, {}).update(keys)

    def reload(self, event="event=reloaded"):
        count = sum(event in line for line in self.s.log().splitlines())
        self.s.write("rollcalld.conf", self.text())
        self.s.signal(signal.SIGHUP)
        return self.s.wait_log(event, count + 1)[-1]


@pytest.fixture
def site(server):
    return ReloadableServer(server)


def ttl(s, name):
    return s.query(name).answer[0].ttl


def test_zone_files_are_reloaded(site):
    s = site.s
    assert s.query_records("www.service.local") == ["192.0.2.1"]
    site.write_zone("$TTL 60\nwww A 192.0.2.2\nnew A 192.0.2.3\n")
    site.reload()
    assert s.query_records("www.service.local") == ["192.0.2.2"] and \
        s.query_records("new.service.local") == ["192.0.2.3"]
    site.write_zone("$TTL 60\nnew A 192.0.2.3\n")
    site.reload()
    assert s.dns.rcode("www.service.local") == "NXDOMAIN"


def test_static_name_hides_a_service_until_removed(site):
    s = site.s
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.query_records("web.service.local") == ["10.0.0.1"]
    site.write_zone(ZONE + "web A 192.0.2.9\n")
    site.reload()
    assert s.query_records("web.service.local") == ["192.0.2.9"]
    s.wait_log("event=service_hidden service=web")
    with pytest.raises(redis.ResponseError, match="BADARG"):
        s.call("REGISTER", "web", "10.0.0.2", 80)
    site.write_zone(ZONE)
    site.reload()
    assert s.query_records("web.service.local") == ["10.0.0.1"]


def test_policies_and_ttl(site):
    s = site.s
    s.call("REGISTER", "web", "127.1.0.1", 80, "TTL", "1h")  # these sort alike on every host
    s.call("REGISTER", "web", "127.1.0.2", 80, "TTL", "1h")
    assert ttl(s, "web.service.local") == 1 and len(s.query_records("web.service.local")) == 2
    site.set("dns", ttl="40s")
    site.set("service web", answer="one")
    site.reload()
    assert ttl(s, "web.service.local") == 40 and len(s.query_records("web.service.local")) == 1
    del site.options["service web"]
    site.reload()
    assert len(s.query_records("web.service.local")) == 2


def test_domains(server):
    """Services appear under the new domains. Zone files are matched to domains by position."""
    site = ReloadableServer(server)
    s = site.s
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    site.set("dns", domain="internal.example, service.local", zone_file=site.zone_path)
    site.reload()
    assert s.query_records("web.internal.example") == s.query_records("web.service.local") == ["10.0.0.1"]
    assert s.query_records("www.internal.example") == ["192.0.2.1"] and s.dns.rcode("www.service.local") == "NXDOMAIN"
    assert "event=restart_needed" not in s.log()
    site.set("dns", domain="internal.example")
    site.reload()
    assert s.dns.rcode("web.service.local") == "REFUSED" and s.query_records("web.internal.example") == ["10.0.0.1"]


@pytest.mark.invariant
def test_allow_list_is_reloaded(site):
    s = site.s
    assert s.dns.rcode("www.service.local") == "NOERROR"
    site.set("dns", allow="192.0.2.0/24")
    site.reload()
    wait_until(lambda: s.dns.rcode("www.service.local") == "REFUSED", what="the workers have the new list")
    site.set("dns", allow="127.0.0.0/8")
    site.reload()
    wait_until(lambda: s.dns.rcode("www.service.local") == "NOERROR", what="the workers have the new list")


def test_lease_bounds(site):
    s = site.s
    site.set("registry", lease_default="7s", lease_max="60s")
    site.reload()
    assert s.call("REGISTER", "web", "10.0.0.1", 80)[1] == 7
    with pytest.raises(redis.ResponseError, match="TTL"):
        s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "61s")


@pytest.mark.invariant
def test_password_takes_effect_and_changes(site):
    s = site.s
    password = s.write("password", "first\n")
    os.chmod(password, 0o600)
    site.set("registry", password_file=password)
    site.reload()
    with pytest.raises(redis.AuthenticationError):
        s.redis().execute_command("LIST")
    assert s.redis(password="first").execute_command("LIST") == []
    s.write("password", "second\n")
    site.reload()
    with pytest.raises(redis.AuthenticationError):
        s.redis(password="first").execute_command("LIST")
    assert s.redis(password="second").execute_command("LIST") == []


def test_log_level_is_reloaded(site):
    s = site.s
    site.set("server", log_level="error")
    site.s.write("rollcalld.conf", site.text())
    s.signal(signal.SIGHUP)
    wait_until(lambda: int(s.redis().execute_command("INFO", "server")["reloads"]) == 1, what="the reload completes")
    s.call("REGISTER", "quiet", "10.0.0.1", 80)
    assert "service=quiet" not in s.log()


@pytest.mark.parametrize("break_it", ["unknown key", "bad zone", "no zone", "unsafe password", "bad script user"])
def test_invalid_configuration_changes_nothing(site, break_it):
    s = site.s
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    site.set("dns", ttl="40s")
    if break_it == "unknown key":
        site.set("dns", tttl="3s")
    elif break_it == "bad zone":
        site.write_zone("www A not-an-address\n")
    elif break_it == "no zone":
        site.set("dns", zone_file=site.zone_path + "-missing")
    elif break_it == "unsafe password":
        os.chmod(s.write("password", "x\n"), 0o666)
        site.set("registry", password_file=s.path("password"))
    else:
        site.set("script disk", command="/bin/true", user="no-such-user")
    line = site.reload("event=reload_failed")
    assert "reason=" in line
    assert ttl(s, "web.service.local") == 1
    assert s.query_records("www.service.local") == ["192.0.2.1"]
    site.options["dns"] = {"zone_file": site.zone_path, "ttl": "40s"}
    site.options.pop("registry", None)
    site.options.pop("script disk", None)
    site.write_zone(ZONE)
    site.reload()
    assert ttl(s, "web.service.local") == 40


def test_options_that_need_a_restart_are_logged(site):
    site.set("server", workers=3)
    site.set("dns", ttl="40s")
    site.reload()
    line, = site.s.wait_log("event=restart_needed")
    assert "server.workers" in line and "ttl" not in line
    site.reload()
    site.s.wait_log("event=restart_needed", 2)


@pytest.mark.invariant
def test_registrations_watches_and_connections_survive(site):
    s = site.s
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    listener = s.redis().pubsub()
    listener.subscribe("web")
    assert listener.get_message(timeout=TIMEOUT_S)["type"] == "subscribe"
    with s.dns.tcp() as tcp:
        tcp.query("web.service.local")
        for _ in range(5):
            site.reload()
        assert tcp.query("web.service.local").rcode() == dns.rcode.NOERROR
    s.call("REGISTER", "web", "10.0.0.2", 80)
    wait_until(lambda: (listener.get_message(timeout=1) or {}).get("type") == "message",
               what="the subscription still receives changes")
    assert sorted(s.query_records("all.web.service.local")) == ["10.0.0.1", "10.0.0.2"]


def reload_and_wait(s):
    return subprocess.Popen([s.program, "--reload", str(s.pid)], stderr=subprocess.PIPE, text=True)


def reload_error(s):
    return reload_and_wait(s).communicate(timeout=TIMEOUT_S)[1]


@pytest.mark.parametrize("name", ["zone", "included"])
def test_an_emptied_zone_file_fails_the_reload(server, name):
    files = {"zone": "$INCLUDE included\n$INCLUDE spare\n", "included": "a A 192.0.2.1\n", "spare": ""}
    s = server(files=files, config="[dns]\nzone_file = {directory}/zone\n")
    assert reload_error(s) == ""
    for blank in "", "\ufeff \r\n\n":
        s.write(name, blank)
        assert f"{s.path(name)}: the zone file is empty; to delete all its records, leave a comment" in reload_error(s)
        assert s.query_records(s.name("a")) == ["192.0.2.1"]

    for text in "; no records\n", "":  # A file without records may become empty.
        s.write(name, text)
        assert reload_error(s) == "" and s.query_records(s.name("a")) == []
    s.restart()


def test_no_change_of_a_zone_is_missed(server):
    files = {"one/zone": "a A 192.0.2.1\n$INCLUDE sub/outer\n", "one/sub/outer": "$INCLUDE inner\n",
             "one/sub/inner": "b A 192.0.2.1\n", "two": "a A 192.0.2.5\n$INCLUDE sub/outer\n"}
    config = "[dns]\nzone_file = {directory}/one/zone\n"
    s = server(files=files, config=config)

    def records_after_reload():
        assert reload_error(s) == ""
        return s.query_records(s.name("a")) + s.query_records(s.name("b"))

    def edit_unseen(name, old, new):
        before = os.stat(s.path(name))
        s.write(name, files[name].replace(old, new))
        os.utime(s.path(name), ns=(before.st_atime_ns, before.st_mtime_ns))

    assert records_after_reload() == ["192.0.2.1", "192.0.2.1"]
    edit_unseen("one/zone", "2.1", "2.2")
    assert records_after_reload() == ["192.0.2.2", "192.0.2.1"]
    edit_unseen("one/sub/inner", "2.1", "2.3")
    assert records_after_reload() == ["192.0.2.2", "192.0.2.3"]
    s.write("one/inner", "b A 192.0.2.4\n")  # The directory of the main file is searched first.
    assert records_after_reload() == ["192.0.2.2", "192.0.2.4"]
    os.symlink(s.path("two"), s.path("link"))
    os.replace(s.path("link"), s.path("one/zone"))
    assert records_after_reload() == ["192.0.2.5", "192.0.2.4"]
    s.write("rollcalld.conf", config.format(directory=s.directory) + "ttl = 9\n")
    assert records_after_reload() and ttl(s, s.name("a")) == 9
    os.remove(s.path("one/sub/outer"))
    assert "cannot include" in reload_error(s)


def test_a_host_leaves_no_trace_at_a_name_of_the_zone(site):
    s, name = site.s, "h1.node.service.local"
    site.write_zone('h1.node TXT "rack 1"\n')
    site.reload()
    s.register_host("h1", "10.0.0.1")
    for negative_ttl in 7, 8:  # Each makes a new snapshot, with the same zone.
        assert s.query_records(name) == ["10.0.0.1"] and s.query_records(name, "TXT") == ['"rack 1"']
        site.set("dns", negative_ttl=negative_ttl)
        site.reload()
    s.call("DEREGISTER", "agent", "h1")
    wait_until(lambda: s.query_records(name) == [])
    site.set("dns", negative_ttl=9)
    site.reload()
    assert s.query_records(name) == [] and s.query_records(name, "TXT") == ['"rack 1"']


def test_the_server_works_during_a_slow_reload_and_loads_again_for_a_later_request(server):
    s = server(config="[dns]\nttl = 2\n")
    path = s.path("rollcalld.conf")
    os.remove(path)
    os.mkfifo(path)
    s.signal(signal.SIGHUP)
    with open(path, "w", encoding="utf-8") as slow:  # This waits until the server reads it.
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert ttl(s, s.name("web")) == 2
        os.remove(path)
        s.write("rollcalld.conf", "[dns]\nttl = 4\n")
        request = reload_and_wait(s)
        wait_until(lambda: any("reload/" in line and f"/{s.pid}" in line and " 03 " in line
                               for line in open("/proc/net/unix", encoding="utf-8")))
        s.call("PING")
        slow.write("[dns]\nttl = invalid\n")
    assert request.communicate(timeout=TIMEOUT_S)[1] == "" and ttl(s, s.name("web")) == 4
    assert "event=reload_failed" in s.log()


def test_a_stop_ends_a_slow_reload_with_the_reason(server):
    s = server(config="[dns]\nttl = 2\n")
    path = s.path("rollcalld.conf")
    os.remove(path)
    os.mkfifo(path)
    request = reload_and_wait(s)
    with open(path, "w", encoding="utf-8"):  # This waits until the server reads it.
        s.signal(signal.SIGTERM)
        assert "the server has stopped" in request.communicate(timeout=TIMEOUT_S)[1] and request.returncode != 0
