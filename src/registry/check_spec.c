/* Defines the check types and options, and parses check specs. The first word selects a row of type_rows. Each further
 * word is key=value and selects a row of option_rows. The input is untrusted. */
#include "registry/check_spec.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/must.h"

#define DEFAULT_TIMEOUT_MS 2000
#define DIGITS             "0123456789"
#define HOST_CHARS         DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-._"

enum trait { PROBED = 1 << 0, HTTP = 1 << 1, GRPC = 1 << 2, TLS = 1 << 3 };

static const struct check_type_row {
    const char *name;
    const char *delimiter;  /* between the name and the target; "" if there is no target */
    const char *path_usage; /* "" if the target has no path */
    unsigned traits;
} type_rows[] = {
    [CHECK_HTTP] = {"http", "://", "[/path]", PROBED | HTTP},
    [CHECK_HTTPS] = {"https", "://", "[/path]", PROBED | HTTP | TLS},
    [CHECK_TCP] = {"tcp", "://", "", PROBED},
    [CHECK_SCRIPT] = {"script", ":", "", PROBED},
    [CHECK_TTL] = {"ttl", "", "", 0},
    [CHECK_GRPC] = {"grpc", "://", "[/service]", PROBED | GRPC},
    [CHECK_GRPCS] = {"grpcs", "://", "[/service]", PROBED | GRPC | TLS},
};
#define N_TYPES (sizeof(type_rows) / sizeof(type_rows[0]))

#define MEMBER(name) offsetof(struct check_spec, name), sizeof(((struct check_spec *)NULL)->name)

static const struct option_row {
    const char *key;
    size_t offset, size; /* Locates the check_spec member: a string, a bool or an integer of up to 32 bits. */
    unsigned traits;     /* a type accepts the option if it has all of these */
    enum { VALUE_NUMBER, VALUE_DURATION, VALUE_YES, VALUE_STRING } kind;
    uint32_t min, max, fallback; /* milliseconds for a duration, bytes for a string */
    const char *expected;
} option_rows[] = {
    {"interval", MEMBER(interval_ms), PROBED, VALUE_DURATION, CHECK_INTERVAL_MIN_MS, CHECK_INTERVAL_MAX_MS, 10000,
     "a duration from 100ms to 24h"},
    {"timeout", MEMBER(timeout_ms), PROBED, VALUE_DURATION, 10, 10 * 60 * 1000, 0, "a duration from 10ms to 10m"},
    {"rise", MEMBER(rise), PROBED, VALUE_NUMBER, 1, 100, 2, "a number from 1 to 100"},
    {"fall", MEMBER(fall), PROBED, VALUE_NUMBER, 1, 100, 3, "a number from 1 to 100"},
    {"expect", MEMBER(expect), HTTP, VALUE_NUMBER, 100, 599, 0, "an HTTP status from 100 to 599"},
    {"insecure", MEMBER(is_insecure), TLS, VALUE_YES, 1, 1, 0, "yes"},
    {"remove", MEMBER(remove_ms), 0, VALUE_DURATION, 1000, 7 * 24 * 3600 * 1000, 0, "a duration from 1s to 7d"},
};
#define N_OPTIONS (sizeof(option_rows) / sizeof(option_rows[0]))

static bool has_traits(enum check_type type, unsigned traits)
{
    return (type_rows[type].traits & traits) == traits;
}

/* Copies a string to *storage, advances *storage past it, and returns the copy. */
static const char *copy_string(char **storage, const char *from, size_t len)
{
    char *out = memcpy(*storage, from, len);
    out[len] = '\0';
    *storage += len + 1;
    return out;
}

/* ── options ── */

bool check_type_has_option(enum check_type type, const char *key)
{
    size_t i = 0;
    while (i < N_OPTIONS && strcmp(option_rows[i].key, key) != 0)
        i++;
    must(i < N_OPTIONS);
    return has_traits(type, option_rows[i].traits);
}

static bool parse_decimal(const char *text, uint64_t *out)
{
    size_t len = strspn(text, DIGITS);
    *out = strtoull(text, NULL, 10);
    return len > 0 && len <= 9 && text[len] == '\0';
}

static bool parse_value(const struct option_row *row, const char *text, uint64_t *out)
{
    if (row->kind == VALUE_NUMBER)
        return parse_decimal(text, out);
    if (row->kind == VALUE_DURATION)
        return duration_parse(text, out) == 0;
    *out = row->kind == VALUE_STRING ? strlen(text) : strcmp(text, "yes") == 0;
    return true;
}

static void set_option(struct check_spec *s, const struct option_row *row, uint32_t n, const char *string)
{
    void *member = (char *)s + row->offset;
    if (row->kind == VALUE_STRING)
        *(const char **)member = string;
    else if (row->size == sizeof(uint8_t))
        *(uint8_t *)member = (uint8_t)n;
    else if (row->size == sizeof(uint16_t))
        *(uint16_t *)member = (uint16_t)n;
    else
        *(uint32_t *)member = n;
}

