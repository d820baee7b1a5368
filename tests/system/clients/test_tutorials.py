"""Runs the commands of the README and the guides, validates their configuration samples, and compares their output.

Each test is named after its document, and adds only what the document assumes or describes in prose. guides.txt lists
the steps that are not run."""

import contextlib
import shutil

import pytest

import hosts
from guide import BootedTerminal, Guide, Terminal
from resolver_site import ResolverSite
from source_tree import source_path
from systemd_host import BUILD
from tools import Tool

MOVING_TRAFFIC = ("Shift traffic to a canary", "Take a host out for maintenance", "Review overrides")
WITHOUT_ROOT = "A lasting server without root, in a private prefix"
MY_SERVER = "#!/bin/sh\nexec nc -lk 10.0.0.5 8080"
AGENT_SECTIONS = ["Register packaged daemons", "Register containers", "Deploy without losing requests"]
RENAME_SECTION = "Rename or retire a service"
DATABASE_SECTION = "Follow a database's primary"
REGION_SECTIONS = ["Regions", "Failover between data centers"]
STAGING_SECTION = "Staging and production"
SITE_DNS = """options { listen-on { 127.0.0.2; }; listen-on-v6 { none; }; pid-file none; directory "/var/lib";
    validate-except { "service.local"; }; forward only; forwarders { 127.0.0.99; }; };
controls { };
zone "corp.example" { type primary; file "/etc/corp.zone"; };
include "/etc/rollcall.bind";"""
# Looks web up before it is registered, and again after each change has outlasted a cache of one second.
JAVA_APP = """public class App {
    public static void main(String[] args) throws Exception {
        for (String address : new String[] {"10.0.0.5", "10.0.0.6", null}) {
            try {
                System.out.println(java.net.InetAddress.getByName("web.service.local").getHostAddress());
            } catch (java.net.UnknownHostException e) {
                System.out.println("unknown");
            }
            if (address != null) {
                Runtime.getRuntime().exec(("sudo rollcall register web " + address + " 80 --id a").split(" "))
                    .waitFor();
                Thread.sleep(2000);
            }
        }
    }
}"""


