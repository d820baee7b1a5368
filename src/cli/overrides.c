/* Fetches, encodes and prints overrides, such as an operator's weights and host drains. The server's overrides
 * are validated like a request, so their names need no escaping. */
#include "cli/overrides.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "client/cmdline/screen.h"

#define NUMBER_TEXT_SIZE 24

/* ── reading ── */

/* Formats a numeric field into `out` and returns it. Returns NULL if the field is missing or negative. */
static const char *number_field(const struct reply *map, const char *name, char out[NUMBER_TEXT_SIZE])
{
    int64_t n = reply_field_number(map, name, -1);
    if (n < 0)
        return NULL;
    snprintf(out, NUMBER_TEXT_SIZE, "%" PRId64, n);
    return out;
}

/* Converts one item of the reply to OVERRIDE, which is about an instance, a service or a host. Returns 0 or
 * ERR_FORMAT. */
static int parse_override(const struct reply *map, struct override *out, struct err *e)
{
    char weight[NUMBER_TEXT_SIZE], priority[NUMBER_TEXT_SIZE];
    const struct override_request q = {.weight = number_field(map, "weight", weight),
                                       .priority = number_field(map, "priority", priority),
                                       .answer = reply_field_text(map, "answer", NULL),
                                       .reason = reply_field_text(map, "reason", NULL)};
    const char *service = reply_field_text(map, "service", NULL);
    const char *id = reply_field_text(map, "id", NULL);
    if (service == NULL)
        id = reply_field_text(map, "host", "");
    struct err cause;
    if (override_parse(service, id, &q, out, &cause) != 0)
        return err_set(e, ERR_FORMAT, "invalid reply to OVERRIDE: %s", cause.text);
    return 0;
}

/* Converts the reply to OVERRIDE into a sorted array, which the caller frees. Returns 0 or ERR_FORMAT. */
static int parse_list(struct reply *list, struct override_list *out, struct err *e)
{
    reply_trim_padding(list);
    struct override *items = xcalloc(list->n, sizeof(*items));
    for (size_t i = 0; i < list->n; i++) {
        int rc = parse_override(&list->items[i], &items[i], e);
        if (rc != 0) {
            free(items);
            return rc;
        }
    }
    qsort(items, list->n, sizeof(*items), override_compare);
    *out = (struct override_list){.items = items, .n = list->n};
    return 0;
}

int overrides_fetch(struct client *c, struct override_list *out, struct err *e)
{
    struct reply list;
    *out = (struct override_list){0};
    int rc = client_call(c, (const char *const[]){"OVERRIDE"}, 1, &list, e);
    if (rc == 0)
        rc = reply_expect(&list, REPLY_LIST, "OVERRIDE", e);
    if (rc != 0)
        return rc;
    rc = parse_list(&list, out, e);
    reply_fini(&list);
    return rc;
}

int override_compare(const void *a, const void *b)
{
    const struct override *x = a;
    const struct override *y = b;
    int order = strcmp(x->host, y->host);
    if (order == 0)
        order = strcmp(x->service, y->service);
    if (order == 0)
        order = strcmp(x->id, y->id);
    return order;
}

/* ── writing ── */

/* Appends the OVERRIDE request for an instance's weight and priority. With FORCE, the instance need not be
 * registered. */
static void encode_instance_request(const struct override *o, struct buf *requests)
{
    char weight[NUMBER_TEXT_SIZE], priority[NUMBER_TEXT_SIZE];
    const char *argv[8] = {"OVERRIDE", o->service, o->id};
    size_t n = 3;
    if (o->has_weight) {
        snprintf(weight, sizeof(weight), "%u", o->weight);
        argv[n++] = "WEIGHT";
        argv[n++] = weight;
    }
    if (o->has_priority) {
        snprintf(priority, sizeof(priority), "%u", o->priority);
        argv[n++] = "PRIORITY";
        argv[n++] = priority;
    }
    argv[n++] = "FORCE";
    client_encode(requests, argv, n);
}

void override_encode_request(const struct override *o, struct buf *requests)
{
    switch (o->target) {
    case OVERRIDE_INSTANCE:
        encode_instance_request(o, requests);
        break;
    case OVERRIDE_SERVICE:
        client_encode(requests,
                      (const char *const[]){"OVERRIDE", o->service, "ANSWER", answer_mode_names[o->answer], "FORCE"},
                      5);
        break;
    case OVERRIDE_HOST:
        client_encode(requests, (const char *const[]){"HOST", o->host, "DRAIN", o->reason}, o->has_reason ? 4 : 3);
        break;
    }
}

/* ── showing ── */

void override_print_target(const struct override *o, struct buf *out)
{
    switch (o->target) {
    case OVERRIDE_INSTANCE:
        buf_printf(out, "%s %s", o->service, o->id);
        break;
    case OVERRIDE_SERVICE:
        buf_puts(out, o->service);
        break;
    case OVERRIDE_HOST:
        buf_printf(out, "host %s", o->host);
        break;
    }
}

/* Quotes a value with spaces, so that a reason cannot imitate the fields after it. */
static void write_value(struct buf *out, const char *value)
{
    if (strpbrk(value, " \"") == NULL) {
        screen_text(out, value);
        return;
    }
    struct buf quoted = {0};
    buf_json_string(&quoted, value, strlen(value));
    screen_text(out, buf_cstr(&quoted));
    buf_fini(&quoted);
}

void override_print_event(const struct reply *event, struct buf *out)
{
    static const char *const names[] = {"weight", "priority", "answer", "reason", "token", "client", "interface"};
    screen_text(out, reply_field_text(event, "service", ""));
    screen_text(out, reply_field_text(event, "host", ""));
    if (reply_field(event, "id") != NULL) {
        buf_putc(out, ' ');
        screen_text(out, reply_field_text(event, "id", "?"));
    }
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        char number[NUMBER_TEXT_SIZE];
        const char *value = reply_field_text(event, names[i], number_field(event, names[i], number));
        if (cstr_is_empty(value))
            continue;
        buf_printf(out, "  %s=", names[i]);
        write_value(out, value);
    }
}

bool override_is_event(const char *name)
{
    static const char *const names[] = {"override_set", "override_reset", "host_drained", "host_undrained"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}
