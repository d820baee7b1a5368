/* Enumerates the DNS names that list an instance together with others. The field "records" of LIST describes them. They
 * are numbered: first the service, then each of the spec's tags, then each of its named ports. */
#ifndef MODEL_SPEC_LISTED_NAMES_H
#define MODEL_SPEC_LISTED_NAMES_H

#include "model/spec/spec.h"

#define LISTED_SERVICE    0
#define LISTED_FIRST_TAG  1
#define LISTED_LABEL_SIZE (TAG_NAME_MAX + 1)

/* The values of the field "stated_name": the name of the instance's stated ID has it alone, or with others. */
#define STATED_NAME_OWN    "own"
#define STATED_NAME_SHARED "shared"

/* Flags for the types of the records that a name has for an instance. */
enum listed_record { LISTED_A = 1, LISTED_AAAA = 2, LISTED_SRV = 4 };
#define LISTED_ADDRESSES (LISTED_A | LISTED_AAAA)
extern const char *const listed_record_names[]; /* Indexed by the number of the flag's bit, and terminated by NULL. */

static inline size_t listed_count(const struct instance_spec *spec)
{
    return (size_t)LISTED_FIRST_TAG + spec->n_tags + spec->n_ports;
}

/* Returns the named port that name number `name` stands for, or NULL for the service or a tag. */
const struct named_port *listed_port(const struct instance_spec *spec, size_t name);
/* Writes what stands in front of the service in the name: "", a normalized tag, or "_PORT._tcp". Returns false for a
 * tag that cannot be a DNS name or that repeats an earlier one or a named port. */
bool listed_label(const struct instance_spec *spec, size_t name, char out[LISTED_LABEL_SIZE]);

#endif
