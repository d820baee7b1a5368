/* Parses an address with an optional port. This is the inverse of screen_endpoint. */
#include "cli/input/endpoint.h"

#include <string.h>

#include "base/text/number.h"

bool endpoint_is_port(const char *text)
{
    char buffer[PORT_TEXT_SIZE];
    const char *number = port_without_protocol(text, buffer);
    return number_is_digits(number) && strlen(number) < sizeof("65535");
}

/* Appends the address in `part`, which has no comma, to out->address, and stores its port. */
static bool parse_part(const char *part, struct endpoint_operand *out)
{
    struct host_port parts;
    if (!host_port_split(part, NULL, &parts))
        return false;
    if (parts.port != NULL) {
        bool differs = out->port[0] != '\0' && strcmp(out->port, parts.port) != 0;
        if (!endpoint_is_port(parts.port) || differs)
            return false;
        strcpy(out->port, parts.port);
    }
    strcat(out->address, parts.host);
    return true;
}

static void remove_final_dot(char *address)
{
    char *dot = strrchr(address, '.');
    if (dot == NULL || dot[1] != '\0')
        return;
    *dot = '\0';
    if (!host_name_is_valid(address))
        *dot = '.';
}

bool endpoint_parse(const char *text, struct endpoint_operand *out)
{
    char first[sizeof(out->address)];
    *out = (struct endpoint_operand){.address = ""};
    if (text[0] == '\0' || strlen(text) >= sizeof(first))
        return false;
    strcpy(first, text);
    char *comma = strchr(first, ',');
    if (comma != NULL)
        *comma = '\0';
    if (!parse_part(first, out))
        return false;
    remove_final_dot(out->address);
    if (comma == NULL)
        return true;
    strcat(out->address, ",");
    return parse_part(comma + 1, out);
}

const char *endpoint_host(const char *text, struct endpoint_operand *buffer)
{
    if (!endpoint_parse(text, buffer))
        return text;
    buffer->address[strcspn(buffer->address, ",")] = '\0';
    return buffer->address;
}
