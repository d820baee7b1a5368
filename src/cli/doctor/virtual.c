/* Checks that this host has the rules for the virtual addresses. It tries them instead of reading them, so that it
 * needs no privileges, and works in a container too. */
#include "cli/doctor/doctor.h"

#include <string.h>
#include <unistd.h>

#include "virtual/reach.h"
#include "virtual/table.h"

/* Returns true if the name to look up is this virtual name in a domain. */
static bool is_requested(const struct doctor *d, const char *name)
{
    char start[DOCTOR_NAME_MAX];
    snprintf(start, sizeof(start), "%.*s", (int)strlen(name), d->service);
    return label_equal(start, name) && d->service[strlen(name)] == '.';
}

/* Returns true if the export would omit the address on this host. */
static bool is_real_host(const struct doctor *d, const struct ip_endpoint *at)
{
    struct virtual_table host = {.n = 0};
    struct address server;
    if (address_parse(d->server, &server, NULL) == 0)
        host.server = ip_endpoint_of(server.has_v6, server.has_v6 ? server.v6 : server.v4, 0);
    virtual_inspect_host(&host);
    bool is_real = virtual_is_real_host(&host, at);
    virtual_table_fini(&host);
    return is_real;
}

/* Tries one item of the reply to VIRTUAL. Returns false after reporting a problem. */
static bool check_address(struct doctor *d, const struct reply *item, bool is_one_name)
{
    const char *name = reply_field_text(item, "name", ""), *text = reply_field_text(item, "address", "");
    enum doctor_state state = is_one_name ? DOCTOR_ERROR : DOCTOR_WARNING;
    char address[IP_ADDRESS_TEXT_MAX];
    struct ip_endpoint at;

    if (!ip_endpoint_parse(text, &at))
        return true;
    if (is_real_host(d, &at)) {
        buf_puts(&d->advice, "Choose an address that no host has, for example in 198.18.0.0/15.\n");
        doctor_report(d, state, "%s (%s) gets no rules, because it " VIRTUAL_REAL_HOST, name, text);
        return false;
    }

    int rc = reach_check_rules(&at);
    bool is_empty = reply_field_list(item, "targets")->n == 0;
    if (rc == ERR_IO) {
        buf_printf(&d->advice,
                   "# Any route will do, because the rules replace the address:\nip route add %s dev INTERFACE\n",
                   ip_endpoint_address(&at, address));
        doctor_report(d, state, "this host has no route to %s (%s), so connections to it fail", name, text);
    } else if (rc != 0) {
        buf_puts(&d->advice,
                 "sudo apt-get install nftables conntrack iproute2\nsudo systemctl enable --now rollcall-virtual\n"
                 "# If it runs already: sudo journalctl -u rollcall-virtual\n");
        doctor_report(d, state, "this host has no rules for %s (%s), so connections to it fail", name, text);
    } else if (is_empty && reply_field_number(item, "unusable", 0) > 0) {
        doctor_report(d, DOCTOR_WARNING, "%s (%s) refuses connections: it has only instances " VIRTUAL_UNUSABLE, name,
                      text, at.is_v6 ? 6 : 4);
    } else if (is_empty && is_one_name) {
        doctor_report(d, DOCTOR_WARNING, "%s (%s) refuses connections: no instance is served", name, text);
    } else {
        return true;
    }
    return false;
}

/* firewalld accepts every translated connection before it consults a zone. */
static void check_firewalld(struct doctor *d)
{
    char forwards[DOCTOR_FILE_MAX];
    bool is_running = doctor_can_access(d, "/sys/fs/cgroup/system.slice/firewalld.service", F_OK) ||
                      doctor_can_access(d, "/run/firewalld.pid", F_OK);
    if (!is_running || !doctor_read(d, "/proc/sys/net/ipv4/ip_forward", forwards) || forwards[0] != '1')
        return;
    buf_puts(&d->advice, "# To keep an interface from them, add a table of your own:\n"
                         "sudo nft add table inet isolate\n"
                         "sudo nft add chain inet isolate early '{ type filter hook prerouting priority raw; }'\n"
                         "sudo nft add rule inet isolate early iifname INTERFACE ip daddr VIRTUAL-ADDRESS drop\n");
    doctor_report(
        d, DOCTOR_WARNING,
        "firewalld lets this host's containers and virtual machines use virtual addresses, even from the zone "
        "drop");
}

void doctor_virtual(struct doctor *d)
{
    struct reply r;
    if (d->info.len == 0)
        return;

    char label[DOCTOR_NAME_MAX];
    bool is_one_name = d->requested_name != NULL && label_is_first("virtual", d->service);
    cli_fetch_optional(d->cli, "VIRTUAL", is_one_name ? doctor_service_label(d, label) : NULL, &r);
    reply_trim_padding(&r);

    bool is_ok = true;
    size_t n_checked = 0;
    for (size_t i = 0; is_ok && i < r.n; i++) {
        if (is_one_name && !is_requested(d, reply_field_text(&r.items[i], "name", "")))
            continue;
        is_ok = check_address(d, &r.items[i], is_one_name);
        n_checked++;
    }

    if (is_ok && n_checked > 0)
        doctor_report(d, DOCTOR_OK, "this host has the rules for %zu virtual address%s", n_checked,
                      n_checked == 1 ? "" : "es");
    if (n_checked > 0)
        check_firewalld(d);
    if (is_one_name && reply_is_error(&r, "NOPERM"))
        doctor_report(d, DOCTOR_WARNING, "this host's token may not read the service, so it gets no rules for %s",
                      d->service);

    reply_fini(&r);
}
