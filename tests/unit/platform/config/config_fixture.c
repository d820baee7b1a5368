#include "tests/unit/platform/config/config_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "daemon/schema.h"
#include "tests/lib/c/config_text.h"

static struct config *must_parse(const char *text, const struct config_source *src)
{
    struct config *c = NULL;
    struct err e = {.code = 0};
    if (config_parse(text, strlen(text), "t.conf", src, &c, &e) != 0)
        fail_msg("refused: %s", e.text);
    return c;
}

static void must_reject(const char *text, const struct config_source *src, const char *message)
{
    struct config *c = NULL;
    struct err e = {.code = 0};
    int rc = config_parse(text, strlen(text), "t.conf", src, &c, &e);
    config_free(c);
    assert_int_equal(rc, ERR_BADARG);
    assert_null(c);
    assert_string_equal(e.text, message);
}

struct config *config_accept(const char *text)
{
    return must_parse(text, &(struct config_source){.schema = &daemon_schema});
}

struct config *config_accept_dev(const char *text)
{
    return must_parse(text, &(struct config_source){.schema = &daemon_schema, .is_dev = true});
}

void config_reject(const char *text, const char *message)
{
    must_reject(text, &(struct config_source){.schema = &daemon_schema}, message);
}

struct config *config_accept_override(const char *text, const char *section, const char *key, const char *value)
{
    struct config_override o = {section, key, value};
    return must_parse(text, &(struct config_source){.schema = &daemon_schema, .overrides = &o, .n_overrides = 1});
}

void config_reject_override(const char *text, const char *section, const char *key, const char *value,
                            const char *message)
{
    struct config_override o = {section, key, value};
    must_reject(text, &(struct config_source){.schema = &daemon_schema, .overrides = &o, .n_overrides = 1}, message);
}

void config_expect(const char *text, bool is_valid)
{
    struct config *c = NULL;
    struct err e = {.code = 0};
    int rc = config_parse(text, strlen(text), "t.conf", &(struct config_source){.schema = &daemon_schema}, &c, &e);
    if ((rc == 0) != is_valid)
        fail_msg("%s: %s", text, rc == 0 ? "accepted" : e.text);
    config_free(c);
}

/* `prefix` is a configuration that ends with "key = ". */
static void check_value(const char *prefix, const char *value, bool is_valid)
{
    char text[512];
    if (value == NULL)
        return;
    snprintf(text, sizeof(text), "%s%s\n", prefix, value);
    config_expect(text, is_valid);
}

static void check_default(const char *value, const char *expected)
{
    assert_int_equal(value == NULL, expected == NULL);
    if (value != NULL)
        assert_string_equal(value, expected);
}

static void check_reload(const struct config_section *s, const struct option *row, const char *prefix,
                         const char *value)
{
    char text[512], name[64];
    snprintf(text, sizeof(text), "%s%s\n", prefix, value);
    snprintf(name, sizeof(name), "%s.%s", s->name, row->key);
    struct config *current = config_accept(""), *next = config_accept(text);
    struct buf names;
    buf_init(&names, 0);
    config_fixed_changes(current, next, &names);
    assert_string_equal(buf_cstr(&names), row->is_fixed ? name : "");
    buf_fini(&names);
    config_free(current);
    config_free(next);
}

/* Returns whether the option takes any text: a path, a command, a user, a key prefix, a tag or a key of metadata. */
static bool is_free_text(const struct option *row)
{
    const struct option_type *type = row->type;
    return type == &option_text || type == &option_phrase || type == &option_keys || type == &option_path ||
           type == &option_files || strcmp(row->key, "tags") == 0;
}

/* Writes the value of `key` without its spaces. Returns false if `rollcalld -t` would refuse the text. */
static bool read_meaning(const char *text, const struct config_section *section, const char *key, char out[512])
{
    struct config *c = NULL;
    if (config_parse(text, strlen(text), "t.conf", &(struct config_source){.schema = &daemon_schema}, &c, NULL) != 0)
        return false;
    bool is_valid = config_vet(c, NULL) == 0;
    const struct ini_section *s = ini_find_named(c->ini, section, section->sample_name != NULL ? "x" : NULL);
    for (const char *at = ini_value(s, key); *at != '\0'; at++)
        if (*at != ' ')
            *out++ = *at;
    *out = '\0';
    config_free(c);
    return is_valid;
}

