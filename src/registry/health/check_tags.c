/* Check tags: a check with `tag=NAME` gives its instance that tag while it passes, and does not affect health.
 *
 * The check tags that an instance has are the last tags of its spec, so everything that reads, stores or replicates a
 * spec sees them. When a check's status calls for other tags, the owner writes a copy of the spec with STORE_STATE,
 * which leaves the lease alone. Specs are compared without their check tags, so a repeated REGISTER is still a
 * renewal. */
#include "registry/private.h"

#include <string.h>

#include "base/must.h"
#include "spec/spec_text.h"

/* ── lists of tags ── */

static void list_append(char list[CHECK_TAGS_SIZE], const char *tag)
{
    size_t len = strlen(list);
    if (len > 0)
        list[len++] = ',';
    must(len + strlen(tag) < CHECK_TAGS_SIZE); /* spec_new limits the total size. */
    strcpy(list + len, tag);
}

static bool list_contains(const char *list, const char *tag)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ",");
        if (len == strlen(tag) && memcmp(list, tag, len) == 0)
            return true;
        list += len + strspn(list + len, ",");
    }
    return false;
}

/* ── specs ── */

char *spec_check_tags(const struct instance_spec *d, char out[CHECK_TAGS_SIZE])
{
    out[0] = '\0';
    for (size_t k = spec_n_registered_tags(d); k < d->n_tags; k++)
        list_append(out, d->more->tags[k]);
    return out;
}

bool spec_has_check_tag(const struct instance_spec *d, const char *tag)
{
    for (size_t k = spec_n_registered_tags(d); k < d->n_tags; k++)
        if (strcmp(d->more->tags[k], tag) == 0)
            return true;
    return false;
}

static bool has_registered_tag(const struct instance_spec *d, const char *tag)
{
    for (size_t k = 0; k < spec_n_registered_tags(d); k++)
        if (label_equal(d->more->tags[k], tag))
            return true;
    return false;
}

int spec_verify_tag_checks(const struct instance_spec *d, struct err *e)
{
    char tag[CHECK_SPEC_TEXT_MAX], other[CHECK_SPEC_TEXT_MAX];
    size_t size = 0;
    for (size_t i = 0; i < d->n_checks; i++) {
        if (!d->more->checks[i].has_tag)
            continue;
        size += strlen(check_tag(&d->more->checks[i], tag)) + 1;
        if (size >= CHECK_TAGS_SIZE)
            return err_set(e, ERR_LIMIT, "the tags of the checks have more than %d bytes in total",
                           CHECK_TAGS_SIZE - 1);
        if (has_registered_tag(d, tag))
            return err_set(e, ERR_BADARG, "tag \"%.64s\" follows a check, so it cannot also be a fixed tag; remove one",
                           tag);
        for (size_t j = 0; j < i; j++)
            if (label_equal(check_tag(&d->more->checks[j], other), tag))
                return err_set(e, ERR_BADARG, "two checks have tag=%.64s; a tag can follow only one check", tag);
    }
    return 0;
}

bool spec_check_tags_are(const struct instance_spec *d, const char *tags)
{
    char own[CHECK_TAGS_SIZE];
    return strcmp(spec_check_tags(d, own), tags) == 0;
}

bool spec_has_health_check(const struct instance_spec *d, const struct check_spec *fallback)
{
    if (d->n_checks == 0)
        return fallback != NULL && !fallback->has_tag;
    for (size_t k = 0; k < d->n_checks; k++)
        if (!d->more->checks[k].has_tag)
            return true;
    return false;
}

