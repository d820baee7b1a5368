#include "dns/resolv_conf.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DNS_PORT 53
#define SPACES   " \t\r\n"

static void add_server(struct resolv_conf *r, const char *text)
{
    struct forward_server server = {.port = DNS_PORT};
    char unscoped[RESOLV_ADDRESS_MAX];
    snprintf(unscoped, sizeof(unscoped), "%.*s", (int)strcspn(text, "%"), text);
    server.is_v6 = inet_pton(AF_INET, text, server.address) != 1;
    if (server.is_v6 && inet_pton(AF_INET6, unscoped, server.address) != 1) {
        snprintf(r->invalid, sizeof(r->invalid), "%s", text);
    } else if (r->n_servers < RESOLV_SERVERS_MAX) {
        r->addresses[r->n_servers] = server;
        snprintf(r->servers[r->n_servers++], RESOLV_ADDRESS_MAX, "%s", text);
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
    const char *word = key == line ? strtok_r(NULL, SPACES, &rest) : NULL;
    if (word == NULL)
        return;
    if (strcmp(key, "nameserver") == 0) {
        add_server(r, word);
    } else if (strcmp(key, "search") == 0 || strcmp(key, "domain") == 0) {
        size_t len = 1;
        strcpy(r->search, " ");
        for (; word != NULL && len + strlen(word) + 2 < sizeof(r->search); word = strtok_r(NULL, SPACES, &rest))
            len += (size_t)sprintf(r->search + len, "%s ", word);
    } else if (strcmp(key, "options") == 0) {
        for (; word != NULL; word = strtok_r(NULL, SPACES, &rest))
            if (strncmp(word, "ndots:", 6) == 0)
                r->ndots = (unsigned)strtoul(word + 6, NULL, 10);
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
