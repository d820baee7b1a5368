"""The setup commands as cloud-init and Ansible use them: repeatedly, too early, and on hosts with a wrong clock."""

import base64
import json
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

import tools
from fake_systemd_host import FAKES, PROGRAMS, FakeSystemdHost, create_servers
from resolver_site import RESOLV_CONF, ROUTER, SERVER, WEB, ResolverSite
from source_tree import source_path
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

UNCHANGED = "Nothing has changed.\n"


def guide_text(part):
    """Returns the guide's block of YAML that contains `part`."""
    guide = Path(source_path("docs/cluster.md")).read_text(encoding="utf-8")
    return next(block for block in re.findall("```yaml\n(.*?)```", guide, re.S) if part in block)


def guide_block(part):
    return yaml.safe_load(guide_text(part))


def snapshot(host):
    """The files and the processes. The record of the latest invitation differs for each one."""
    return host.run(f"""find {host.etc} /etc/systemd/system -type f ! -name invitation -printf '%p %i %T@ %m\\n' | sort
        find /run/units -name '*.pid' -exec grep -H '' {{}} + | sort || :""").stdout


def assert_changes_nothing(host, command, input=""):
    before = snapshot(host)
    for options in "--dry-run", "":
        done = host.run(f"rollcall cluster {command} {options} --json", input)
        assert (done.stderr, json.loads(done.stdout)) == (UNCHANGED, {"changed": False})
    assert snapshot(host) == before


def assert_changes(host, command, input=""):
    before = snapshot(host)
    for options, prefix in ("--dry-run", "would "), ("", "- "):
        assert snapshot(host) == before
        done = host.run(f"rollcall cluster {command} {options} --json", input)
        assert done.stderr.startswith(prefix) and UNCHANGED not in done.stderr and json.loads(done.stdout)["changed"]


def key_of(host):
    return host.path(f"{host.state}/node.pem").read_text()


def test_repeated_commands_say_whether_they_change_anything(boot):
    a, b, app = boot("a", "b", "app")
    assert_changes(a, "init")
    a.run(f"cd {a.state}; chmod 644 ca-key.pem *.token")
    assert_changes(a, "init")
    assert a.run(f"cd {a.state}; stat -c %a ca-key.pem *.token").stdout.split() == ["600"] * 3
    a.run(f"mv {a.state}/ca-key.pem /run")
    assert_changes_nothing(a, "init")
    a.run(f"rm {a.state}/node.pem")
    assert "copy of the CA key" in a.refusal("rollcall cluster init")
    a.run(f"cd {a.state}; mv /run/ca-key.pem .; cp ca.pem /run; rollcall cluster init; cmp ca.pem /run/ca.pem")

    invite = f"rollcall cluster invite --server b={b.address}"
    assert_changes(b, "join", a.run(invite).stdout)
    assert_changes_nothing(b, "join", a.run(invite).stdout)
    key, renewal = key_of(b), a.run("rollcall cluster renew b").stdout
    assert_changes(b, "join", renewal)
    assert key_of(b) != key
    b.run(f"cd {b.state}; openssl verify -attime $((EPOCHSECONDS - 600)) -CAfile ca.pem node.pem member.pem")
    assert_changes_nothing(b, "join", renewal)

    invitation = a.run("rollcall cluster invite --host app --write web").stdout
    assert_changes(app, "join", invitation)
    assert_changes_nothing(app, "join", invitation)
    for damage in "systemctl stop rollcall-agent", f"chmod 644 {app.state}/host.token":
        app.run(damage)
        assert_changes(app, "join", invitation)
    assert_changes(app, "join", a.run("rollcall cluster invite --host app --write web,db").stdout)


@pytest.mark.soak
def test_an_invitation_replaces_certificates_that_are_worse_than_its_own(boot):
    a, node = boot("a", "node")
    create_servers(a)
    invite = f"invite --node node={node.address} --write web"
    node.join(a, f"{invite} --days 10")
    assert_changes_nothing(node, "join", a.run(f"rollcall cluster {invite} --days 15").stdout)
    key = key_of(node)
    node.join(a, invite)
    assert key_of(node) != key

    key = key_of(node)
    a.run("rollcall cluster ca add")
    node.join(a, invite)
    assert key_of(node) == key
    a.run("rollcall cluster ca switch --force")
    node.join(a, invite)
    assert key_of(node) != key

    a.run("systemctl stop etcd")
    assert_changes(a, "init")


@pytest.mark.soak
def test_join_restores_the_drop_in_of_etcd(boot):
    a, b = boot("a", "b")
    create_servers(a, b)
    invitation = a.run(f"rollcall cluster invite --server b={b.address}").stdout
    b.run("rm /etc/systemd/system/etcd.service.d/rollcall.conf")
    assert_changes(b, "join", invitation)
    assert_changes_nothing(b, "join", invitation)
    a.wait_for_servers("a", "b")


