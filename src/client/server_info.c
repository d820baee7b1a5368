/* Extracts fields from the server's INFO reply. */
#include "client/server_info.h"

#include <stdio.h>
#include <string.h>

#include "base/text/number.h"

void server_info_field(const char *info, const char *name, char *out, size_t cap)
{
    size_t name_len = strlen(name);
    const char *line = info;
    out[0] = '\0';
    while (line != NULL) {
        if (strncmp(line, name, name_len) == 0 && line[name_len] == ':') {
            const char *value = line + name_len + 1;
            snprintf(out, cap, "%.*s", (int)strcspn(value, "\r\n"), value);
            return;
        }
        line = strchr(line, '\n');
        if (line != NULL)
            line++;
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
        out->instances = number_at_start(number);
    } else if (r.type == REPLY_ERROR) {
        rc = err_set(e, reply_is_error(&r, "NOAUTH") ? ERR_NOAUTH : ERR_UNAVAILABLE, "%s", r.text);
    } else {
        rc = err_set(e, ERR_FORMAT, "invalid reply to INFO: expected a string");
    }
    reply_fini(&r);
    return rc;
}