static int reject_option(enum check_type type, const char *word, struct err *e)
{
    char known[ERR_TEXT_MAX] = "";
    for (size_t i = 0, len = 0; i < N_OPTIONS && len < sizeof(known); i++)
        if (has_traits(type, option_rows[i].traits))
            len += (size_t)snprintf(known + len, sizeof(known) - len, "%s%s", len == 0 ? "" : ", ", option_rows[i].key);
    return err_set(e, ERR_BADARG,
                   "check: unknown option \"%.32s\" for %s checks; valid options are %s, each as key=value", word,
                   check_type_name(type), known);
}

static int parse_option(char *word, bool seen[N_OPTIONS], char **storage, struct check_spec *s, struct err *e)
{
    uint64_t n;
    char *value = strchr(word, '=');
    if (value != NULL)
        *value++ = '\0';
    for (size_t i = 0; i < N_OPTIONS; i++) {
        const struct option_row *row = &option_rows[i];
        if (value == NULL || strcmp(word, row->key) != 0 || !has_traits(s->type, row->traits))
            continue;
        if (seen[i])
            return err_set(e, ERR_BADARG, "check: %s is given twice", row->key);
        seen[i] = true;
        if (!parse_value(row, value, &n) || n < row->min || n > row->max)
            return err_set(e, ERR_BADARG, "check: invalid %s=%.32s: expected %s", row->key, value, row->expected);
        set_option(s, row, (uint32_t)n, row->kind == VALUE_STRING ? copy_string(storage, value, strlen(value)) : NULL);
        return 0;
    }
    return reject_option(s->type, word, e);
}

/* ── check type and target ── */

/* Parses the host that follows "scheme://". Returns the rest of the URL, or NULL if the host is invalid. */
static const char *parse_host(const char *at, char **storage, struct check_spec *s)
{
    if (*at == '[') {
        size_t len = strspn(++at, DIGITS "abcdefABCDEF:.");
        if (len < 2 || len >= CHECK_HOST_MAX || at[len] != ']' || memchr(at, ':', len) == NULL)
            return NULL;
        s->host = copy_string(storage, at, len);
        return at + len + 1;
    }
    size_t len = strspn(at, HOST_CHARS);
    if (len >= CHECK_HOST_MAX || (len > 0 && (at[0] == '.' || at[0] == '-')))
        return NULL;
    if (len > 0)
        s->host = copy_string(storage, at, len);
    return at + len;
}

static int parse_url(const char *word, const char *rest, char **storage, struct check_spec *s, struct err *e)
{
    const char *at = parse_host(rest, storage, s);
    if (at == NULL)
        return err_set(e, ERR_BADARG,
                       "invalid check \"%.128s\": expected a host name, an IPv4 address or [IPv6] after ://", word);
    if (*at == ':') {
        char digits[8] = "";
        size_t len = strcspn(++at, "/");
        uint64_t port = 0;
        if (len < sizeof(digits))
            memcpy(digits, at, len);
        if (!parse_decimal(digits, &port) || port == 0 || port > UINT16_MAX)
            return err_set(e, ERR_BADARG, "invalid check \"%.128s\": expected a port from 1 to 65535 after the colon",
                           word);
        s->port = (uint16_t)port;
        at += len;
    }
    const struct check_type_row *type = &type_rows[s->type];
    if (*at != '\0' && (*at != '/' || type->path_usage[0] == '\0'))
        return err_set(e, ERR_BADARG, "invalid check \"%.128s\": expected %s://[host][:port]%s", word, type->name,
                       type->path_usage);
    if (strlen(at) >= CHECK_PATH_MAX)
        return err_set(e, ERR_LIMIT, "invalid check \"%.64s...\": the path has more than %d bytes", word,
                       CHECK_PATH_MAX - 1);
    if (has_traits(s->type, GRPC) && *at != '\0')
        at++; /* The slash is not part of the gRPC service name. */
    if (*at != '\0')
        s->path = copy_string(storage, at, strlen(at));
    else if (has_traits(s->type, HTTP))
        s->path = "/";
    return 0;
}

static int parse_script(const char *word, const char *name, char **storage, struct check_spec *s, struct err *e)
{
    size_t len = strspn(name, HOST_CHARS);
    if (len == 0 || len > CHECK_SCRIPT_NAME_MAX || name[len] != '\0')
        return err_set(
            e, ERR_BADARG,
            "invalid check \"%.80s\": expected script:NAME, the name of a [script NAME] section of the configuration",
            word);
    s->script = copy_string(storage, name, len);
    return 0;
}

