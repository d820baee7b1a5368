/* Parses an address with an optional port, in the forms that the client prints. */
#ifndef CLI_INPUT_ENDPOINT_H
#define CLI_INPUT_ENDPOINT_H

#include <stdbool.h>

#include "base/text/host_port.h"
#include "model/spec/address.h"

struct endpoint_operand {
    char address[HOST_NAME_LEN_MAX + 2]; /* as REGISTER takes it; "" for ":PORT" */
    char port[PORT_TEXT_SIZE];           /* see endpoint_is_port, or "" */
};

bool endpoint_is_port(const char *text); /* Accepts 1 to 5 digits, with an optional "/tcp" or "/udp". */
/* Parses "HOST", "HOST:PORT", ":PORT", "V6", "[V6]", "[V6]:PORT", or two of them with a comma and the same port. A host
 * name loses its final dot. Returns false for any other form. The address itself is not validated. */
bool endpoint_parse(const char *text, struct endpoint_operand *out);
/* Returns the first address in `text`, which is stored in `buffer`, or `text` itself if it is not an endpoint. */
const char *endpoint_host(const char *text, struct endpoint_operand *buffer);

#endif
