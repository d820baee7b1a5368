"""An option that only earlier releases had causes a warning, and stops nothing."""

import os
import signal
import subprocess

from waiting import wait_until

CONFIG = "[dns]\nprotect_threshold = 50\n[service web]\nprotect_time = 1h\n"


def warnings(s):
    return [line for line in s.log().splitlines() if "level=warn event=option_removed" in line]


def test_server_starts_and_reloads_and_warns_once(server):
    s = server(config=CONFIG, options={"dns.protect_time": "1m"})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    s.write("rollcalld.conf", CONFIG + "ttl = 7s\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: s.query(s.name("web")).answer[0].ttl == 7)
    s.stop()
    places = [":2: [dns] protect_threshold", "environment: [dns] protect_time", ":4: [service web] protect_time"]
    assert len(warnings(s)) == len(places)
    for place, line in zip(places, warnings(s)):
        assert place in line and "on_empty = all" in line


def test_configuration_check_names_the_replacement(tmp_path):
    path = tmp_path / "rollcalld.conf"
    path.write_text(CONFIG)
    done = subprocess.run([os.environ["ROLLCALLD"], "--dev", "-t", "-c", path], capture_output=True, text=True,
                          check=True)
    assert "[service web] protect_time has been removed" in done.stderr and "on_empty = all" in done.stderr


def test_shared_settings_can_keep_and_drop_the_option(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for text in CONFIG, CONFIG + "ttl = 7s\n":
        s.cli("config", "apply", s.write("shared.conf", text))
    wait_until(lambda: s.query(s.name("web")).answer[0].ttl == 7)
    assert "shared settings" in warnings(s)[0]
    assert "protect_time" in s.cli("config", "show").stdout
    s.cli("config", "apply", "--force", s.write("shared.conf", "[service web]\nttl = 7s\n"))
    assert "protect" not in s.cli("config", "show").stdout
