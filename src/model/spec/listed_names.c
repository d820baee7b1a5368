/* See listed_names.h. The server and the client share this code, so that they agree on the keys of "records". */
#include "model/spec/listed_names.h"

#include <stdio.h>

const char *const listed_record_names[] = {"A", "AAAA", "SRV", NULL};

const struct named_port *listed_port(const struct instance_spec *spec, size_t name)
{
    size_t first_port = (size_t)LISTED_FIRST_TAG + spec->n_tags;
    if (name < first_port)
        return NULL;
    return &spec->more->ports[name - first_port];
}

bool listed_label(const struct instance_spec *spec, size_t name, char out[LISTED_LABEL_SIZE])
{
    out[0] = '\0';
    if (name == LISTED_SERVICE)
        return true;
    const struct named_port *port = listed_port(spec, name);
    if (port != NULL) {
        snprintf(out, LISTED_LABEL_SIZE, "_%s.%s", port->name, port->is_udp ? "_udp" : "_tcp");
        return true;
    }
    size_t at = name - LISTED_FIRST_TAG;
    const char *tag = spec->more->tags[at];
    if (!tag_is_name(tag))
        return false;
    for (size_t earlier = 0; earlier < at; earlier++)
        if (label_equal(spec->more->tags[earlier], tag))
            return false;
    label_fold(tag, out);
    return true;
}
