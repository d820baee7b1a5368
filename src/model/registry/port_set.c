#include "model/registry/port_set.h"

#include <stdio.h>

void port_set_add(struct port_set *set, uint16_t port)
{
    if (port == 0)
        return;
    for (size_t i = 0; i < set->n; i++)
        if (set->ports[i] == port)
            return;
    if (set->n < PORT_SET_LISTED)
        set->ports[set->n++] = port;
    else
        set->has_more = true;
}

bool port_set_warning(const struct port_set *set, const char *service, bool has_virtual, char out[PORT_SET_TEXT_MAX])
{
    if (set->n < 2)
        return false;

    char list[PORT_SET_LISTED * sizeof(", 65535") + sizeof(" and others")];
    int len = sprintf(list, "%u", set->ports[0]);
    for (size_t i = 1; i < set->n; i++)
        len += sprintf(list + len, ", %u", set->ports[i]);
    if (set->has_more)
        sprintf(list + len, " and others");

    len = snprintf(
        out, PORT_SET_TEXT_MAX,
        "The instances have different ports (%s), so a program that reads only A or AAAA records reaches some of "
        "them on the wrong port. ",
        list);
    if (has_virtual)
        snprintf(out + len, PORT_SET_TEXT_MAX - (size_t)len, "Use the name virtual.%.63s instead.", service);
    else
        snprintf(out + len, PORT_SET_TEXT_MAX - (size_t)len,
                 "Use SRV records, the option `virtual`, or a proxy configured by "
                 "`rollcall export --format haproxy %.63s`.",
                 service);
    return true;
}
