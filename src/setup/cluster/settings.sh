# Reads the operator's settings of rollcalld.

main_config=$etc/rollcalld.conf
node_config=$etc/conf.d/cluster.conf
pause_config=$etc/conf.d/zz-cluster-init.conf # see pause_standalone

# setting SECTION KEY [DEFAULT]: prints the value that rollcalld would use without this script's files.
# `rollcalld --show-config` cannot tell, because the operator's files may be valid only together with those.
setting() {
    local files=(/dev/null) file
    for file in "$main_config" "$etc"/conf.d/*.conf; do
        [ ! -e "$file" ] || [ "$file" = "$node_config" ] || [ "$file" = "$pause_config" ] || files+=("$file")
    done
    awk -v section="[$1]" -v key="$2" -v value="${3:-}" '
        { sub(/(^|[ \t])[#;].*/, ""); gsub(/^[ \t]+|[ \t\r]+$/, "") }
        /^\[/ { gsub(/[ \t]/, ""); current = $0 }
        current == section && $0 ~ "^" key "[ \t]*=" { sub(/^[^=]*=[ \t]*/, ""); value = $0 }
        END { print value }' "${files[@]}"
}

server_state_dir() { setting server state_dir /var/lib/rollcall; }

# Refuses to override a setting that the operator has chosen.
check_settings() {
    local pair conflicts=''
    for pair in registry.tls_{cert,key,ca,mode} etcd.{endpoints,prefix,node,address,tls,user,{ca,cert,key}_file}; do
        [ -z "$(setting "${pair%.*}" "${pair#*.}")" ] || conflicts+="${conflicts:+, }[${pair%.*}] ${pair#*.}"
    done
    if [ -n "$conflicts" ]; then
        fail "the cluster sets $conflicts itself; remove those lines from $main_config or $etc/conf.d," \
            "and repeat the command without reloading rollcalld"
    fi
    if [[ $(setting access anonymous) =~ (^| )(write=|admin) ]]; then
        fail "[access] anonymous would let anyone on the network write; remove that right, and use tokens"
    fi
    if [ -n "$(setting etcd import)$(setting etcd export)" ] && [ ! -e "$node_config" ]; then
        confirm "[etcd] import and export will use the cluster's etcd instead of the present one."
    fi
}
