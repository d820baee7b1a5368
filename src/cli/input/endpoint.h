/* Parses an address with an optional port, in the forms that the client prints. */
#ifndef CLI_INPUT_ENDPOINT_H
#define CLI_INPUT_ENDPOINT_H

#include <stdbool.h>

#include "model/spec/address.h"

struct endpoint_operand {
    char address[HOST_NAME_LEN_MAX + 2]; /* as REGISTER takes it; "" for ":PORT" */
    char port[sizeof("65535")];          /* digits, or "" */
};

/* Parses "HOST", "HOST:PORT", ":PORT", "V6", "[V6]", "[V6]:PORT", or two of them with a comma and the same port. A host
 * name loses its final dot. Returns false for any other form. The address itself is not validated. */
bool endpoint_parse(const char *text, struct endpoint_operand *out);
/* Returns the first address in `text`, which is stored in `buffer`, or `text` itself if it is not an endpoint. */
const char *endpoint_host(const char *text, struct endpoint_operand *buffer);

#endif
