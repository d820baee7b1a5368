"""Long-running commands outlast a server that rejects them, and read their token and CA files again."""

import contextlib
import json
import os
import subprocess

import pytest

from certificates import Authority, reload, tls_options, write_secret
from cli_process import CliProcess
from ports import free_ports
from waiting import wait_until

pytestmark = pytest.mark.invariant
RUN = "run --service job --port 1 --wait-port 0 --drain-wait 0".split()


def test_commands_survive_new_passwords_and_certificates(server, tmp_path):
    first, second = Authority(tmp_path, "first"), Authority(tmp_path, "second")
    password, copy = (write_secret(tmp_path / name, "password-1\n") for name in ("password", "copy"))
    trusted, hosts = write_secret(tmp_path / "trusted", first.pem.read_text()), tmp_path / "hosts"
    s = server(registry=f"127.0.0.1:{free_ports(1)[0]}",
               options={**tls_options(*first.issue(tmp_path / "server"), first.pem),
                        "registry.password_file": password})
    env = {"ROLLCALL_PASSWORD_FILE": str(copy), "ROLLCALL_TLS_CA": str(trusted)}
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(CliProcess(s, *args, env=env)) for args in (
            (*RUN, "--ttl", "1s", "--", "sleep", 600), "register --keep --ttl 1s kept 10.0.0.1 80".split(), ["watch"],
            ("export", "--watch", "--interval", "100ms", "--output", hosts))]

        def all_work(marker):
            wait_until(lambda: s.query_records(s.name("job")) and s.query_records(s.name("kept")))
            s.cli("register", marker, "10.0.0.2", 80, env=env)
            clients[2].wait_line(marker)
            wait_until(lambda: hosts.exists() and marker in hosts.read_text())

        def all_report(text):
            for client in clients:
                client.wait_error(text)

        all_work("before")
        write_secret(password, "password-2\n")
        reload(s)
        all_report("NOAUTH")
        copy.unlink()
        all_report("cannot read")
        second.issue(tmp_path / "server")
        s.restart()
        all_report("invalid peer certificate")
        write_secret(copy, "password-2\n")
        write_secret(trusted, second.pem.read_text())
        all_work("after")
        assert [client.process.poll() for client in clients] == [None] * len(clients)


def test_run_waits_for_rights_and_deregisters_with_a_new_token(server, tmp_path):
    tokens = write_secret(tmp_path / "tokens", "job token-number-1 read=*\njob token-number-2 write=job\n")
    token = write_secret(tmp_path / "token", "token-number-1\n")
    s = server(options={"access.tokens": tokens})
    with CliProcess(s, *RUN, "--", "sleep", 600, env={"ROLLCALL_PASSWORD_FILE": str(token)}) as run:
        run.wait_error("NOPERM")
        write_secret(token, "token-number-2\n")
        run.wait_error("registered job")
        write_secret(tokens, "job token-number-3 write=job\n")
        write_secret(token, "token-number-3\n")
        reload(s)
        run.terminate()
    assert s.redis(password="token-number-3").execute_command("LIST", "job") == []


@contextlib.contextmanager
def offered_once(pipe, token):
    with subprocess.Popen(["sh", "-c", 'echo "$1" >"$0"', pipe, token]) as writer:
        try:
            yield
        finally:
            writer.kill()


@pytest.mark.parametrize("args", [(*RUN, "--ttl", "1s", "--", "sleep", 600),
                                  "register --keep --ttl 1s job 10.0.0.1 80".split()], ids=["run", "register"])
def test_the_token_of_a_pipe_lasts_until_it_is_rejected(server, tmp_path, args):
    tokens, pipe = write_secret(tmp_path / "tokens", "job token-number-1 admin\n"), tmp_path / "pipe"
    s = server(registry=f"127.0.0.1:{free_ports(1)[0]}", options={"access.tokens": tokens})
    os.mkfifo(pipe)

    def wait_for_renewals(token):
        def remaining_ms():
            return sum(row["remaining_ms"] for row in json.loads(s.cli("ls", "--json", "job", env=env).stdout))

        env = {"ROLLCALL_TOKEN_FILE": str(write_secret(tmp_path / "token", token))}
        seen = [wait_until(remaining_ms)]
        while len(seen) < 2 or seen[-1] <= seen[-2]:
            seen.append(wait_until(remaining_ms))

    with offered_once(pipe, "token-number-1"), CliProcess(s, *args, env={"ROLLCALL_TOKEN_FILE": str(pipe)}):
        wait_for_renewals("token-number-1")
        s.restart()
        wait_for_renewals("token-number-1")

        write_secret(tokens, "job token-number-2 admin\n")
        with offered_once(pipe, "token-number-2"):
            s.restart()
            wait_for_renewals("token-number-2")