/* Returns whether `at` is in a part of the value that is free text: the path of a socket, a file or a URL, or the
 * local part of a mail address. */
static bool is_in_free_part(const struct option *row, const char *value, size_t at)
{
    const char *element = value;
    for (size_t i = 0; i < at; i++)
        element = value[i] == ',' ? value + i + 1 : element;
    if (strchr(element, '@') != NULL && strchr(element, '/') == NULL)
        return value + at <= strchr(element, '@');
    const char *slash = strstr(element, "://") != NULL ? strchr(strstr(element, "://") + 3, '/') : strchr(element, '/');
    return slash != NULL && slash < value + at && strcmp(row->type->name, "networks") != 0 &&
           strcmp(row->type->name, "imports") != 0;
}

/* A stray character, at a seeded choice of places, is refused or changes nothing. Enclosing quotes change nothing. */
static void check_stray_characters(const struct config_section *section, const struct option *row, const char *prefix,
                                   const char *value)
{
    static const char *const strays[] = {"\"", "'", "\u201d", "\u00a0", "\uff0c"};
    char text[1024], clean[512], meaning[512];
    unsigned seed = 4711;
    if (value == NULL)
        return;
    snprintf(text, sizeof(text), "%s%s\n", prefix, value);
    if (!read_meaning(text, section, row->key, clean))
        fail_msg("%s: refused", text);
    snprintf(text, sizeof(text), "%s\"%s\"\n", prefix, value);
    if (!read_meaning(text, section, row->key, meaning) || strcmp(meaning, clean) != 0)
        fail_msg("%s: differs from the value without quotes", text);

    for (size_t i = 0; i < 40 && !is_free_text(row); i++) {
        size_t len = strlen(value);
        size_t at = i < ARRAY_LEN(strays) ? len : (size_t)rand_r(&seed) % (len + 1);
        snprintf(text, sizeof(text), "%s%.*s%s%s\n", prefix, (int)at, value, strays[i % ARRAY_LEN(strays)], value + at);
        if (!is_in_free_part(row, value, at) && read_meaning(text, section, row->key, meaning) &&
            strcmp(meaning, clean) != 0)
            fail_msg("%s: silently misread", text);
    }
}

void config_check_section(const struct config_section *section, const struct option_spec *specs, size_t n,
                          const char *(*required_keys)(const char *key))
{
    size_t n_checked = 0;
    for (const struct option *row = section->rows; row < section->rows + section->n_rows; row++) {
        if (row->type == &option_removed)
            continue;
        assert_true(n_checked < n);
        const struct option_spec *x = &specs[n_checked++];
        assert_string_equal(row->section, section->name);
        assert_string_equal(row->key, x->key);
        assert_int_equal(row->is_fixed, x->is_fixed);
        assert_true(strlen(row->help) > 10 && row->help[strlen(row->help) - 1] == '.');
        check_default(row->value, x->value);
        check_default(row->dev_value, x->dev_value);

        char prefix[256];
        snprintf(prefix, sizeof(prefix), "[%s%s]\n%s%s = ", section->name, section->sample_name != NULL ? " x" : "",
                 required_keys != NULL ? required_keys(x->key) : "", x->key);
        check_value(prefix, x->low, true);
        check_value(prefix, x->high, true);
        check_value(prefix, x->other, true);
        check_value(prefix, x->below, false);
        check_value(prefix, x->above, false);
        check_value(prefix, "12,,%x",
                    row->type == &option_text || row->type == &option_phrase || row->type == &option_rights ||
                        row->type == &option_keys);
        check_stray_characters(section, row, prefix, x->low);
        check_stray_characters(section, row, prefix, x->high);
        check_stray_characters(section, row, prefix, x->other);
        if (x->other != NULL && section->sample_name == NULL)
            check_reload(section, row, prefix, x->other);
    }
    assert_int_equal(n_checked, n);
}
