"""`rollcall run` keeps an unmodified program registered while it runs."""

import os
import signal
import socket
import sys
import time

import pytest
from cli_process import CliProcess
from listing import alerts, listed
from ports import free_port
from processes import children, is_alive
from waiting import lasts, sometimes, wait_until

SERVE = """
import signal, socket, sys, time
delay, on_term = float(sys.argv[2]), sys.argv[3]
if on_term == "exit-5":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(5))
if on_term == "ignore":
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
for number in (signal.SIGHUP, signal.SIGUSR1):
    signal.signal(number, lambda n, _: print("got", signal.Signals(n).name, flush=True))
time.sleep(delay)
s = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("listening", flush=True)
while True:
    s.accept()[0].close()
"""


def run(s, *options, program=None, port=None, delay=0, on_term="default", registry=None):
    """Starts `rollcall run` with `program`, by default a minimal TCP server."""
    port = port or free_port()
    program = program or [sys.executable, "-c", SERVE, str(port), str(delay), on_term]
    return CliProcess(s, "run", "--service", "web", "--port", port, *options, "--", *program, registry=registry)


@pytest.mark.parametrize("program,status", [
    (["true"], 0),
    (["false"], 1),
    (["sh", "-c", "exit 42"], 42),
    (["sh", "-c", "kill -KILL $$"], 128 + signal.SIGKILL),
    (["sh", "-c", "kill -TERM $$"], 128 + signal.SIGTERM),
    (["/nonexistent/program"], 127),
    (["/etc/passwd"], 126),
])
def test_exit_status_is_propagated(server, program, status):
    s = server()
    with run(s, program=program) as cli:
        assert cli.end() == status
    assert s.call("LIST") == []
    assert alerts(s, "web") == ([] if status in (0, 128 + signal.SIGTERM) else ["crashed", "service_down"])


def test_a_failed_start_spares_the_instance_with_the_same_id(server):
    s = server()
    s.call("REGISTER", "web", "127.0.0.9", 80, "ID", "web1")
    with run(s, "--id", "web1", program=["false"]) as cli:
        assert cli.end() == 1
    assert [i["state"] for i in listed(s, "web")] == ["passing"] and alerts(s, "web") == ["crashed"]
    assert "false (exit status 1)" in s.cli("alerts").stdout


def test_registers_once_the_port_is_open(server):
    s = server()
    with run(s, "--ttl", "5s", "--tag", "v1", delay=0.5) as cli:
        cli.wait_error("registered web 127-0-0-1-")
        assert cli.lines() == ["listening"]  # only the child writes to stdout
        assert s.query_records("v1.web.service.local", "A") == ["127.0.0.1"]
        assert cli.terminate() == 0


def test_lease_is_renewed(server):
    s = server()

    def renews():
        """the instance outlives its initial lease"""
        with run(s, "--ttl", "3s") as cli:
            cli.wait_error("registered")
            return lasts(lambda: s.query_records("web.service.local", "A") == ["127.0.0.1"], 4.5)

    sometimes(renews)


def test_child_exit_deregisters_immediately(server):
    s = server()
    port = free_port()
    program = ["sh", "-c",
               f"{sys.executable} -c \"import socket; socket.create_server(('127.0.0.1', {port})).accept()\"; exit 3"]
    with run(s, "--ttl", "1h", program=program, port=port) as cli:
        assert cli.end() in (0, 3)  # the child exits after accepting the port probe
    assert s.query_records("web.service.local", "A") == []


@pytest.mark.parametrize("number, is_crash", [(signal.SIGKILL, True), (signal.SIGTERM, False), (signal.SIGINT, False)])
def test_crash_of_the_child_raises_an_alert(server, number, is_crash):
    s = server()
    with run(s, "--wait-port", 0, program=["sleep", "600"]) as cli:
        cli.wait_error("registered")
        os.kill(children(cli.process.pid)[0], number)
        assert cli.end() == 128 + number
    assert alerts(s, "web") == (["crashed", "service_down"] if is_crash else [])
    assert "failed-start" not in s.cli("alerts").stdout


OTHER = "127.0.0.9"


def with_other_instance(s):
    s.call("REGISTER", "web", OTHER, 80, "ID", "other", "TTL", "1h")
    return s


def is_draining(s):
    return any(i["state"] == "draining" for i in listed(s, "web"))


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_child_is_drained_before_it_is_stopped(server, number):
    s = with_other_instance(server())
    with run(s, "--ttl", "1h", on_term="exit-5") as cli:
        cli.wait_error("registered")
        assert sorted(s.query_records("web.service.local", "A")) == ["127.0.0.1", OTHER]
        began = time.monotonic()
        cli.signal(number)
        s.wait_log("old=passing new=draining")
        assert s.query_records("web.service.local", "A") == [OTHER]
        status = cli.end()
        assert time.monotonic() - began >= 4.9  # the shortest drain time
        assert status == (5 if number == signal.SIGTERM else 128 + signal.SIGINT) or status == 1
    assert [i["id"] for i in listed(s, "web")] == ["other"]


def test_last_instance_is_stopped_at_once(server):
    s = server(options={"dns.ttl": 60})
    with run(s) as cli:
        cli.wait_error("registered")
        began = time.monotonic()
        assert cli.end(signal.SIGTERM) == 0
        assert time.monotonic() - began < 20  # It would otherwise wait for 30 s.
    assert alerts(s, "web") == []