@pytest.mark.soak
@pytest.mark.parametrize("skew_s", [600, -600, 14 * 3600])
def test_hosts_join_whatever_the_clock_of_the_issuer(boot, tmp_path, skew_s):
    """The issuer's clock is shifted, because that of etcd cannot be."""
    subprocess.run(["cc", "-shared", "-fPIC", "-o", tmp_path / "clock.so", FAKES / "skewed_clock.c"], check=True)
    a, b, app = boot("a", "b", "app")
    shutil.copy(tmp_path / "clock.so", a.path("/run"))
    a.path("/run/skew").symlink_to(str(skew_s))
    a.env.update(LD_PRELOAD="/run/clock.so", SKEWED_CLOCK="/run/skew", ASAN_OPTIONS="verify_asan_link_order=0")
    create_servers(a, b)
    app.join(a, "invite --host app --write web")
    a.run("rollcall cluster renew")
    b.join(a, "renew b")
    app.add_service("web")
    wait_until(lambda: app.resolve(a, "web") == app.resolve(b, "web") == [app.address])


def start_joining(pool, host, invitation, command="rollcall cluster join --max-wait 10m /run/invitation"):
    host.path("/run/invitation").write_text(invitation)
    host.path("/run/progress").write_text("")
    return pool.submit(host.attempt, f"{{ {command}; }} 2>>/run/progress")


def wait_for_progress(host, text):
    wait_until(lambda: text in host.path("/run/progress").read_text())


def test_the_recipe_for_cloud_init_waits_for_a_server_but_not_after_a_rejection(boot):
    [recipe] = guide_block("write_files")["runcmd"]
    assert int(re.search(r"--max-wait (\d+)m", recipe)[1]) >= 10
    recipe = recipe.replace("--resolver", "")  # It needs the real systemd.
    a, app = boot("a", "app")
    create_servers(a)
    invitation = a.run("rollcall cluster invite --host web --write web").stdout
    a.run("systemctl stop rollcalld")
    app.run(f"ip route add unreachable {a.address}")
    with ThreadPoolExecutor() as pool:
        joining = start_joining(pool, app, invitation, recipe)
        wait_for_progress(app, "No route")
        app.run(f"ip route del unreachable {a.address}")
        wait_for_progress(app, "refused")
        a.run("systemctl start rollcalld")
        assert joining.result().returncode == 0
    assert not app.path("/run/invitation").exists()

    a.run("rollcall cluster remove web")
    app.run("rollcall cluster leave")
    app.path("/run/invitation").write_text(invitation)
    error = app.refusal(recipe)
    assert "NOAUTH" in error and "waiting" not in error


@pytest.mark.soak
@pytest.mark.parametrize("role", ["--server b={}", "--node b={} --write web", "--host b --write web"])
def test_join_waits_for_a_silent_server_and_for_a_quorum(boot, role):
    a, b = boot("a", "b")
    create_servers(a)
    invitation = a.run(f"rollcall cluster invite {role.format(b.address)}").stdout
    a.run("systemctl stop etcd; kill -STOP $(cat /run/units/rollcalld.pid)")
    assert "timed out" in b.attempt("rollcall cluster join --max-wait 1s", invitation).stderr
    with ThreadPoolExecutor() as pool:
        joining = start_joining(pool, b, invitation)
        wait_for_progress(b, "timed out")
        a.run("kill -CONT $(cat /run/units/rollcalld.pid)")
        if "--host" not in role:
            wait_for_progress(b, "quorum")
            a.run("systemctl start etcd")
        assert joining.result().returncode == 0, b.path("/run/progress").read_text()


@pytest.mark.soak
def test_join_waits_for_a_name_but_not_for_another_cluster(boot):
    a, app = boot("a", "app")
    create_servers(a)
    invitation = a.run("rollcall cluster invite --host web --write web").stdout
    with ThreadPoolExecutor() as pool:
        joining = start_joining(pool, app, invitation,
                                "rollcall cluster join -n --resolver --verify late.test --max-wait 10m /run/invitation")
        wait_for_progress(app, "waiting to resolve late.test")
        app.run("echo 10.0.0.9 late.test >/run/hosts; mount --bind /run/hosts /etc/hosts")
        assert joining.result().returncode == 0

    a.power_off()
    create_servers(*boot("a"))
    assert "invalid peer certificate" in app.refusal("rollcall cluster join --max-wait 10m /run/invitation")


# ── on a host with the real systemd ──

