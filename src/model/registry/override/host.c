/* Decides which instances run on a host. An instance has several names for its host, and a drain of any one drains
 * it. */
#include "model/registry/override/apply.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <string.h>

/* Recognizes a mistyped IPv4 address, such as 10.0.0.l, which is also a valid host name. */
static bool resembles_ipv4(const char *name)
{
    bool has_three_numbers = fnmatch("[0-9]*.[0-9]*.[0-9]*.*", name, 0) == 0;
    bool has_five_labels = fnmatch("*.*.*.*.*", name, 0) == 0;
    return has_three_numbers && !has_five_labels;
}

int override_host_parse(const char *text, struct override_host *out, struct err *e)
{
    struct address *address = &out->address;
    if (strchr(text, ',') != NULL)
        return err_set(e, ERR_BADARG, "invalid host \"%.64s\": give only one of its addresses", text);
    int rc = address_parse(text, address, e);
    if (rc != 0)
        return rc;
    if (address->has_v4)
        inet_ntop(AF_INET, address->v4, out->text, sizeof(out->text));
    else if (address->has_v6)
        inet_ntop(AF_INET6, address->v6, out->text, sizeof(out->text));
    else if (resembles_ipv4(text))
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": an IPv4 address consists of four numbers", text);
    else
        label_fold(text, out->text);
    return 0;
}

const struct address_set *override_resolved_host(const struct instance *i)
{
    const struct address_set *addresses = registry_addresses(registry_of(i->service), i);
    if (addresses == NULL)
        return NULL;
    bool may_be_several_hosts = addresses->is_service || addresses->n_v4 > 1 || addresses->n_v6 > 1;
    if (may_be_several_hosts)
        return NULL;
    return addresses;
}

static bool has_address(const struct instance_spec *spec, const struct address *address)
{
    if (address->has_v4)
        return spec->has_v4 && memcmp(address->v4, spec->v4, sizeof(address->v4)) == 0;
    if (address->has_v6)
        return spec->has_v6 && memcmp(address->v6, spec->more->v6, sizeof(address->v6)) == 0;
    return false;
}

/* Returns whether the instance's host name resolves to the address that is spelled `text`. */
static bool resolves_to(const struct instance *i, const char *text)
{
    char address[IP_ADDRESS_TEXT_MAX];
    const struct address_set *addresses = override_resolved_host(i);
    if (addresses == NULL)
        return false;
    for (unsigned k = 0; address_set_text(addresses, k, address) != NULL; k++)
        if (strcmp(address, text) == 0)
            return true;
    return false;
}

bool override_host_has(const struct override_host *h, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    if (has_address(spec, &h->address))
        return true;
    const char *node = spec_local_node(spec);
    if (node != NULL && label_equal(node, h->text))
        return true;
    if (!spec->has_host)
        return false;
    return label_equal(spec->more->host, h->text) || resolves_to(i, h->text);
}
