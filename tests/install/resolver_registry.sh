# The registry that the upgrades of resolver_guest must carry over: what is stored, and what stays in DNS.
# shellcheck shell=sh disable=SC2016,SC2154 # The hosts' shells expand the quoted scripts.

# These addresses of the network refuse every connection. Nothing replies at 10.0.0.77.
refusing='10.0.0.102 10.0.0.103'

# None of these has a check, so the servers try their addresses. All work, except the dead one of `retired`.
add_unchecked='add() { rollcall register --ttl 0 --id "$@"; }
    add open plain 10.0.0.1 80
    add external plain 10.0.0.100 80
    add without-route plain 10.0.0.101,fd00::1 80
    add filtered plain 10.0.0.77 80
    add standby plain 10.0.0.102 80 --meta rollcall-port-check=no
    add udp plain 10.0.0.103 53/udp
    add first syslog 10.0.0.102 514
    add second syslog 10.0.0.103 514
    add by-name named www.example.com 80
    add live retired 10.0.0.1 80
    add dead retired 10.0.0.102 80'

add_records='for n in 1 2 3 4; do rollcall register kept 10.0.1.$n 0 --id k$n --ttl 0 --tag v$n; done
    rollcall set kept k1 --weight 7
    rollcall drain kept k2
    rollcall drain --host 10.0.1.3 --reason "new disk"
    rollcall deregister kept k4 --hold 1h
    rollcall silence kept 1h --note planned
    { rollcall config show; printf "[service kept]\nttl = 9s\n"; } | rollcall config apply -
    rollcall register mail 10.0.1.5 0 --id m --ttl 0 --check "ttl 1h initial=passing"
    rollcall report mail m critical "queue is stuck"'

# fill_registry SERVER: also stores an alert that has ended.
fill_registry() {
    for address in $refusing; do ip address replace "$address/24" dev lan; done
    succeeds on "$1" sh -ec "$add_unchecked; $add_records"
    eventually prints 'queue is stuck' on "$1" rollcall events
    succeeds on "$1" rollcall report mail m passing
}

# Each host defines a daemon of its own and an appliance elsewhere, both without a check.
add_service_file() {
    everywhere 'systemd-run busybox httpd -f -p 8091; cat >/etc/rollcall/services.d/site.json <<END
{"services": [{"name": "site", "id": "own", "port": 8091, "tags": ["$(hostname)"]},
    {"name": "site", "id": "appliance", "address": "10.0.0.100", "port": 80, "tags": ["appliance"]}]}
END'
}

# ── what is stored ──

# The previous release omits the author and the time of an override, and does not mark the instances of service files.
list_records='rollcall backup - | jq -cS "(.services[], .overrides[], .tokens[]? | del(.author, .time_us, .static)), .settings" | sort'

save_records() { succeeds on "$1" sh -ec "$list_records >/srv/records; grep 'new disk' /srv/records"; }

check_records() { # SERVER
    holds_on "$1" 'instances, overrides, tokens and settings stay' "$list_records | diff /srv/records -"
    holds_on "$1" 'a silence stays' 'rollcall silence | grep planned'
    holds_on "$1" 'a past alert stays' 'rollcall events --alerts | grep "queue is stuck"'
    holds_on "$1" 'a hold stays' 'rollcall register kept 10.0.1.4 0 --id k4 2>&1 | grep blocked'
}

# ── what stays in DNS ──

# print_expected HOST: each line has a name, and all its addresses.
print_expected() {
    echo 'all.plain 10.0.0.1 10.0.0.100 10.0.0.101 10.0.0.102 10.0.0.103 10.0.0.77 fd00::1'
    echo 'all.syslog 10.0.0.102 10.0.0.103'
    echo 'named 10.0.0.100'
    echo 'all.kept 10.0.1.1'
    echo 'appliance.site 10.0.0.100'
    case " $owners " in *" $1 "*) echo "$1.site $(address_of "$1")" ;; esac
}

look_up_all='while read -r name _; do
    echo $name $(getent --no-addrconfig ahosts $name.service.local | cut -d " " -f 1 | sort -u); done </srv/expected'

# watch_instances HOST...: records each response, until check_instances.
watch_instances() {
    for watcher; do
        print_expected "$watcher" | on "$watcher" tee /srv/expected >/dev/null
        eventually on "$watcher" sh -c "$look_up_all | diff /srv/expected -"
        succeeds on "$watcher" systemd-run --collect --unit instances -p StandardOutput=truncate:/srv/responses \
            --expand-environment=no sh -c "until [ -e /run/watched ]; do $look_up_all; sleep 0.2; done; rm /run/watched"
    done
}

check_instances() { # HOST...
    for watcher; do
        succeeds on "$watcher" touch /run/watched
        eventually on "$watcher" test ! -e /run/watched
        holds_on "$watcher" 'no working instance leaves DNS' '! grep -vxF -f /srv/expected /srv/responses'
        echo "instances, $watcher: $(on "$watcher" grep -c '' /srv/responses) lookups," \
            "$(on "$watcher" grep -cvxF -f /srv/expected /srv/responses) wrong" | record
    done
}

# The dead instance was served until the upgrade. Its loss shows that the servers have judged the others too.
wait_until_tried() { # SERVER
    eventually prints '^10.0.0.1$' on "$1" sh -c 'dig +short all.retired.service.local | xargs'
    succeeds on "$1" rollcall deregister retired dead
}