@pytest.fixture
def joining_site(server, boot, tmp_path):
    """A site with a cluster of one server. The host has /root/web.invitation."""
    with ResolverSite() as site:
        site.start(server, tmp_path)
        site.server.stop()
        a = FakeSystemdHost("a", site.lan[3])
        site.callback(a.power_off)
        create_servers(a)
        a.run("rollcall register web 10.99.0.80 80 --ttl 0")
        site.write("/root/web.invitation", a.run("rollcall cluster invite --host web --write web").stdout)
        shutil.copy(PROGRAMS / "rollcall-cluster", site.host.path("/usr/local/bin"))
        yield site


@pytest.mark.soak
def test_a_host_with_a_managed_resolv_conf_joins(joining_site):
    site, host = joining_site, joining_site.host
    join = "rollcall cluster join --resolver /root/web.invitation"
    site.write(RESOLV_CONF, f"# Ansible managed\nnameserver {ROUTER}\n")
    dry_run, done = host.attempt(f"{join} --dry-run"), host.attempt(f"{join} --json")
    assert dry_run.returncode == done.returncode == 1 and json.loads(done.stdout)["changed"]
    assert done.stderr.split("\n\n")[1] in dry_run.stderr
    host.run("rollcall ls web; systemctl is-active rollcall-agent")
    site.write(RESOLV_CONF, "# Ansible managed\n" + done.stderr.split("\n\n")[1] + "\n")
    assert site.resolves(WEB, "10.99.0.80") and site.resolves("wiki.corp.example", "10.99.0.1")
    assert "would lose DNS" in host.refusal("rollcall cluster leave")
    assert host.attempt(join).stderr == UNCHANGED

    host.run(f"""ip rule add to {SERVER} dport 53 blackhole
        {join} --max-wait 10m 2>/run/progress &
        until grep -s 'waiting.*DNS port' /run/progress; do kill -0 $!; sleep 0.1; done
        ip rule del to {SERVER} dport 53 blackhole
        wait $!""")
    host.run("rollcall cluster leave --force")
    assert host.path(RESOLV_CONF).read_text() == f"# Ansible managed\nnameserver {ROUTER}\n"


@pytest.mark.soak
def test_the_second_run_of_the_guides_ansible_task_changes_nothing(joining_site):
    site, host = joining_site, joining_site.host
    program = Path(tools.Tool("ansible-playbook").program)
    site.write("/root/play.yml", yaml.dump([{"hosts": "all", "gather_facts": False, "tasks": guide_block("- name")}]))
    play = f"""cd /root; HOME=/root LC_ALL=C.UTF-8 PYTHONPATH={program.parents[1]}/lib/python3/dist-packages \\
        {program} -c local -i app, -e ansible_python_interpreter=/usr/bin/python3 play.yml"""
    state = f"""find {host.etc} /etc/resolv* /etc/systemd -type f ! -name invitation -printf '%p %i %T@\\n' | sort
        systemctl show -p MainPID -p ExecReload 'rollcall*.service' | sort"""
    assert re.search(r"ok=1 +changed=1 ", host.run(play))
    before = host.run(state)
    assert re.search(r"ok=1 +changed=0 ", host.run(play))
    assert host.run(state) == before and site.resolves(WEB, "10.99.0.80")


# Only the modules that the recipe needs. The others would resize disks and create keys.
CLOUD_CFG = {"datasource_list": ["NoCloud"], "network": {"config": "disabled"}, "system_info": {"distro": "debian"},
             "cloud_init_modules": ["write-files"], "cloud_config_modules": ["runcmd"],
             "cloud_final_modules": ["scripts-user"]}


@pytest.mark.soak
@pytest.mark.parametrize("is_valid", [True, False])
def test_cloud_init_runs_the_guides_recipe(joining_site, is_valid):
    site, host = joining_site, joining_site.host
    program = Path(tools.Tool("cloud-init").program)
    invitation = host.path("/root/web.invitation").read_bytes() if is_valid else b"not an invitation"
    user_data = guide_text("write_files").replace("INVITATION_IN_BASE64", base64.b64encode(invitation).decode())
    host.run("rm -rf /etc/cloud /var/lib/cloud")
    site.write("/etc/cloud/cloud.cfg", yaml.dump(CLOUD_CFG))
    site.write("/var/lib/cloud/seed/nocloud/meta-data", "instance-id: app\n")
    site.write("/var/lib/cloud/seed/nocloud/user-data", user_data)

    stages = host.attempt(f"""export PYTHONPATH={program.parents[1]}/lib/python3/dist-packages
        for stage in 'init --local' init 'modules --mode config' 'modules --mode final'; do {program} $stage; done""")
    assert (stages.returncode == 0) == is_valid, stages.stderr
    if is_valid:
        assert site.resolves(WEB, "10.99.0.80") and not host.path("/run/invitation").exists()
