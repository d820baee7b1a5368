"""Upgraded servers return to the previous release with the commands that the guides give for it."""

import json
import re
from pathlib import Path

import pytest

from fake_systemd_host import PROGRAMS, create_servers
from source_tree import source_path
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.seconds(300)]

GUIDES = ("docs/installation.md", "docs/cluster.md")
BEFORE = """
rollcall register db 10.0.0.5 5432 --id one --ttl 0 --weight 3 --tag blue
rollcall register db 10.0.0.6 5432 --id spare --ttl 0; rollcall drain db spare
rollcall token create --yes shop write=web -o /run/shop.token
printf '[dns]\\nttl = 3s\\n' | rollcall config apply -
"""
AFTER = """
rollcall deregister db one; rollcall drain --off db spare; rollcall register later 10.0.0.7 80 --ttl 0
rollcall token create later write=later >/dev/null
printf '[dns]\\nttl = 9s\\n' | rollcall config apply --force -
"""


def guide():
    return "".join(Path(source_path(path)).read_text(encoding="utf-8") for path in GUIDES)


def blocks(heading):
    """Returns the commands in each code block of a section, as for a host without the resolver."""
    section = re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", guide(), re.M | re.S)[1].replace(" --resolver", "")
    return [[line.strip() for line in block.splitlines() if "rollcall resolver" not in line]
            for block in re.findall(r"(?:^    .*\n)+", section, re.M)]


def install(host, programs):
    """Does what the packages do."""
    host.use_programs(programs)
    host.run("""if systemctl is-active rollcalld; then touch /run/rollcall/replace; systemctl reload rollcalld
        else systemctl start rollcalld; fi; systemctl try-restart rollcall-agent""")


def perform(host, command, previous_release):
    if command.startswith("apt-get install"):
        install(host, previous_release)
    elif not command.startswith("sleep"):  # No instance here has a check to wait for.
        host.run(command.replace("/etc/rollcall", host.etc))


def contents(server):
    backup = json.loads(server.run("rollcall backup -").stdout)
    return {"instances": sorted((i["name"], i["id"], i["address"], i.get("tags"), i.get("weights"), i.get("draining"))
                                for i in backup["services"]),
            "settings": re.findall(r"^\w+ = \S+", backup["settings"], re.M),
            "tokens": {token["name"] for token in backup["tokens"] if not token.get("revoked")} & {"shop", "later"}}


def upgrade_and_change(servers):
    """Returns the contents at the time of the backup."""
    first = servers[0]
    first.run(BEFORE)
    first.run(re.search(r"`(rollcall backup /.*?)`", guide())[1])
    expected = contents(first)
    for host in servers:
        install(host, PROGRAMS)
    first.run(AFTER)
    assert all(value != expected[part] for part, value in contents(first).items())
    return expected


def assert_has_returned(server, client, expected, previous_release):
    status = json.loads(server.run("rollcall status server --json").stdout)
    assert status["server"]["rollcall_version"] == Path(previous_release).name
    assert contents(server) == expected
    assert client.resolve(server, "db") == ["10.0.0.5"] and client.resolve(server, "later") == []


def has_empty_response(client, server):
    """A host's resolver would replace its last addresses with it."""
    response = client.attempt(f"dig +tries=1 +time=1 @{server.address} db.service.local").stdout
    return re.search("status: (NOERROR|NXDOMAIN).*\n.*ANSWER: 0", response) is not None


def test_standalone_server(boot, previous_release):
    a, client = boot("a", "client")
    a.use_programs(previous_release)
    a.run(f"""mkdir -p $ETC/conf.d; printf '[dns]\\nlisten = 127.0.0.1:53, {a.address}:53\\n' >$CONFIG
        systemctl start rollcalld""")
    expected = upgrade_and_change([a])

    [commands] = blocks("Return a standalone server")
    for command in commands:
        perform(a, command, previous_release)
        assert not has_empty_response(client, a), command
    assert_has_returned(a, client, expected, previous_release)
    a.run("rollcall --token-file /run/shop.token register web 10.0.0.8 80")
    assert "NOAUTH" in a.run(r"printf 'LIST\r\n' | nc -N 127.0.0.1 5380").stdout


def test_cluster(boot, previous_release):
    *servers, app = hosts = boot("a", "b", "c", "app")
    a = servers[0]
    for host in hosts:
        host.use_programs(previous_release)
    create_servers(*servers)
    app.join(a, "invite --host app --write web")
    app.add_service("web")
    wait_until(lambda: app.resolve(a, "web"))
    expected = upgrade_and_change(servers)
    app.use_programs(PROGRAMS)
    app.run("systemctl restart rollcall-agent")

    *on_every_server, rebuild = blocks("Return a cluster")
    for commands in on_every_server:
        for host in servers:
            for command in commands:
                perform(host, command, previous_release)
    by_name = {host.name: host for host in servers}
    for command in rebuild:
        command = re.sub(r"(\w)=10\.0\.0\.\d", lambda m: f"{m[1]}={by_name[m[1]].address}", command)
        own, *remote = re.split(r" \| ssh (\w+) ", command)
        output = a.run(own).stdout
        if remote:
            by_name[remote[0]].run(remote[1], output)
        assert not any(has_empty_response(app, host) for host in servers), command

    a.wait_for_servers("a", "b", "c")
    for host in servers:
        assert_has_returned(host, app, expected, previous_release)
    app.run("rollcall register web 10.0.0.8 80")
    wait_until(lambda: app.resolve(servers[2], "web") == ["10.0.0.8", app.address])