static int parse_type(const char *word, char **storage, struct check_spec *s, struct err *e)
{
    size_t len = strcspn(word, ":");
    for (s->type = 0; s->type < N_TYPES; s->type++) {
        const struct check_type_row *row = &type_rows[s->type];
        if (strncmp(word, row->name, len) != 0 || row->name[len] != '\0')
            continue;
        size_t skip = strlen(row->delimiter);
        if (skip == 0 && word[len] == '\0')
            return 0;
        if (skip > 0 && strncmp(word + len, row->delimiter, skip) == 0)
            return (s->type == CHECK_SCRIPT ? parse_script : parse_url)(word, word + len + skip, storage, s, e);
    }
    return err_set(
        e, ERR_BADARG,
        "invalid check \"%.64s\": expected http(s)://..., tcp://..., grpc(s)://..., script:NAME or \"ttl DURATION\"",
        word);
}

/* ── complete specs ── */

/* Trims and collapses white space. Accepts only printable ASCII, as specs appear in logs, URLs and the environment. */
static int normalize_text(const char *text, char out[CHECK_SPEC_TEXT_MAX], struct err *e)
{
    size_t len = 0;
    for (; *text != '\0'; text++) {
        bool is_space = *text == ' ' || *text == '\t';
        if (!is_space && (*text < '!' || *text > '~'))
            return err_set(e, ERR_BADARG, "invalid check: expected printable ASCII");
        if (is_space && (len == 0 || out[len - 1] == ' '))
            continue;
        if (len + 1 >= CHECK_SPEC_TEXT_MAX)
            return err_set(e, ERR_LIMIT, "invalid check: more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
        out[len++] = is_space ? ' ' : *text;
    }
    if (len > 0 && out[len - 1] == ' ')
        len--;
    out[len] = '\0';
    return len > 0
               ? 0
               : err_set(e, ERR_BADARG,
                         "invalid check: expected http://..., tcp://..., grpc://..., script:NAME or \"ttl DURATION\"");
}

/* Parses the duration of a TTL check: the time without a report after which it becomes critical. */
static int parse_ttl(const char *word, struct check_spec *s, struct err *e)
{
    uint64_t ms;
    if (word == NULL || duration_parse(word, &ms) != 0 || ms < CHECK_INTERVAL_MIN_MS || ms > CHECK_INTERVAL_MAX_MS)
        return err_set(e, ERR_BADARG, "invalid check \"ttl %.32s\": expected a duration from 100ms to 24h after ttl",
                       word != NULL ? word : "");
    s->interval_ms = (uint32_t)ms;
    return 0;
}

/* Counts the text, and copies of the parts of its first word. With a string option, any word may be copied. */
size_t check_strings_size(const char *text)
{
    size_t len = strnlen(text, CHECK_SPEC_TEXT_MAX - 1), copied = strcspn(text + strspn(text, " \t"), " \t");
    for (size_t i = 0; i < N_OPTIONS; i++)
        if (option_rows[i].kind == VALUE_STRING && strstr(text, option_rows[i].key) != NULL)
            copied = len;
    size_t size = len + 1 + copied + 2;
    return size < CHECK_STRINGS_MAX ? size : CHECK_STRINGS_MAX;
}

int check_spec_parse(const char *text, char *storage, struct check_spec *out, struct err *e)
{
    char folded[CHECK_SPEC_TEXT_MAX], *next = NULL;
    bool seen[N_OPTIONS] = {false};
    *out = (struct check_spec){.text = storage, .host = "", .path = "", .script = ""};
    for (size_t i = 0; i < N_OPTIONS; i++)
        set_option(out, &option_rows[i], option_rows[i].fallback, "");
    int rc = normalize_text(text, folded, e);
    if (rc != 0)
        return rc;
    out->text = copy_string(&storage, folded, strlen(folded));
    const char *first = strtok_r(folded, " ", &next);
    must(first != NULL);
    rc = parse_type(first, &storage, out, e);
    if (rc == 0 && out->type == CHECK_TTL)
        rc = parse_ttl(strtok_r(NULL, " ", &next), out, e);
    for (char *word; rc == 0 && (word = strtok_r(NULL, " ", &next)) != NULL;)
        rc = parse_option(word, seen, &storage, out, e);
    if (out->timeout_ms == 0 && out->type != CHECK_SCRIPT)
        out->timeout_ms = out->interval_ms < DEFAULT_TIMEOUT_MS ? out->interval_ms : DEFAULT_TIMEOUT_MS;
    return rc;
}

int check_spec_new(const char *text, struct check_spec **out, struct err *e)
{
    struct check_spec *spec = malloc(sizeof(*spec) + check_strings_size(text));
    if (spec == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    int rc = check_spec_parse(text, (char *)(spec + 1), spec, e);
    if (rc != 0) {
        free(spec);
        return rc;
    }
    *out = spec;
    return 0;
}

const char *check_type_name(enum check_type type)
{
    must(type < N_TYPES);
    return type_rows[type].name;
}
