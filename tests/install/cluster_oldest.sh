# The part of cluster_guest in which the host d has the oldest supported system, and the packages that were built there.
# shellcheck shell=sh disable=SC2016,SC2034,SC2086,SC2154 # The parts share variables, which have no spaces.

refuses_old_etcd() {
    heading "its etcd is too old for a server"
    refuses d 'needs etcd 3.4' init
    invite_d '--server d=10.0.0.4'
    refuses d 'needs etcd 3.4' 'join /srv/invitation'
    servers_are a 'a:live b:live c:live'
    succeeds on a rollcall cluster remove d
}

# Starts a service on d, and lets the agent check and register it.
serve_api() {
    serve d api 8080
    echo '{"service": {"name": "api", "port": 8080, "checks": [{"tcp": "localhost:8080", "interval": "1s"},
        {"args": ["true"], "interval": "1s"}]}}' | on d tee /etc/rollcall/services.d/api.json >/dev/null
    eventually resolves app1 api.service.local 10.0.0.4
}

oldest_as_node() {
    heading "it runs a node"
    operate "sudo rollcall cluster invite --node d=10.0.0.4 --write api | ssh d $join --resolver"
    eventually prints '^d:live$' hosts_are a node
    serve_api
    eventually resolves d api.service.local 10.0.0.4
    operate "sudo rollcall cluster renew d | ssh d $join"
    refresh d
    operate 'sudo rollcall cluster remove d; ssh d sudo rollcall cluster leave'
    succeeds resolves d www.example.com $gateway
    succeeds on d sh -c 'systemctl stop api; rm /etc/rollcall/services.d/api.json'
}

oldest_as_host() {
    heading "it joins as an application host, first without the resolver"
    succeeds on d dpkg --purge rollcall-server etcd-server etcd-client jq
    operate "sudo rollcall cluster invite --host d --write api --read web | ssh d $join"
    serve_api
    has_own_resolver $gateway
    succeeds on d systemctl start rollcall-cluster-refresh
    succeeds on d rollcall resolver enable
    eventually resolves d api.service.local 10.0.0.4
    resolves_all $gateway
    resolves_in_container $gateway

    heading "an upgrade restarts its services, and a stopped agent deregisters"
    main_pids >"$work/old"
    succeeds on d sh -c 'dpkg -i /srv/rollcall-client_*.deb /srv/rollcall-server-core_*.deb'
    main_pids >"$work/new"
    fails grep -xF -e 0 -f "$work/old" "$work/new"
    succeeds resolves app1 api.service.local 10.0.0.4
    succeeds on d systemctl stop rollcall-agent
    fails prints 10.0.0.4 on a rollcall ls api
}

main_pids() { on d systemctl show -P MainPID rollcall-agent rollcall-resolver rollcall-relay | grep .; }

oldest_with_virtual_address() {
    heading "its nft loads the rules for a virtual address"
    succeeds on a sh -ec 'rollcall config show >/srv/shared.conf; cp /srv/shared.conf /srv/virtual.conf
        printf "[service api]\nvirtual = 198.18.0.10:80\n" >>/srv/virtual.conf; rollcall config apply /srv/virtual.conf'
    succeeds on app2 sh -c 'echo backend >/srv/index.html'
    serve app2 api 8080
    succeeds on a rollcall register api 10.0.0.6 8080 --id remote --ttl 0
    succeeds on d sh -c "$apt install nftables conntrack && systemctl enable --now rollcall-virtual"
    eventually prints '^backend$' on d timeout 5 busybox wget -qO- http://virtual.api.service.local/srv/index.html
    succeeds prints 'has the rules' on d rollcall doctor --timeout 200ms virtual.api
    fails prints 'failed' on d journalctl -u rollcall-virtual
    succeeds on a sh -c 'rollcall deregister api remote && rollcall config apply --force /srv/shared.conf'
    eventually on d sh -c '! nft list ruleset | grep 10.0.0.6'
    succeeds on app2 systemctl stop api
}

part_oldest() {
    image=$work/oldest
    boot d
    wait_for_boot d
    heading "a host with $(on d sh -c '. /etc/os-release; echo "$PRETTY_NAME"')"
    # systemd would ignore a protection that it does not know, with only a warning.
    fails prints '[Ii]gnoring' on d sh -c 'systemd-analyze verify --man=no /lib/systemd/system/rollcall*'
    eventually on d rollcall register own 10.0.0.4 80
    succeeds on d rollcall deregister own 10-0-0-4-80
    refuses_old_etcd
    oldest_as_node
    oldest_as_host
    oldest_with_virtual_address
    discard_d
    test_owners dhclient systemd-resolved # the defaults of Debian and Ubuntu
    image=$work/root
    verify 'api'
}
