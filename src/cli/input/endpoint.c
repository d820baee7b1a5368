/* The inverse of screen_endpoint; see endpoint.h. */
#include "cli/input/endpoint.h"

#include <string.h>

bool endpoint_is_port(const char *text)
{
    return text[0] != '\0' && text[strspn(text, "0123456789")] == '\0';
}

/* Appends the address in `part`, which has no comma and is modified, to out->address, and stores its port. */
static bool parse_part(char *part, struct endpoint_operand *out)
{
    char *colon = strrchr(part, ':');
    char *bracket = strchr(part, ']');
    bool is_bracketed = part[0] == '[' && bracket != NULL;
    bool has_port = colon != NULL && colon == strchr(part, ':'); /* An IPv6 address has several colons. */
    if (is_bracketed) {
        has_port = colon == bracket + 1;
        if (!has_port && bracket[1] != '\0')
            return false;
        *bracket = '\0';
        part++;
    }
    if (has_port) {
        const char *port = colon + 1;
        bool differs = out->port[0] != '\0' && strcmp(out->port, port) != 0;
        if (!endpoint_is_port(port) || strlen(port) >= sizeof(out->port) || differs)
            return false;
        strcpy(out->port, port);
        *colon = '\0';
    }
    strcat(out->address, part);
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
