/* Warns if a host registers its instances at an address that it should no longer use.
 *
 * An upgraded host keeps its address while that works, because a new one changes IDs and drops drains. These checks
 * name the address that a new host would get. */
#include "cli/doctor/doctor.h"

#include <string.h>

#include "client/own_address.h"

#define SIDE_EFFECT "The IDs of the instances then change, and their drains end."

static void check_servers_host(struct doctor *d)
{
    char kept[ADDRESS_TEXT_MAX], better[ADDRESS_TEXT_MAX];
    doctor_info(d, "default_address", kept, sizeof(kept));
    doctor_info(d, "default_address_better", better, sizeof(better));
    if (better[0] == '\0')
        return;
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "# On the server's host. " SIDE_EFFECT "\n[registry]\nservices_address = %s\n", better);
    doctor_report(d, DOCTOR_WARNING,
                  "the server's host has kept the default address %s since an upgrade, but the server listens in the "
                  "network of %s",
                  kept, better);
}

static void check_temporary(struct doctor *d)
{
    char stable[CLIENT_ADDRESS_MAX];
    struct temporary_use use;
    struct client c;
    client_init(&c, &d->cli->client);
    if (client_open(&c, NULL) == 0 && own_address_find_temporary(&c, &use, NULL) == 0 && use.address[0] != '\0') {
        client_local_address(&c, stable);
        buf_printf(&d->advice,
                   "The agent and `rollcall run` move to %s when it expires. To move them now, stop them\n"
                   "all, the agent with `sudo systemctl stop rollcall-agent`, and start them.\n" SIDE_EFFECT "\n",
                   stable);
        doctor_report(d, DOCTOR_WARNING, "this host has instances at its temporary address %s", use.address);
    }
    client_close(&c);
}

void doctor_address(struct doctor *d)
{
    if (d->info.len == 0)
        return;
    check_servers_host(d);
    bool uses_ipv6 = strchr(d->server, ':') != NULL;
    if (uses_ipv6 && !d->is_server_local)
        check_temporary(d);
}
