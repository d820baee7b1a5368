#include "dns/resolv_conf.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "dns/proto.h"

#define SPACES " \t\r\n"

bool resolv_conf_parse_server(const char *text, struct forward_server *out)
{
    char unscoped[RESOLV_ADDRESS_MAX];
    CSTR_COPY_UNTIL(unscoped, text, "%");
    *out = (struct forward_server){.port = DNS_PORT};
    if (inet_pton(AF_INET, text, out->address) == 1)
        return true;
    out->is_v6 = true;
    return inet_pton(AF_INET6, unscoped, out->address) == 1;
}

bool resolv_conf_is_local_resolver(const struct forward_server *server)
{
    static const uint8_t addresses[][4] = {{127, 0, 0, 80}, {169, 254, 80, 53}, {169, 254, 80, 54}, {169, 254, 80, 55}};
    for (size_t i = 0; !server->is_v6 && i < ARRAY_LEN(addresses); i++)
        if (memcmp(server->address, addresses[i], sizeof(addresses[i])) == 0)
            return true;
    return false;
}

/* Adds a name server, unless the list is full. Text that is not an address is stored in r->invalid instead. */
static void add_server(struct resolv_conf *r, const char *text)
{
    struct forward_server server;
    if (!resolv_conf_parse_server(text, &server)) {
        CSTR_COPY(r->invalid, text);
        return;
    }
    if (r->n_servers == RESOLV_SERVERS_MAX)
        return;
    r->addresses[r->n_servers] = server;
    snprintf(r->servers[r->n_servers], RESOLV_ADDRESS_MAX, "%s", text);
    r->n_servers++;
}

/* Replaces the search list with the domain `word` and those in `rest`, as far as they fit. */
static void read_search(const char *word, char *rest, struct resolv_conf *r)
{
    size_t len = 1;
    strcpy(r->search, " ");
    while (word != NULL && len + strlen(word) + 2 < sizeof(r->search)) {
        len += (size_t)sprintf(r->search + len, "%s ", word);
        word = strtok_r(NULL, SPACES, &rest);
    }
}

void resolv_conf_read_line(char *line, struct resolv_conf *r)
{
    if (line[0] == '#' || line[0] == ';') {
        r->is_from_networkmanager |= strstr(line, "NetworkManager") != NULL;
        return;
    }

    char *rest = NULL;
    const char *key = strtok_r(line, SPACES, &rest);
    if (key != line) /* The C library ignores an indented line. */
        return;
    const char *word = strtok_r(NULL, SPACES, &rest);
    if (word == NULL)
        return;

    if (strcmp(key, "nameserver") == 0) {
        add_server(r, word);
    } else if (strcmp(key, "search") == 0 || strcmp(key, "domain") == 0) {
        read_search(word, rest, r);
    } else if (strcmp(key, "options") == 0) {
        for (; word != NULL; word = strtok_r(NULL, SPACES, &rest))
            if (ascii_has_prefix(word, "ndots:"))
                r->ndots = (unsigned)number_at_start(word + 6);
            else if (ascii_has_prefix(word, "timeout:"))
                r->timeout_s = (unsigned)number_at_start(word + 8);
            else if (strcmp(word, "rotate") == 0)
                r->rotates = true;
    }
}

void resolv_conf_read(char *text, struct resolv_conf *out)
{
    char *rest = NULL;
    *out = (struct resolv_conf){.ndots = 1, .search = " "};
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        resolv_conf_read_line(line, out);
    if (out->n_servers == 0)
        add_server(out, "127.0.0.1");
}
