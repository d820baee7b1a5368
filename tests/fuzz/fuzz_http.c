/* Fuzzes the HTTP API against a real registry. The first byte selects whether tokens are required, and each following
 * line is a request "METHOD TARGET BODY". Every request must get a response, JSON responses must parse, and every
 * Consul service id and check id must resolve to an instance. */
#include "tests/fuzz/harness.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "api/http/consul/ids.h"
#include "api/http/consul/nodes.h"
#include "tests/lib/c/http_fixture.h"

#define TOKENS "ci 12345678 read=* write=web\n"

static void check_reply(const struct http_fixture *w, int status)
{
    must(status >= 200 && status < 600);
    if (w->reply->type == NULL || strcmp(w->reply->type, "application/json") != 0)
        return;
    json_t *json = json_loads(w->text, JSON_DECODE_ANY, NULL);
    must(json != NULL);
    json_decref(json);
}

static void check_ids(struct http_fixture *w)
{
    char id[HTTP_ID_MAX];
    uint16_t check;
    for (struct service *s = registry_each(w->registry, NULL); s != NULL; s = registry_each(w->registry, s)) {
        for (struct list *at = s->ordered.next; at != &s->ordered; at = at->next) {
            const struct instance *i = CONTAINER_OF(at, struct instance, link);
            must(http_ids_service(&(struct http_call){.server = &w->server}, consul_node_name(&w->server, i),
                                  http_service_id(i, id)) != NULL);
            for (uint16_t k = 0; k < instance_n_check_specs(i); k++)
                must(http_ids_check(&(struct http_call){.server = &w->server}, consul_node_name(&w->server, i),
                                    http_check_id(i, k, id), &check) != NULL);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_fixture w;
    char *text = size > 0 ? malloc(size) : NULL;
    if (text == NULL)
        return 0;
    memcpy(text, data + 1, size - 1);
    text[size - 1] = '\0';
    bool has_tokens = data[0] == 't';
    http_fixture_init(&w, has_tokens ? TOKENS : NULL);
    for (char *line = text; line != NULL;) {
        char *next = strchr(line, '\n');
        if (next != NULL)
            *next++ = '\0';
        char *target = strchr(line, ' '), *body = target != NULL ? strchr(target + 1, ' ') : NULL;
        if (body != NULL)
            *body++ = '\0';
        check_reply(&w, http_fetch_as(&w, has_tokens ? "12345678" : NULL, line, body != NULL ? body : ""));
        line = next;
    }
    check_ids(&w);
    http_fixture_fini(&w);
    free(text);
    return 0;
}
