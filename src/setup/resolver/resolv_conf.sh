# The lines and hooks that put the local resolver into resolv.conf. See rollcall-resolver(8) and docs/design/host-setup.md.
#
# Clients do not agree on the order of name servers, so resolv.conf may list none that would deny service names. The
# host's own become marked comments there, which the local resolver follows and `disable` restores.

resolv_conf=/etc/resolv.conf
resolver_verified=$resolver_dir/verified
resolver_name_servers=$resolver_dir/name-servers

resolv_conf_head=/etc/resolv.conf.head # of dhcpcd and openresolv
resolvconf_head=/etc/resolvconf/resolv.conf.d/head
resolvconf_hook=/etc/resolvconf/update-libc.d/00rollcall
openresolv_hook=/lib/resolvconf/libc.d/00rollcall
dhclient_hook=/etc/dhcp/dhclient-enter-hooks.d/00rollcall # The operator's hooks come later, and override it.
dhcpcd_hook=/etc/dhcpcd.enter-hook
networkmanager_drop_in=/etc/NetworkManager/conf.d/zz-rollcall.conf
networkmanager_hook=/etc/NetworkManager/dispatcher.d/00rollcall
networkmanager_search=$resolver_dir/search
proxmox_flag=/etc/.pve-ignore.resolv.conf
postfix_copy=/var/spool/postfix/etc/resolv.conf
tailscale_backup=/etc/resolv.pre-tailscale-backup.conf

block_title='# rollcall resolver has added the local resolver, which forwards to the marked name servers.'
own_mark='#rollcall: '
local_line='^nameserver \(127\.0\.0\.80\|169\.254\.80\.5[345]\)$'
mark_own_servers="/$local_line/!s/^nameserver/$own_mark&/" # a sed script

name_servers=() # for resolv.conf

# ── generated files ──

# Of two search lists, the later one wins, so the host's own stays in effect.
print_block() {
    echo "$block_title"
    # The domain of the host's name is the default search domain, in which services could capture other names.
    [[ $(hostname) != *".${resolver_domains[0]}" ]] || echo 'search .'
    printf 'nameserver %s\n' "${name_servers[@]:0:2}"
}

# dhclient has no file like resolv.conf.head, but lets a hook replace the function that writes resolv.conf. As in the
# original, the latest lease of DHCPv4 or DHCPv6 wins, and one with only a search list keeps the name servers.
print_dhclient_hook() {
    cat <<END
$resolver_generated
[ -L $resolv_conf ] || grep -qs '^[^#]*make_resolv_conf' ${dhclient_hook%.d/*} || make_resolv_conf() {
    local servers="\${new_domain_name_servers:-\$new_dhcp6_name_servers}"
    local search="\${new_domain_search:-\$new_dhcp6_domain_search}"
    [ -n "\$servers\$new_domain_name\$search" ] || return 0
    {
        cat $resolv_conf_head
        [ -z "\$new_domain_name\$search" ] || echo search \$new_domain_name \$search
        if [ -n "\$servers" ]; then
            printf '${own_mark}nameserver %s\n' \$servers | sed "s/ fe80::.*/&%\$interface/I"
        else
            sed -n '$mark_own_servers; /^$own_mark/p' $resolv_conf | grep -vxFf $resolv_conf_head || :
        fi
    } >$resolv_conf.rollcall && chmod 644 $resolv_conf.rollcall && mv $resolv_conf.rollcall $resolv_conf
}
END
}

put_dhclient_hook() { print_dhclient_hook | put $dhclient_hook 644; }
is_dhclient_hook_outdated() { [ -r $dhclient_hook ] && [ "$(print_dhclient_hook)" != "$(<$dhclient_hook)" ]; }

# dhcpcd calls this function with the old and the new file. An edit afterwards would make it truncate and rewrite
# resolv.conf at every renewal. The hook is the operator's file, so all of this is on one line that can be found again.
print_dhcpcd_hook() {
    # shellcheck disable=SC2016 # dhcpcd expands them.
    printf 'comp_file() { [ "$1" != %s ] || sed -i %s "$2"; cmp -s "$1" "$2"; } %s\n' \
        $resolv_conf "'$mark_own_servers'" "$resolver_generated"
}

print_resolvconf_hook() {
    printf '#!/bin/sh\n%s\nsed -i --follow-symlinks %s %s\n' "$resolver_generated" "'$mark_own_servers'" $resolv_conf
}

print_networkmanager_drop_in() { printf '%s\n[main]\nrc-manager=unmanaged\n' "$resolver_generated"; }

# NetworkManager runs this after each change of a connection, and keeps its own version of resolv.conf up to date. A
# search line that differs from the previous one of that version is the operator's, and stays.
print_networkmanager_hook() {
    cat <<END
#!/bin/sh
$resolver_generated
record=/run/NetworkManager/resolv.conf
[ -s \$record ] && [ ! -L $resolv_conf ] && grep -q '^$block_title' $resolv_conf || exit 0
search=\$(grep '^search [^.]' \$record)
previous=\$(cat $networkmanager_search 2>/dev/null) || previous=unknown
[ "\$search" != "\$previous" ] || exit 0
set -e
if [ "\$previous" = "\$(grep '^search [^.]' $resolv_conf)" ]; then
    grep -v '^search [^.]' $resolv_conf >$resolv_conf.rollcall
    [ -z "\$search" ] || printf '%s\n' "\$search" >>$resolv_conf.rollcall
    chmod 644 $resolv_conf.rollcall
    mv $resolv_conf.rollcall $resolv_conf
fi
printf '%s\n' "\$search" >$networkmanager_search
END
}

# ── editing files ──

# Prints the file, if it exists, as it would be without rollcall.
without_block() { # FILE
    [ -e "$1" ] || return 0
    sed -e "/^$block_title\$/,+1{/^search \.\$/d}" -e "/^$block_title\$/d" \
        -e "/$local_line/d" -e "s/^$own_mark//" -e "/$resolver_generated\$/d" "$1"
}

with_block() { # FILE
    print_block
    without_block "$1" | sed "$mark_own_servers"
}

# rewrite FILE COMMAND...: replaces the file with the command's output, which may be made from it. In a container,
# resolv.conf is a mount point, which cannot be replaced.
rewrite() {
    "${@:2}" >"$tmp/edited"
    if mountpoint -q "$1" || [ ! -s "$tmp/edited" ]; then
        note_change
        cat "$tmp/edited" >"$1"
    else
        put "$1" "$(stat -L -c %a "$1" 2>/dev/null || echo 644)" <"$tmp/edited"
    fi
}

# dhcpcd puts its own title above the block, and would rewrite any other layout at its next renewal.
add_block() { # FILE
    if [ -L "$1" ] || ! diff -I '^# Generated by dhcpcd' "$1" <(with_block "$1") >/dev/null 2>&1; then
        rewrite "$1" with_block "$1"
    fi
}

remove_block() { [ ! -e "$1" ] || cmp -s "$1" <(without_block "$1") || rewrite "$1" without_block "$1"; }