def test_operators_drain_of_the_last_instance_still_waits(server):
    s = with_other_instance(server())
    assert s.call("DRAIN", "web", "other") == 5


def test_drain_wait_limits_the_delay(server):
    s = with_other_instance(server(options={"dns.ttl": 60}))
    with run(s, "--ttl", "1h", "--drain-wait", "0") as cli:
        cli.wait_error("registered")
        assert cli.terminate() == 0


def test_second_signal_skips_the_drain_wait(server):
    s = with_other_instance(server(options={"dns.ttl": 60}))
    with run(s, "--ttl", "1h") as cli:
        cli.wait_error("registered")
        cli.signal(signal.SIGTERM)
        wait_until(lambda: is_draining(s))
        time.sleep(0.6)  # signals in quicker succession count as one
        assert cli.terminate() == 0


def test_duplicate_signal_counts_once(server):
    s = with_other_instance(server())

    def keeps_draining():
        """the duplicate signal does not shorten the drain"""
        with run(s, "--ttl", "1h") as cli:
            cli.wait_error("registered")
            cli.signal(signal.SIGTERM)
            wait_until(lambda: is_draining(s))
            cli.signal(signal.SIGTERM)
            began = time.monotonic()
            assert cli.end() == 0
            return time.monotonic() - began > 1

    sometimes(keeps_draining)


def test_sigint_stops_a_background_job(server):
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        cli = run(server(), "--wait-port", 0, program=["sleep", "600"])
    finally:
        signal.signal(signal.SIGINT, before)
    with cli:
        cli.wait_error("registered")
        assert cli.end(signal.SIGINT) == 128 + signal.SIGINT


def test_other_signals_are_forwarded(server):
    s = server()
    with run(s) as cli:
        cli.wait_error("registered")
        cli.signal(signal.SIGHUP)
        cli.wait_line("got SIGHUP")
        cli.signal(signal.SIGUSR1)
        cli.wait_line("got SIGUSR1")
        assert cli.process.poll() is None


def test_wait_port_times_out(server):
    s = server()
    with run(s, "--wait-port", "200ms", program=["sleep", "60"]) as cli:
        assert cli.end() == 1
        assert "timed out waiting for 127.0.0.1 port" in cli.stderr()
    assert "sleep (its port did not open)" in s.cli("alerts").stdout


def test_wait_port_0_registers_at_once(server):
    s = server()
    with run(s, "--wait-port", "0", program=["sleep", "60"]) as cli:
        cli.wait_error("registered")
        assert cli.terminate() == 0


def test_signal_before_the_port_is_open(server):
    s = server()
    port = free_port()
    with run(s, program=["sleep", "60"], port=port) as cli:
        cli.wait_error(f"waiting for 127.0.0.1 port {port} to open")
        assert cli.terminate() == 0


def test_rejected_registration_terminates_the_child(server):
    s = server()
    with run(s, "--weight", "many", "--wait-port", "0", program=["sleep", "60"]) as cli:
        assert cli.end() == 1
        assert "BADARG" in cli.stderr()


def test_child_runs_without_a_server(server):
    s = server()
    with run(s, registry="127.0.0.1:1", program=["sh", "-c", "sleep 1; exit 9"], port=free_port()) as cli:
        assert cli.end() == 9
    with run(s, "--wait-port", "0", registry="127.0.0.1:1", program=["sh", "-c", "sleep 1; exit 9"]) as cli:
        cli.wait_error("retrying")
        assert cli.end() == 9


def test_hung_server_does_not_delay_a_signal(server):
    s = server()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        registry = f"127.0.0.1:{silent.getsockname()[1]}"
        with run(s, "--wait-port", "0", "--timeout", "1m", "--address", "127.0.0.1", registry=registry,
                 program=["sleep", "60"]) as cli:
            silent.accept()[0].recv(1)  # receive the registration but never reply
            assert cli.end(signal.SIGTERM) == 0


@pytest.mark.ipv6
def test_local_address_is_found_without_a_reply(server):
    """A server that requires TLS would refuse a request on the cleartext connection that finds the address."""
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as silent:
        with run(server(), "--wait-port", "100ms", registry=f"[::1]:{silent.getsockname()[1]}",
                 program=["sleep", "60"]) as cli:
            cli.wait_error("timed out waiting for ::1 port")


def test_program_gets_a_clean_signal_mask(server):
    s = server()
    with run(s, program=["sh", "-c", "grep ^SigBlk /proc/self/status"]) as cli:
        assert cli.end() == 0
        assert cli.lines() == ["SigBlk:\t0000000000000000"]


def test_killing_the_client_ends_the_program_and_the_lease(server):
    s = server()
    with run(s, "--ttl", "1s") as cli:
        cli.wait_error("registered")
        [child] = children(cli.process.pid)
        cli.end(signal.SIGKILL)
        wait_until(lambda: not is_alive(child), what="the child exits")
        wait_until(lambda: s.call("LIST", "web") == [], what="the lease expires")


def test_command_service_and_port_are_required(server):
    s = server()
    done = s.cli("run", "--service", "web", "--port", "80", "true", check=False)
    assert done.returncode == 2 and 'missing -- before the command "true"' in done.stderr
    assert s.cli("run", "--service", "web", "--", "true", check=False).returncode == 2
    assert s.cli("run", "--service", "web", "--port", "80", "--", check=False).returncode == 2
