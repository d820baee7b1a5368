/* Fetches, encodes and prints overrides, such as an operator's weights, shares and drains. The server's overrides
 * are validated like a request, so their names need no escaping. */
#include "cli/overrides.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "cli/events/stream.h"
#include "client/cmdline/screen.h"
#include "client/pager.h"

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

int override_from_reply(const struct reply *map, struct override *out, struct err *e)
{
    char weight[NUMBER_TEXT_SIZE], priority[NUMBER_TEXT_SIZE], share[NUMBER_TEXT_SIZE];
    const struct override_request q = {
        .weight = number_field(map, "weight", weight),
        .priority = number_field(map, "priority", priority),
        .answer = reply_field_text(map, "answer", NULL),
        .reason = reply_field_text(map, "reason", NULL),
        .tag = reply_field_text(map, "tag", NULL),
        .region = reply_field_text(map, "region", NULL),
        .share = number_field(map, "share", share),
        .origin = {.author = reply_field_text(map, "author", NULL),
                   .time_s = (uint64_t)reply_field_number(map, "time_us", 0) / 1000000},
        .is_share = reply_field(map, "share") != NULL,
        .is_instance_drain = reply_field_is_true(map, "draining"),
    };
    const char *service = reply_field_text(map, "service", NULL);
    const char *id = reply_field_text(map, service != NULL ? "id" : "host", NULL);
    struct err cause;
    if (override_parse(service, id, &q, out, &cause) != 0)
        return err_set(e, ERR_FORMAT, "invalid reply to OVERRIDE: %s", cause.text);
    return 0;
}

struct share_effect share_effect_from_reply(const struct reply *map)
{
    const char *overloaded = reply_field_text(map, "overloaded", "");
    return (struct share_effect){.region = reply_field_text(map, "region", NULL),
                                 .percent = (unsigned)reply_field_number(map, "share", 0),
                                 .n_tagged = (uint32_t)reply_field_number(map, "tagged", 0),
                                 .n_others = (uint32_t)reply_field_number(map, "others", 0),
                                 .is_tag_overloaded = strcmp(overloaded, "tagged") == 0,
                                 .are_others_overloaded = strcmp(overloaded, "others") == 0};
}

/* Converts the reply to OVERRIDE into a sorted array, which the caller frees. Returns 0 or ERR_FORMAT. */
static int parse_list(struct reply *list, struct override_list *out, struct err *e)
{
    reply_trim_padding(list);
    struct override *items = xcalloc(list->n, sizeof(*items));
    for (size_t i = 0; i < list->n; i++) {
        int rc = override_from_reply(&list->items[i], &items[i], e);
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

int overrides_fetch_drains(struct client *c, struct override_list *out, struct err *e)
{
    struct pager list;
    size_t cap = 0;
    int rc = 0;
    *out = (struct override_list){0};
    pager_call(&list, c, (const char *const[]){"DRAINS"}, 1, 0);
    for (const struct reply *item; (item = pager_next(&list)) != NULL;) {
        if (rc != 0 || out->n == OVERRIDES_MAX)
            continue;
        out->items = array_reserve(out->items, sizeof(*out->items), out->n, &cap, 4);
        rc = override_from_reply(item, &out->items[out->n++], e);
    }
    if (rc == 0 && out->n > 0) /* Each node lists them in its own order. */
        qsort(out->items, out->n, sizeof(*out->items), override_compare);

    if (pager_fini(&list) != 0)
        rc = err_set(e, list.error.code, "%s", list.error.text);
    if (rc != 0) {
        free(out->items);
        *out = (struct override_list){0};
    }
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
    if (order == 0)
        order = (int)x->target - (int)y->target;
    if (order == 0 && x->target != OVERRIDE_SHARE) /* A service has one share, whatever its tag. */
        order = strcmp(x->group, y->group);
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

size_t override_name_group(const struct override *o, const char *argv[GROUP_ARGC])
{
    argv[0] = "GROUP";
    argv[1] = o->service[0] != '\0' ? o->service : "*";
    argv[2] = o->target == OVERRIDE_REGION ? "REGION" : "TAG";
    argv[3] = o->group;
    return GROUP_ARGC;
}

/* Appends the request for a drain or a share, with its reason and its origin. */
static void encode_steering_request(const struct override *o, struct buf *requests)
{
    char share[NUMBER_TEXT_SIZE], time[NUMBER_TEXT_SIZE];
    const char *argv[12] = {"DRAIN", o->service, o->id};
    size_t n = 3;
    if (o->target == OVERRIDE_HOST) {
        memcpy(argv, (const char *[]){"HOST", o->host, "DRAIN"}, n * sizeof(*argv));
    } else if (override_is_for_group(o)) {
        n = override_name_group(o, argv);
        argv[n++] = o->target == OVERRIDE_SHARE ? "SHARE" : "DRAIN";
    }
    if (o->target == OVERRIDE_SHARE) {
        snprintf(share, sizeof(share), "%u", o->share);
        argv[n++] = share;
    }

    if (o->has_reason && o->target != OVERRIDE_HOST)
        argv[n++] = "REASON";
    if (o->has_reason)
        argv[n++] = o->reason;
    if (override_is_for_group(o))
        argv[n++] = "FORCE";
    if (o->token[0] != '\0') {
        snprintf(time, sizeof(time), "%" PRIu64, o->time_s);
        argv[n++] = "BY";
        argv[n++] = o->token;
        argv[n++] = time;
    }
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
    default:
        encode_steering_request(o, requests);
        break;
    }
}

/* ── showing ── */

void override_print_target(const struct override *o, struct buf *out)
{
    switch (o->target) {
    case OVERRIDE_INSTANCE:
    case OVERRIDE_DRAIN:
        buf_printf(out, "%s %s", o->service, o->id);
        break;
    case OVERRIDE_SERVICE:
        buf_puts(out, o->service);
        break;
    case OVERRIDE_HOST:
        buf_printf(out, "host %s", o->host);
        break;
    case OVERRIDE_TAG:
    case OVERRIDE_SHARE:
        buf_printf(out, "%s --tag %s", o->service, o->group);
        break;
    case OVERRIDE_REGION:
        buf_printf(out, "%s%s--region %s", o->service, o->service[0] != '\0' ? " " : "", o->group);
        break;
    }
}

void override_print_event(const struct reply *event, struct buf *out)
{
    static const char *const names[] = {"tag",    "region", "share", "weight", "priority",
                                        "answer", "reason", "token", "client", "interface"};
    screen_text(out, reply_field_text(event, "service", reply_field_text(event, "host", "*")));
    if (reply_field(event, "id") != NULL) {
        buf_putc(out, ' ');
        screen_text(out, reply_field_text(event, "id", "?"));
    }
    stream_print_fields(event, names, ARRAY_LEN(names), out);
}

bool override_is_event(const char *name)
{
    static const char *const names[] = {"override_set",   "override_reset",  "share_set",   "share_reset",
                                        "host_drained",   "host_undrained",  "tag_drained", "tag_undrained",
                                        "region_drained", "region_undrained"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}
