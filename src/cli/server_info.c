/* Extracts fields from the server's INFO reply. */
#include "cli/server_info.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void server_info_field(const char *info, const char *name, char *out, size_t cap)
{
    size_t len = strlen(name);
    out[0] = '\0';
    for (const char *at = info; at != NULL && *at != '\0'; at = strchr(at, '\n')) {
        at += *at == '\n';
        if (strncmp(at, name, len) == 0 && at[len] == ':') {
            snprintf(out, cap, "%.*s", (int)strcspn(at + len + 1, "\r\n"), at + len + 1);
            return;
        }
    }
}

int server_info_read(struct client *c, struct server_info *out, struct err *e)
{
    struct reply r;
    char number[32];
    int rc = client_call(c, (const char *const[]){"INFO"}, 1, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_TEXT) {
        server_info_field(r.text, "registry_id", out->registry_id, sizeof(out->registry_id));
        server_info_field(r.text, "instances", number, sizeof(number));
        out->instances = strtoull(number, NULL, 10);
    } else if (r.type == REPLY_ERROR) {
        rc = err_set(e, strncmp(r.text, "NOAUTH", 6) == 0 ? ERR_NOAUTH : ERR_UNAVAILABLE, "%s", r.text);
    } else {
        rc = err_set(e, ERR_FORMAT, "invalid reply to INFO: expected a string");
    }
    reply_fini(&r);
    return rc;
}
