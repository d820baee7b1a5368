/* Validates an operator's override, such as a weight or the drain of a host. Requests, stored settings and backups all
 * pass through it. */
#include "model/registry/override/override.h"

#include <string.h>
#include <strings.h>

#include "base/text/number.h"

/* Tags may have any bytes. One that is steered becomes part of a key, and of the commands that messages suggest. */
#define TAG_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.=:+/@,"

/* Parses a decimal number from `min` to UINT16_MAX. `what` names it in the error. */
static int parse_number(const char *text, const char *what, uint16_t min, uint16_t *out, struct err *e)
{
    if (!number_parse_u16(text, min, out))
        return err_set(e, ERR_BADARG, "invalid %s \"%.32s\": expected a number from %u to %u", what, text, min,
                       UINT16_MAX);
    return 0;
}

static int parse_answer(const char *text, enum answer_mode *out, struct err *e)
{
    for (enum answer_mode mode = 0; answer_mode_names[mode] != NULL; mode++) {
        if (strcasecmp(text, answer_mode_names[mode]) == 0) {
            *out = mode;
            return 0;
        }
    }
    return err_set(e, ERR_BADARG, "invalid answer \"%.32s\": expected auto, balanced, all or one", text);
}

/* Validates an override of an instance into `out`. It must have a weight, a priority or both, or else be a reset. */
static int parse_for_instance(const char *id, const struct override_request *q, struct override *out, struct err *e)
{
    int rc = instance_id_check(id, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_INSTANCE;
    label_fold(id, out->id);
    if (q->answer != NULL)
        return err_set(e, ERR_BADARG, "invalid override: the answer mode is for a whole service; omit the instance ID");
    out->has_weight = q->weight != NULL;
    out->has_priority = q->priority != NULL;
    bool has_value = out->has_weight || out->has_priority;
    if (has_value == q->is_off)
        return err_set(e, ERR_BADARG, "invalid override: give a weight, a priority or both, or only reset");
    if (out->has_weight)
        rc = parse_number(q->weight, "WEIGHT", 1, &out->weight, e);
    if (rc == 0 && out->has_priority)
        rc = parse_number(q->priority, "PRIORITY", 0, &out->priority, e);
    return rc;
}

/* Validates an override of a service into `out`. It must have an answer mode, or else be a reset. */
static int parse_for_service(const struct override_request *q, struct override *out, struct err *e)
{
    out->target = OVERRIDE_SERVICE;
    if (q->weight != NULL || q->priority != NULL)
        return err_set(e, ERR_BADARG, "invalid override: a weight or a priority needs an instance ID");
    out->has_answer = q->answer != NULL;
    if (out->has_answer == q->is_off)
        return err_set(e, ERR_BADARG, "invalid override: give either an answer mode or reset");
    if (q->is_off)
        return 0;
    return parse_answer(q->answer, &out->answer, e);
}

/* Validates the drain of the host `text` into `out`. */
static int parse_for_host(const char *text, const struct override_request *q, struct override *out, struct err *e)
{
    struct override_host host;
    int rc = override_host_parse(text, &host, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_HOST;
    strcpy(out->host, host.text);
    out->machine = q->machine;
    return 0;
}

static int parse_for_drain(const char *id, struct override *out, struct err *e)
{
    int rc = instance_id_check(id, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_DRAIN;
    label_fold(id, out->id);
    return 0;
}

static int parse_for_region(const struct override_request *q, struct override *out, struct err *e)
{
    if (q->tag != NULL || q->is_share)
        return err_set(e, ERR_BADARG, "invalid override: a region has neither a tag nor a share");
    int rc = region_name_check(q->region, e);
    if (rc != 0)
        return rc;
    out->target = OVERRIDE_REGION;
    label_fold(q->region, out->group);
    return 0;
}

static int parse_for_tag(const char *tag, struct override *out, struct err *e)
{
    size_t len = strlen(tag);
    if (len == 0 || len > OVERRIDE_GROUP_MAX || strspn(tag, TAG_CHARACTERS) != len)
        return err_set(e, ERR_BADARG, "invalid tag \"%.64s\": expected 1 to %d letters, digits and any of -_.=:+/@,",
                       tag, OVERRIDE_GROUP_MAX);
    out->target = OVERRIDE_TAG;
    label_fold(tag, out->group);
    return 0;
}

static int parse_percentage(const char *text, uint8_t *out, struct err *e)
{
    const char *rest = text;
    uint64_t percent;
    bool has_number = number_scan(&rest, 100, &percent);
    if (!has_number || (strcmp(rest, "") != 0 && strcmp(rest, "%") != 0))
        return err_set(e, ERR_BADARG, "invalid share \"%.32s\": expected a whole percentage from 0%% to 100%%", text);
    *out = (uint8_t)percent;
    return 0;
}

static int parse_for_share(const struct override_request *q, struct override *out, struct err *e)
{
    bool is_complete = q->is_off ? q->share == NULL : q->share != NULL && q->tag != NULL;
    if (!is_complete)
        return err_set(e, ERR_BADARG, "invalid override: give a tag and its share, or only reset");

    int rc = 0;
    if (q->tag != NULL)
        rc = parse_for_tag(q->tag, out, e);
    if (rc == 0 && q->share != NULL)
        rc = parse_percentage(q->share, &out->share, e);
    out->target = OVERRIDE_SHARE;
    return rc;
}

/* Validates all but the origin, and the name of the service. */
static int parse_target(const char *service, const char *id, const struct override_request *q, struct override *out,
                        struct err *e)
{
    bool is_for_group = q->region != NULL || q->tag != NULL || q->is_share;
    if (is_for_group && id != NULL)
        return err_set(e, ERR_BADARG, "invalid override: give only one of an instance, a host, a tag and a region");
    if (q->region != NULL)
        return parse_for_region(q, out, e);
    if (service == NULL && (is_for_group || q->is_instance_drain || id == NULL))
        return err_set(e, ERR_BADARG, "invalid override: the service is missing");

    if (q->is_share)
        return parse_for_share(q, out, e);
    if (q->tag != NULL)
        return parse_for_tag(q->tag, out, e);
    if (service == NULL)
        return parse_for_host(id, q, out, e);
    if (id == NULL)
        return parse_for_service(q, out, e);
    if (q->is_instance_drain)
        return parse_for_drain(id, out, e);
    return parse_for_instance(id, q, out, e);
}

/* The author ends at a space in a drain's note, and at the end of the line in a stored value. */
static bool is_author(const char *name)
{
    return strlen(name) <= OVERRIDE_TOKEN_MAX && strpbrk(name, " \n") == NULL;
}

/* Validates who has made an override, when and why. */
static int parse_origin(const struct override_request *q, struct override *out, struct err *e)
{
    if (q->origin.author != NULL && !is_author(q->origin.author))
        return err_set(e, ERR_BADARG, "invalid author \"%.64s\": expected the name of a token", q->origin.author);
    if (q->origin.author != NULL)
        strcpy(out->token, q->origin.author);
    if (!override_has_origin(out))
        return q->reason == NULL ? 0 : err_set(e, ERR_BADARG, "invalid override: only a drain or a share has a reason");

    if (q->weight != NULL || q->priority != NULL || q->answer != NULL)
        return err_set(e, ERR_BADARG, "invalid override: a drain or a share has no weight, priority or answer mode");
    if (q->origin.time_s > UINT32_MAX)
        return err_set(e, ERR_BADARG, "invalid time: expected the seconds since 1970");
    out->time_s = q->origin.time_s;
    if (q->reason == NULL)
        return 0;
    if (strlen(q->reason) > OVERRIDE_REASON_MAX)
        return err_set(e, ERR_BADARG, "the reason exceeds %d bytes", OVERRIDE_REASON_MAX);
    out->has_reason = true;
    strcpy(out->reason, q->reason);
    return 0;
}

int override_parse(const char *service, const char *id, const struct override_request *q, struct override *out,
                   struct err *e)
{
    *out = (struct override){0};
    if (service != NULL) {
        int rc = stored_service_name_check(service, e);
        if (rc != 0)
            return rc;
        label_fold(service, out->service);
    }
    int rc = parse_target(service, id, q, out, e);
    if (rc != 0)
        return rc;
    return parse_origin(q, out, e);
}
