/* Enumerates the DNS names under which an instance is listed. The server and the client share this code, so that they
 * agree on the keys of "records". */
#include "model/spec/listed_names.h"

#include <stdio.h>
#include <string.h>

const char *const listed_record_names[] = {"A", "AAAA", "SRV", NULL};

const struct named_port *listed_port(const struct instance_spec *spec, size_t name)
{
    size_t first_port = (size_t)LISTED_FIRST_TAG + spec->n_tags;
    if (name < first_port)
        return NULL;
    return &spec->more->ports[name - first_port];
}

static char *port_label(const struct named_port *port, char out[LISTED_LABEL_SIZE])
{
    snprintf(out, LISTED_LABEL_SIZE, "_%s.%s", port->name, port->is_udp ? "_udp" : "_tcp");
    return out;
}

bool listed_label(const struct instance_spec *spec, size_t name, char out[LISTED_LABEL_SIZE])
{
    out[0] = '\0';
    if (name == LISTED_SERVICE)
        return true;

    const struct named_port *port = listed_port(spec, name);
    if (port != NULL) {
        port_label(port, out);
        return true;
    }

    size_t at = name - LISTED_FIRST_TAG;
    const char *tag = spec->more->tags[at];
    if (!tag_is_name(tag))
        return false;
    for (size_t earlier = 0; earlier < at; earlier++)
        if (label_equal(spec->more->tags[earlier], tag) && tag_is_name(spec->more->tags[earlier]))
            return false;

    tag_fold(tag, out);
    char other[LISTED_LABEL_SIZE];
    for (size_t k = 0; k < spec->n_ports && out[0] == '_'; k++)
        if (strcmp(port_label(&spec->more->ports[k], other), out) == 0)
            return false;
    return true;
}
