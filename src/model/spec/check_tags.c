/* Reads and updates the tags that an instance has because a health check with `tag=` passes (check tags). They follow
 * its registered tags. */
#include "model/spec/spec.h"

#include <string.h>

#include "base/must.h"
#include "base/text/cstr.h"

static void list_append(char list[CHECK_TAGS_SIZE], const char *tag)
{
    size_t len = strlen(list);
    if (len > 0)
        list[len++] = ',';
    must(len + strlen(tag) < CHECK_TAGS_SIZE); /* spec_new limits the total size. */
    strcpy(list + len, tag);
}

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

static bool follows_check(const struct check_spec *checks, size_t n, const char *tag)
{
    char text[CHECK_SPEC_TEXT_MAX];
    for (size_t k = 0; k < n; k++)
        if (checks[k].has_tag && label_equal(check_tag(&checks[k], text), tag))
            return true;
    return false;
}

void check_tags_borrow(char tags[CHECK_TAGS_SIZE], const struct instance_spec *d, const struct check_spec *fallback,
                       const char *tag)
{
    bool fits = strlen(tags) + 1 + strlen(tag) < CHECK_TAGS_SIZE - 1; /* That also keeps their number below 256. */
    if (!fits || !tag_is_name(tag) || has_registered_tag(d, tag) || cstr_list_contains(tags, tag))
        return;
    if (d->n_checks > 0 && follows_check(d->more->checks, d->n_checks, tag))
        return;
    if (d->n_checks == 0 && fallback != NULL && follows_check(fallback, 1, tag))
        return;
    list_append(tags, tag);
}

bool spec_id_is_check_tag(const struct instance_spec *d, const struct check_spec *fallback)
{
    if (d->n_checks > 0 && follows_check(d->more->checks, d->n_checks, d->id))
        return true;
    return fallback != NULL && follows_check(fallback, 1, d->id);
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

bool spec_is_checked_by_server(const struct instance_spec *d, const struct check_spec *fallback)
{
    if (d->n_checks == 0)
        return spec_has_health_check(d, fallback);
    if (spec_has_port_probe(d))
        return false;
    for (size_t k = 0; k < d->n_checks; k++)
        if (!d->more->checks[k].has_tag && !d->more->checks[k].is_delegated)
            return true;
    return false;
}

static void set_check_tags(struct spec_input *in, const void *tags)
{
    in->check_tags = tags;
}

struct instance_spec *spec_copy_with_check_tags(const struct instance_spec *d, const char *tags)
{
    return spec_amend(d, set_check_tags, tags);
}

struct instance_spec *spec_with_check_tags(struct instance_spec *d, const char *tags)
{
    return spec_check_tags_are(d, tags) ? spec_ref(d) : spec_copy_with_check_tags(d, tags);
}

void check_tags_add(char tags[CHECK_TAGS_SIZE], const struct instance_spec *d, const struct check_spec *passing)
{
    char tag[CHECK_SPEC_TEXT_MAX];
    if (!passing->has_tag)
        return;
    check_tag(passing, tag);
    if (!has_registered_tag(d, tag)) /* The check of a [service NAME] section may name a registered tag. */
        list_append(tags, tag);
}