@pytest.fixture
def terminal(tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(Terminal(tmp_path)) as t:
        t.install()
        yield t


@pytest.fixture
def guide(request, terminal):
    """The document that the test is named after."""
    name = request.node.name.removeprefix("test_").replace("_", "-")
    terminal.require_sudo()
    return Guide("README.md" if name == "readme" else f"docs/{name}.md", terminal)


def part_of(page, terminal, **sections):
    """For a guide whose sections need different servers, and therefore have a test each."""
    terminal.require_sudo()
    return Guide(f"docs/{page}.md", terminal, **sections)


def serves(terminal, name, addresses):
    terminal.wait(f"dig @127.0.0.1 +short {name}.service.local | sort", addresses)


def add_network(terminal):
    """Makes the guides' addresses local, so that programs can listen on them and probes are refused."""
    terminal.run("ip address del 10.77.0.1/24 dev lo && ip address add 10.0.0.53/24 dev lo")


def add_certificate(terminal, name):
    terminal.run(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \
        -addext subjectAltName=IP:10.0.0.53 -keyout /etc/rollcall/{name}.key -out /etc/rollcall/{name}.pem &&
        chmod 0640 /etc/rollcall/{name}.key""")


def add_programs(terminal, *names):
    for name in names:
        program = Tool(name)
        libraries = program.env.get("LD_LIBRARY_PATH", "")
        terminal.write(f"/usr/local/bin/{name}", f'#!/bin/sh\nLD_LIBRARY_PATH={libraries} exec {program.program} "$@"')


def start_etcd(terminal):
    terminal.run("etcd --unsafe-no-fsync &")
    terminal.wait("etcdctl endpoint health")


@pytest.mark.parametrize("command", ["sudo reboot", "true; /sbin/shutdown now", "systemctl poweroff", "ssh a halt"])
def test_terminal_refuses_to_stop_the_host(terminal, command):
    with pytest.raises(AssertionError, match="would stop the host"):
        terminal.run(f": '{command}'")  # The quotes make it harmless even if it is not refused.
    terminal.run("true  # before a reboot")


def test_readme(terminal, guide):
    terminal.run(f"install -D -t contrib {source_path('contrib/demo.c')}")
    terminal.start_server()
    guide.take("sudo rollcall resolver enable")  # It needs systemd, which the next test has.
    terminal.write("/etc/resolv.conf", "nameserver 127.0.0.1")
    guide.finish()


@pytest.mark.third_party
def test_readme_after_the_installation(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        terminal = site.enter_context(contextlib.closing(BootedTerminal(site.host)))
        guide = Guide("README.md", terminal)
        (terminal.directory / "contrib").mkdir()
        shutil.copy(source_path("contrib/demo.c"), terminal.directory / "contrib")
        terminal.become_ordinary_user()

        # The host has the files of the packages, and this is what their installation does.
        site.write(f"{site.host.etc}/rollcalld.conf", "")
        site.host.run("id rollcall || useradd --system --no-log-init rollcall; systemctl start rollcalld")
        site.host.run(guide.take("sudo rollcall resolver enable").removeprefix("sudo "))
        for verb in "register", "register", "set", "register":
            command = guide.take(f"sudo rollcall {verb}").removeprefix("sudo ")
            terminal.run(f"! {command}", "... use sudo ...")
            site.host.run(command)
        guide.finish()


def test_getting_started(guide):
    guide.finish()


@pytest.mark.extended
def test_security(terminal):
    guide = part_of("security", terminal, without=["TLS"])
    terminal.use_default_client_settings()
    terminal.start_server()
    guide.run("sudo rollcall token list")
    terminal.run("! rollcall --token-file shop.token register db 10.0.0.1 1")
    guide.run("sudo rollcall token revoke shop")
    terminal.run("! rollcall --token-file shop.token ls && rollcall --token-file shop.2.token ls")
    guide.run("sudo rollcall token create shop")  # gives shop a new secret
    terminal.run("rollcall --token-file new.token register web 10.0.0.5 80 --id a --ttl 0")
    terminal.run('curl -f -x "" -X DELETE -H "X-Consul-Token: $(cat new.token)" 127.0.0.1:8500/v1/instances/web/a')
    event = guide.take("event=deregistered")
    terminal.wait("sed s/127.0.0.1/10.0.0.5/ rollcalld.log", f"... {event} ...")
    terminal.run(guide.take("sudo rollcall token create shop") + " >new.token")  # raises the quotas

    terminal.run("rollcall --token-file new.token register web 10.0.0.66 80 --id thief --ttl 0")
    terminal.run("rollcall --token-file new.token register web 10.0.0.6 80 --id own --ttl 0")
    terminal.run(guide.take("sudo rollcall token revoke shop"), "... thief ...")
    guide.run("sudo rollcall token create shop-3")
    terminal.run("rollcall --token-file shop-3.token register web 10.0.0.6 80 --id own --ttl 0")
    guide.run("sudo rollcall token revoke shop --purge")
    serves(terminal, "web", "10.0.0.6")

    guide.run("sudo rm /etc/rollcall/rescue")
    terminal.run("! rollcall --token-file rescue.token ls && rollcall --token-file new-admin.token token list")
    guide.finish()


@pytest.mark.soak
def test_alerts(terminal, guide):
    add_programs(terminal, "jq")
    terminal.run("echo secret | tee /etc/rollcall/{mail-password,hook-secret} && chmod 0640 /etc/rollcall/*-*")
    terminal.write("/usr/local/bin/notify-phone", "#!/bin/sh")
    terminal.start_server()
    terminal.run(guide.take("cat >>shared.conf").replace("https://hooks.slack.com", "http://127.0.0.1:81"))
    guide.run("sudo rollcall config apply")
    terminal.start(r"printf 'HTTP/1.1 204 OK\r\n\r\n' | nc -l 127.0.0.1 81")
    terminal.wait(guide.take("sudo rollcall notify test"))
    terminal.wait("cat job", 'POST /services/T000/B000/XXXX ... "text":"... test ...')
    terminal.stop_server()
    terminal.run("rm /var/lib/rollcall/*")

    terminal.run("export ROLLCALL_SEVERITY=critical ROLLCALL_SUMMARY='web: down' ROLLCALL_TEXT='none left'")
    for request in ("... Title: web: down Priority: urgent ... none left", '... "text": "none left" ...'):
        terminal.write("script", guide.take("#!/bin/sh"))
        terminal.start(r"printf 'HTTP/1.1 204 OK\r\n\r\n' | nc -l 127.0.0.1 80")
        terminal.wait("no_proxy=127.0.0.1 ./script http://127.0.0.1/")
        terminal.wait("cat job", request)

    terminal.write("/usr/local/bin/notify-phone", guide.take("#!/bin/sh"))
    terminal.write("/etc/rollcall/rollcalld.conf",
                   "[notify chat]\ntype = exec\ncommand = /usr/local/bin/notify-phone http://hooks.example.com/T0")
    terminal.run("echo 127.0.0.1 proxy.example.com >>/etc/hosts")
    terminal.start_server()
    terminal.start(r"printf 'HTTP/1.1 204 OK\r\n\r\n' | nc -l 127.0.0.1 3128")
    terminal.wait("rollcall notify test chat")
    terminal.wait("cat job", 'POST http://hooks.example.com/T0 ... "text": "... test ...')
    guide.finish()


@pytest.mark.soak
def test_registering_with_the_agent(terminal):
    guide = part_of("registering", terminal, only=AGENT_SECTIONS)
    add_network(terminal)
    terminal.write("/etc/rollcall/rollcalld.conf", "[registry]\nservices_dir =\nservices_address = 10.0.0.53")
    terminal.start_server()
    terminal.write("/etc/rollcall/services.d/db.json", guide.take("{"))
    terminal.start("nc -lk 0.0.0.0 5432 & rollcall agent")
    serves(terminal, "db", "10.0.0.53")
    terminal.start("nc -lk 10.0.0.53 80")
    terminal.run("rollcall register web 10.0.0.53 80 --source 'container web1 on app1' --ttl 0")
    terminal.run("rollcall register web 10.0.1.6 80 --ttl 0")  # on another host, so that a drain can proceed
    terminal.run("ln -s /bin/true /usr/local/bin/docker")
    guide.run("sudo rollcall drain web web1")
    terminal.run("rollcall register web 10.0.0.5 8080 --ttl 0")
    serves(terminal, "web", "10.0.0.5 10.0.1.6")
    guide.finish()
    serves(terminal, "web", "10.0.1.6")


@pytest.mark.soak
def test_registering_under_a_new_name(terminal):
    guide = part_of("registering", terminal, only=[RENAME_SECTION])
    add_network(terminal)
    terminal.write("/etc/rollcall/rollcalld.conf", "[registry]\nservices_dir =\nservices_address = 10.0.0.53")
    terminal.start_server()
    terminal.write("shared.conf", "[service cart]\nmin_instances = 1\n[service forgotten]\nmin_instances = 1")
    terminal.run("rollcall config apply shared.conf && rollcall register forgotten 10.0.1.6 80 --id a --ttl 0")
    terminal.write("/etc/rollcall/services.d/cart.json", guide.take("{"))
    terminal.start("nc -lk 0.0.0.0 8081 & rollcall agent")
    terminal.run("rollcall register alias basket.service.local 80 --ttl 0")
    for name, port in ("cart", 8081), ("basket", 8081), ("alias", 80):
        terminal.wait(f"dig @127.0.0.1 +short {name}.service.local SRV", f"0 1 {port} ...")

    terminal.run(guide.take("rollcall queries --callers"), "CLIENT HOST LAST QUERY 127.0.0.1 ...")
    terminal.start(guide.take("sudo rollcall queries"))
    terminal.wait("dig @127.0.0.1 cart.service.local && grep cart.service.local job")
    terminal.stop()
    terminal.run(r"vi() { sed -i '/^\[service cart]/,/^min_instances/d' $1; }")
    guide.run("sudo rollcall config apply")
    terminal.run("sed -i 's/{[^{]*cart[^}]*},//' /etc/rollcall/services.d/cart.json")
    guide.finish()
    serves(terminal, "basket", "10.0.0.53")
    # This one vanishes later than cart, so an alert about cart would be there first.
    terminal.run("rollcall deregister forgotten a")
    terminal.wait("rollcall alerts || true", "... forgotten ...")
    terminal.run("! { rollcall alerts || true; } | grep cart")


@pytest.mark.soak
def test_applications(terminal):
    guide = part_of("applications", terminal, only=["Java", "Behind a web proxy"])
    Tool("javac")
    terminal.start_server()
    terminal.write("/etc/resolv.conf", "nameserver 127.0.0.1")
    terminal.write("App.java", JAVA_APP)
    terminal.run("javac App.java && jar cfe app.jar App App.class")
    terminal.write("/etc/java-dns.security", guide.take("networkaddress"))
    terminal.run(guide.take("java"), "unknown 10.0.0.5 10.0.0.6")

    terminal.run("rollcall register api 127.0.0.11 8080 --ttl 0")
    terminal.start(f"{BUILD}/contrib/demo 127.0.0.11 8080 a")
    terminal.run("! curl api.service.local:8080")
    guide.run("export no_proxy")
    terminal.wait("curl -sS api.service.local:8080", "hello from a")
    guide.finish()


@pytest.mark.extended
def test_hosts(terminal):
    guide = part_of("hosts", terminal,
                    without=["Add hosts", "Check the result", "With a standalone server", STAGING_SECTION])
    terminal.start_server()
    terminal.run("rollcall register web 10.0.0.5 80 --ttl 0")
    terminal.write("shared.conf", guide.take("[dns]"))
    terminal.run("rollcall config apply shared.conf")
    guide.go_to("[forward]")
    resolv_conf = guide.take("nameserver")
    terminal.run("rollcall doctor --snippet resolv --dns 10.0.0.53 | grep -v '^#'", resolv_conf)
    terminal.write("/etc/resolv.conf", "nameserver 127.0.0.1\n" + guide.take("search"))
    terminal.wait("getent hosts web", "10.0.0.5 web.service.local")
    guide.finish()


def test_hosts_staging(terminal):
    guide = part_of("hosts", terminal, only=[STAGING_SECTION])
    terminal.run("ip address add 10.9.0.1/32 dev lo")
    terminal.start("rollcalld --dev --dns 10.9.0.1:53 --registry 127.0.0.1:5390 --http 127.0.0.1:0")
    terminal.wait("rollcall -s 127.0.0.1:5390 register db 10.9.0.20 5432 --ttl 0")
    terminal.run("rollcall -s 127.0.0.1:5390 register catalog 10.9.0.21 80 --ttl 0")
    terminal.start_server()
    terminal.write("/etc/rollcall/rollcalld.conf", guide.take("[forward"))
    terminal.run("systemctl reload rollcalld")
    terminal.run("rollcall register db 10.0.0.20 5432 --id a --ttl 0 --check 'ttl 1h' && rollcall report db a passing")
    guide.finish()

    serves(terminal, "catalog.prod", "10.9.0.21")
    terminal.run("dig @127.0.0.1 catalog.service.local", "... NXDOMAIN ... ANSWER: 0, ...")
    for loss in "report db a critical", "drain db a", "deregister db a":
        terminal.run(f"rollcall {loss}")
        terminal.run("dig @127.0.0.1 db.service.local", "... ANSWER: 0, ...")
    serves(terminal, "db.prod", "10.9.0.20")


@pytest.mark.soak
def test_health_of_databases(terminal):
    guide = part_of("health", terminal, only=[DATABASE_SECTION])
    add_network(terminal)
    terminal.start_server()
    terminal.start(r"while :; do echo +PONG role:master | nc -l 10.0.0.32 6379; done")
    terminal.start("nc -lk 10.0.0.41 9000")
    guide.finish()
    serves(terminal, "active.scheduler", "10.0.0.41")
    serves(terminal, "primary.sessions", "10.0.0.32")


@pytest.mark.extended
def test_health(terminal):
    guide = part_of("health", terminal, without=[DATABASE_SECTION])
    terminal.write("/etc/rollcall/rollcalld.conf", "[registry]\nservices_address = 10.0.0.23")
    terminal.start_server()
    # Like the real program, this stand-in exits with 1 while the database starts, which must not count as a warning.
    terminal.write("/usr/local/bin/pg_isready", '#!/bin/sh\necho "$*"\n[ "$2" != 10.0.0.24 ]')
    terminal.write("/usr/local/bin/check-postgres", guide.take("#!/bin/sh"))
    terminal.write("/etc/rollcall/conf.d/scripts.conf", guide.take("[script"))
    guide.run("sudo rollcalld -t")
    terminal.stop_server()
    terminal.start_server()
    terminal.write("/etc/rollcall/services.d/billing.json", guide.take("{"))
    terminal.run("rollcall register orders 10.0.0.24 5432 --ttl 0 --check script:postgres")
    terminal.wait("rollcall ls orders", "... -h 10.0.0.24 -p 5432 ...")
    serves(terminal, "orders", "10.0.0.22")
    terminal.start("rollcall agent")
    serves(terminal, "billing", "10.0.0.23")
    guide.run("sudo rollcall report")
    serves(terminal, "worker", "10.0.0.7")
    guide.finish()


@pytest.mark.extended
def test_installation_without_root(terminal):
    guide = Guide("docs/installation.md", terminal, only=[WITHOUT_ROOT])
    terminal.use_default_client_settings()  # Otherwise the ordinary user would read this machine's client.conf.
    terminal.run(f"install -D -t rollcall/sbin {BUILD}/rollcalld && install -D -t rollcall/bin {BUILD}/rollcall"
                 " && chown -R nobody rollcall && rmdir /run/rollcall /var/lib/rollcall")
    terminal.become_ordinary_user()
    terminal.start("nc -lk 127.0.0.1 8080")
    start = guide.take("~/rollcall/sbin/rollcalld")
    terminal.run(start)
    guide.finish()

    terminal.run(f"{start} --replace")
    terminal.run(r"pid=$(sed -n 's/.*event=ready.* pid=//p' rollcall/log | tail -n 1) && kill $pid")
    terminal.wait("grep -c event=stopped rollcall/log", "2")
    terminal.wait(start)
    terminal.wait("dig @127.0.0.1 -p 5300 +short web.service.local", "127.0.0.1")
    terminal.run("rollcall/bin/rollcall pick web", "127.0.0.1:8080")


@pytest.mark.extended
def test_installation(terminal):
    guide = part_of("installation", terminal, without=[WITHOUT_ROOT, "Upgrade"])
    terminal.start_server()
    terminal.run("install -m 0640 /dev/null /etc/rollcall/service.internal.zone")
    guide.finish()


@pytest.mark.soak
def test_cluster_layouts(terminal):
    guide = part_of("cluster", terminal, only=["Other layouts"])
    add_network(terminal)
    terminal.start_server()
    guide.finish()


@pytest.mark.soak
def test_balancing(terminal):
    guide = part_of("balancing", terminal, without=["Virtual addresses", *REGION_SECTIONS])
    add_programs(terminal, "haproxy")
    terminal.start_server()
    terminal.run("mkdir -p /etc/{haproxy,nginx,prometheus} /var/lib/knot")
    terminal.run("ln -s /bin/true /usr/local/bin/nginx && ln -s /bin/true /usr/local/bin/knotc")
    terminal.run("rollcall register web 10.0.0.5 8080")
    terminal.run("rollcall register api 10.0.0.7 80 --ttl 0 --named-port metrics=9090")
    guide.run("sudo rollcall register web 10.0.0.6")
    terminal.wait("dig @127.0.0.1 web.service.local", "... balanced subset of all.web.service.local. ...")

    terminal.run("rollcall deregister web 10-0-0-5-8080 && rollcall deregister web 10-0-0-6-8080")
    terminal.run("rollcall register web 10.0.0.21 80 --ttl 0 && rollcall register web 10.0.0.22 80 --ttl 0")
    terminal.run("ip link add eth0 up type veth peer name peer && ip link set peer up")
    terminal.run("ip address add 10.0.0.20/24 dev eth0 && echo nameserver 127.0.0.1 >/etc/resolv.conf")
    terminal.run("rollcall doctor web", f"... {guide.take('warning  balance')} ...")

    terminal.write("/etc/haproxy/haproxy.cfg", "defaults\n    mode http\n" + guide.take("frontend"))
    for path, address in (("haproxy/services.cfg", "10.0.0.21"), ("nginx/rollcall.conf", "10.0.0.7"),
                          ("prometheus/rollcall.json", "10.0.0.7:9090")):
        terminal.start(guide.take("sudo rollcall export"))
        terminal.wait(f"grep {address} /etc/{path}")
        terminal.stop()
    terminal.run("haproxy -c -f /etc/haproxy/haproxy.cfg -f /etc/haproxy/services.cfg")
    guide.finish()
    terminal.run("grep 10.0.0.21 /var/lib/knot/service.local.zone")


@pytest.mark.extended
def test_consul(terminal, guide):
    """Consul and hcl2json are only stubs here. test_consul_migration.py follows the guide with the real ones."""
    add_network(terminal)
    terminal.write("/usr/local/bin/consul", '#!/bin/sh\n[ "$1" = acl ] && echo "SecretID: secret" || echo consul')
    terminal.write("/usr/local/bin/hcl2json", '#!/bin/sh\ncat "$1"')
    terminal.write("/etc/consul.d/web.json", '{"service": {"name": "web", "address": "10.0.0.5", "port": 8080}}')
    terminal.write("/etc/consul.d/db.hcl", '{"service": [{"name": "db", "address": "10.0.0.7", "port": 5432}]}')
    terminal.use_default_client_settings()
    terminal.write("/etc/rollcall/conf.d/migration.conf", guide.take("[dns]"))
    guide.run("sudo rollcalld -t")
    terminal.start_server()
    terminal.write("/etc/rollcall/conf.d/consul.conf", guide.take("[dns]"))
    guide.run("sudo rollcalld -t")
    terminal.stop_server()
    terminal.start_server()
    terminal.run("rollcall register web 10.0.0.6 8080 --ttl 0")
    guide.finish()
    terminal.wait("dig @10.0.0.53 +short web.service.dc1.consul db.service.consul | sort", "10.0.0.5 10.0.0.6 10.0.0.7")


@pytest.mark.soak
def test_operations_monitoring(terminal):
    guide = part_of("operations", terminal, without=MOVING_TRAFFIC)
    terminal.start_server()
    request = "curl -sS -x '' -H 'Host: rollcall.example.com' 127.0.0.1:8500/v1/catalog/services"
    terminal.run(request, "... rejected to prevent DNS rebinding ...")
    guide.run("rollcall status")
    terminal.run("ip address add 10.0.0.1/32 dev lo")
    terminal.start("nc -lk 10.0.0.1 80")
    terminal.run("rollcall register web 10.0.0.1 80 --id a --ttl 0")
    terminal.run("rollcall register web 10.0.0.2 80 --id b --ttl 0 --check 'ttl 1h'")
    terminal.run("rollcall report web b passing && rollcall report web b critical 'disk full'")
    terminal.run("rollcall register web 10.0.0.3 80 --id c --ttl 1s")
    first_event = guide.take("2026").splitlines()[0]
    create_token = guide.take("sudo rollcall token create")
    terminal.write("/etc/rollcall/rollcalld.conf", guide.take("[http]"))
    terminal.run("systemctl reload rollcalld")
    terminal.run(f"{request} --fail")
    terminal.run("rollcall token create ops admin --yes >ops.token && export ROLLCALL_TOKEN_FILE=ops.token")
    terminal.run("rollcall register db 10.0.0.5 5432 --id a && rollcall set db a --weight 5")
    terminal.run("rollcall events | sed s/127.0.0.1/10.0.0.9/", f"... {first_event} ...")
    terminal.run(f"{create_token} >laptop.token")
    terminal.run(f'! {request} --fail && {request} --fail -H "X-Consul-Token: $(cat laptop.token)"')

    terminal.run("rollcalld --dev --dns 127.0.0.1:0 --registry 127.0.0.1:0 --http 127.0.0.1:0 -o server.log_format=json"
                 " 2>json.log &")
    terminal.wait("grep ready json.log")
    terminal.run("pkill -n rollcalld")
    terminal.wait("cat json.log", "..." + guide.take('{"time"'))
    for name in ("web.service.local", "example.com", "web.service.local", "example.org"):
        terminal.start(guide.take(("rollcall queries", "sudo rollcall queries")))
        terminal.wait(f"dig @127.0.0.1 +tries=1 +timeout=1 {name}; grep {name} job")
    guide.finish()


@pytest.mark.soak
def test_operations(terminal):
    guide = part_of("operations", terminal, only=MOVING_TRAFFIC)
    terminal.start_server()
    regular, canaries = "10.0.0.5 10.0.0.6 10.0.0.7 10.0.0.8", "10.0.1.1 10.0.1.2"
    start_canaries = f"for a in {canaries}; do rollcall register web $a 80 --ttl 0 --tag canary; done"
    remove_canaries = f"for a in {canaries}; do rollcall deregister web $a; done"
    terminal.run(f"for a in {regular}; do rollcall register web $a 80 --ttl 0; done")
    guide.run("sudo rollcall set web --tag canary --share 10%")
    terminal.run(start_canaries)
    guide.run("sudo rollcall set web --tag canary --share 100%")
    serves(terminal, "web", canaries)

    guide.run("sudo rollcall drain web --tag canary --wait")
    terminal.run(f"{remove_canaries} && {start_canaries}")
    serves(terminal, "web", regular)
    terminal.run("rollcall drain web --tag canary --off")  # The guide continues as if there had been no rollback.
    serves(terminal, "web", canaries)

    guide.run("sudo rollcall drain web --tag canary --wait")
    serves(terminal, "web", regular)
    terminal.run(remove_canaries)
    guide.run("sudo rollcall drain web --tag canary --off")
    terminal.run(start_canaries)
    serves(terminal, "web", f"{regular} {canaries}")
    terminal.run(remove_canaries)

    guide.run("rollcall ls --host")
    serves(terminal, "web", regular.removeprefix("10.0.0.5"))
    guide.run("sudo rollcall drain --host")
    serves(terminal, "web", regular)
    guide.finish()


@pytest.mark.extended
def test_dns_names(terminal):
    guide = part_of("dns", terminal, only=["Names"])
    terminal.start_server()
    for words in ("rollcall watch", "redis-cli", "curl"):
        terminal.start(guide.take(words))
        terminal.wait("rollcall register web 10.0.0.5 $((++port)) && grep 10.0.0.5 job")
        terminal.stop()
    terminal.start(guide.take("sudo rollcall register --keep"))
    terminal.wait("dig @127.0.0.1 +short SRV _etcd-server-ssl._tcp.peers.etcd.service.local", "... 2380 ...")
    guide.finish()


@pytest.mark.soak
def test_balancing_regions(terminal):
    guide = part_of("balancing", terminal, only=REGION_SECTIONS)
    regions = guide.take("[region eu]")
    terminal.write("/etc/rollcall/rollcalld.conf", regions)
    terminal.write("/etc/rollcall/samples/rollcalld.conf", regions)
    terminal.start_server()
    terminal.run("for address in 10.{1,2,3}.0.{1..9}; do rollcall register web $address 80 --ttl 0 --check 'ttl 1h'"
                 " && rollcall report web ${address//./-}-80 passing; done")
    terminal.run("for id in 10-1-0-{1..6}-80; do rollcall report web $id critical; done")
    # Expired leases count only after five minutes, so these instances have failed instead, and are still registered.
    shares = guide.take("REGION").replace("eu      3       3", "eu 3 9")
    terminal.wait("rollcall ls web", f"... {shares} ...")
    guide.run("sudo rollcall drain --region eu --wait")
    terminal.run("rollcall ls web | grep -c '^10-1-.*maintenance'", "9")
    terminal.run("for id in 10-1-0-{1..6}-80; do rollcall report web $id passing; done")
    guide.finish()
    terminal.run("rollcall ls web | grep -c '^10-1-.*passing'", "9")


@pytest.mark.soak
def test_registering(terminal):
    guide = part_of("registering", terminal, without=[*AGENT_SECTIONS, RENAME_SECTION])
    add_programs(terminal, "etcd", "etcdctl")
    terminal.run("ip link add eth0 up type veth peer name peer && ip link set peer up")
    terminal.run("ip address add 192.168.1.20/24 dev eth0 && ip route add default via 192.168.1.1")
    add_network(terminal)
    terminal.write("/etc/rollcall/rollcalld.conf", guide.take("[access]"))
    terminal.start_server()
    terminal.write("my-server", MY_SERVER)
    for words in ("rollcall run", "rollcall register web"):
        terminal.start(guide.take(words))
        serves(terminal, "web", "10.0.0.5")
        terminal.stop()
        serves(terminal, "web", "")
    terminal.start(guide.take("while"))
    serves(terminal, "user_service", "10.0.0.5")
    terminal.stop()
    default_address = guide.take("default_address")
    terminal.write("/etc/rollcall/services.d/db.json", guide.take("{"))
    serves(terminal, "db", "10.0.0.20")

    # The development servers use the same ports.
    terminal.stop_server()
    terminal.start(guide.take("rollcalld --dev"))
    terminal.wait("rollcall status server", f"... {default_address} ...")
    terminal.stop()
    start_etcd(terminal)
    for output in ("... 8080 a.web.service.local. ...", "... /svc/web/rollcall-10-0-0-5-8080 10.0.0.5:8080 ..."):
        terminal.start(guide.take("rollcalld --dev"))
        terminal.wait(guide.take(("etcdctl", "redis-cli")), output)
        terminal.stop()
    guide.finish()


@pytest.mark.soak
def test_cluster_shared_settings(terminal):
    guide = part_of("cluster", terminal, only=["Shared settings"])
    add_programs(terminal, "etcd", "etcdctl")
    start_etcd(terminal)
    # The guide's output names lines 9 and 12.
    terminal.write("/etc/rollcall/rollcalld.conf",
                   "\n" * 5 + "[store]\ntype = etcd\n[dns]\norder = fixed\n\n\nttl = 5s")
    for number, node in enumerate("abc", 1):
        ip = f"127.0.0.{number}"
        terminal.run(f"rollcalld --dns {ip}:53 --registry {ip}:5380 --http {ip}:8500 -o etcd.node={node}"
                     f" -o etcd.address={ip}:5380 -o server.state_dir=/var/lib/rollcall/{node} &")
    terminal.wait("rollcall status cluster", "... live ... live ... live ...")
    terminal.run("vi() { printf '[dns]\\nttl = 3s\\n' >>$1; }")
    settings = guide.take("[dns]")  # The steps before it publish version 1.
    terminal.write("shared.conf", settings.replace("ttl = 2s", "ttl = 1s"))
    terminal.run("for n in 1 2; do echo old$n >hook-secret && rollcall config apply shared.conf; done")
    terminal.write("shared.conf", settings)
    terminal.run("echo new >hook-secret")
    guide.finish()


@pytest.mark.extended
def test_security_tls(terminal):
    guide = part_of("security", terminal, only=["TLS"])
    add_network(terminal)
    add_certificate(terminal, "server")
    terminal.run("cp /etc/rollcall/{server,ca}.pem")
    terminal.write("/etc/rollcall/rollcalld.conf", guide.take("[registry]"))
    terminal.write("/etc/rollcall/conf.d/open.conf",
                   "[registry]\nlisten = 10.0.0.53:5380\ninsecure = yes\n[http]\ninsecure = yes")
    terminal.start_server()
    terminal.run("! rollcall -s 10.0.0.53 ls")
    guide.finish()


@pytest.mark.extended
def test_installation_upgrade(terminal):
    guide = Guide("docs/installation.md", terminal, only=["Upgrade"])  # This section is for root.
    terminal.start_server()
    guide.finish()
    terminal.wait("cat rollcalld.log", "... event=upgrade_started ...")


@pytest.mark.extended
def test_backups(terminal, guide):
    terminal.start_server()
    terminal.run("""rollcall register web 10.0.0.5 80 --id one --ttl 0 &&
        rollcall backup --rotate /var/backups/rollcall && rollcall deregister web one""")
    guide.run("sudo rollcall restore --deregistered")
    serves(terminal, "web", "10.0.0.5")
    terminal.stop_server()

    terminal.run("mkdir other && cp /var/lib/rollcall/registry.db other")
    terminal.run("cp other/registry.db . && head -c 24 /dev/zero | dd of=registry.db conv=notrunc")
    guide.take("sudo rollcall restore")  # make check-cluster runs it, among the other steps for a standalone server
    guide.finish()
    terminal.start("rollcalld --dev --registry 127.0.0.1:0 --http 127.0.0.1:0 -o store.type=sqlite"
                   " -o store.path=$PWD/registry.db")
    terminal.wait("dig @127.0.0.1 -p 5300 +short web.service.local", "10.0.0.5")


@pytest.mark.extended
def test_balancing_virtual_addresses(terminal):
    guide = part_of("balancing", terminal, only=["Virtual addresses"])
    terminal.start_server()
    guide.finish()


def test_dns_zone_files(terminal):
    guide = part_of("dns", terminal, only=["Zone files"])
    terminal.write("/etc/rollcall/db.service", guide.take("$TTL"))
    terminal.write("/etc/rollcall/db.192.168.1", "1 PTR router.example.")
    terminal.write("/etc/rollcall/rollcalld.conf", guide.take("[dns]"))
    terminal.start_server()
    terminal.run("rollcall register ingress 10.0.0.5 80 --ttl 0")
    serves(terminal, "shop.apps", "10.0.0.5 ingress.service.local.")
    terminal.run("dig @127.0.0.1 +short -x 192.168.1.1", "router.example.")
    guide.finish()


def test_dns_legacy_name(terminal):
    guide = part_of("dns", terminal, only=["Keep a legacy program's host name"])
    add_programs(terminal, "named")
    terminal.start_server()
    terminal.run("rollcall register db 10.0.0.20 5432 --ttl 0 && ip address add 127.0.0.2/8 dev lo")
    terminal.write("/etc/corp.zone", "$TTL 1\n@ SOA ns root 1 60 60 60 1\n@ NS ns\nns A 127.0.0.2\n"
                   f"{guide.take('; in the zone')}\n{guide.take('db01')}")
    terminal.write("/etc/named.conf", SITE_DNS)
    terminal.run("rollcall doctor --snippet bind >/etc/rollcall.bind")
    terminal.start("named -g -c /etc/named.conf")
    terminal.write("/etc/resolv.conf", "nameserver 127.0.0.2")
    guide.finish()
