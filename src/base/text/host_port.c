#include "base/text/host_port.h"

#include <string.h>

#include "base/text/cstr.h"

bool host_port_split(const char *text, const char *default_port, struct host_port *out)
{
    *out = (struct host_port){.port = default_port, .has_brackets = text[0] == '['};
    const char *host = out->has_brackets ? text + 1 : text;
    bool is_ipv6 = out->has_brackets || strchr(text, ':') != strrchr(text, ':');
    size_t len = strcspn(host, is_ipv6 ? "[]" : "[]:");
    if (len > HOST_PORT_HOST_MAX)
        return false;
    memcpy(out->host, host, len);

    const char *rest = host + len;
    if (out->has_brackets) {
        if (*rest != ']')
            return false;
        rest++;
    }
    if (*rest == ':')
        out->port = rest + 1;
    return *rest == ':' || *rest == '\0';
}

bool port_is_udp(const char *text)
{
    return cstr_equal(strchr(text, '/'), "/udp");
}

const char *port_without_protocol(const char *text, char buffer[PORT_TEXT_SIZE])
{
    const char *slash = strchr(text, '/');
    bool has_protocol = cstr_equal(slash, "/tcp") || cstr_equal(slash, "/udp");
    if (!has_protocol || strlen(text) >= PORT_TEXT_SIZE)
        return text;
    strcpy(buffer, text);
    buffer[slash - text] = '\0';
    return buffer;
}