/* `attributes` is the text form of `d`, which is parsed in place. */
static int copy_spec(const struct instance_spec *d, char *attributes, const char *tags, struct instance_spec **out)
{
    static const struct spec_limits unlimited = {UINT16_MAX, UINT16_MAX, UINT16_MAX,
                                                 UINT16_MAX, UINT32_MAX, .is_stored = true};
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct attribute_item weight, priority;
    struct spec_text text = {0};
    *decimal_put(port, d->port) = '\0';
    attribute_get(d, ATTRIBUTE_WEIGHT, 0, &weight);
    attribute_get(d, ATTRIBUTE_PRIORITY, 0, &priority);
    struct spec_input in = {.id = d->id,
                            .address = spec_address(d, address),
                            .port = port,
                            .weight = weight.value,
                            .priority = priority.value,
                            .lease_ms = d->lease_ms,
                            .check_tags = tags};
    int rc = spec_text_read(&text, attributes, &in, NULL);
    if (rc == 0)
        rc = spec_new(&in, &unlimited, out, NULL);
    spec_text_fini(&text);
    return rc;
}

int spec_with_check_tags(struct instance_spec *d, const char *tags, struct instance_spec **out)
{
    if (spec_check_tags_are(d, tags)) {
        *out = spec_ref(d);
        return 0;
    }
    struct buf attributes;
    buf_init(&attributes, 0);
    spec_text_write(d, &attributes);
    buf_putc(&attributes, '\0');
    int rc = ERR_NOMEM;
    if (!attributes.failed)
        rc = copy_spec(d, (char *)attributes.data, tags, out);
    buf_fini(&attributes);
    return rc;
}

/* ── instances ── */

void check_tags_add(char tags[CHECK_TAGS_SIZE], const struct instance_spec *d, const struct check_spec *passing)
{
    char tag[CHECK_SPEC_TEXT_MAX];
    if (!passing->has_tag)
        return;
    check_tag(passing, tag);
    if (!has_registered_tag(d, tag)) /* The check of a [service NAME] section may name a registered tag. */
        list_append(tags, tag);
}

char *instance_checked_tags(const struct instance *i, char out[CHECK_TAGS_SIZE])
{
    out[0] = '\0';
    for (size_t k = 0; k < instance_n_checks(i); k++)
        if (i->checks->states[k].status == CHECK_PASSING)
            check_tags_add(out, i->spec, &i->checks->specs[k]);
    return out;
}

bool check_tags_are_outdated(const struct entry *e)
{
    char tags[CHECK_TAGS_SIZE];
    return !spec_check_tags_are(e->pub.spec, instance_checked_tags(&e->pub, tags));
}

int check_tags_prepare(struct registry *r, struct op *op, const char *tags)
{
    const struct entry *e = op->entry;
    /* A static instance changes within this step, which can release only one spec. The timer retries immediately. */
    bool must_wait = e->is_static && r->dead_spec != NULL;
    if (must_wait || spec_check_tags_are(e->pub.spec, tags))
        return 0;
    return spec_with_check_tags(e->pub.spec, tags, &op->spec);
}

void check_tags_install(struct registry *r, struct entry *e, struct instance_spec *spec)
{
    must(r->dead_spec == NULL);
    r->dead_spec = e->pub.spec;
    e->pub.spec = spec_ref(spec);
}

void check_tags_restore(struct instance_checks *checks, const char *tags)
{
    char tag[CHECK_SPEC_TEXT_MAX];
    for (size_t k = 0; checks != NULL && k < checks->n; k++) {
        if (!checks->specs[k].has_tag || checks->states[k].is_external)
            continue;
        if (list_contains(tags, check_tag(&checks->specs[k], tag)))
            checks->states[k].status = CHECK_PASSING;
        else
            checks->states[k].status = CHECK_NONE; /* The first result then applies without waiting for `rise`. */
    }
}

void check_tags_resume(struct entry *e)
{
    char tags[CHECK_TAGS_SIZE];
    check_tags_restore(e->pub.checks, spec_check_tags(e->pub.spec, tags));
}

enum change_kind change_kind_between(const struct instance_spec *before, const struct instance_spec *after)
{
    char tags[CHECK_TAGS_SIZE];
    if (before == NULL)
        return CHANGE_REGISTERED;
    if (!spec_equal(before, after))
        return CHANGE_REPLACED;
    if (!spec_check_tags_are(before, spec_check_tags(after, tags)))
        return CHANGE_TAGS;
    return CHANGE_STATE;
}
