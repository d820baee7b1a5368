/* Defines the check types and options, and parses check specs. The first word selects a row of type_rows. Each further
 * word is key=value and selects a row of option_rows. The input is untrusted. */
#include "model/spec/check_spec.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/quote.h"
#include "base/xalloc.h"
#include "model/spec/address.h"
#include "model/spec/spec.h"

#define STATUS_LEN        3 /* characters of an HTTP status */
#define NUMBER_DIGITS_MAX 9
#define PORT_DIGITS_MAX   7
#define DIGITS            "0123456789"
#define HOST_CHARS        DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-._"
#define TOKEN_CHARS       HOST_CHARS "!#$%&'*+^`|~" /* RFC 9110 section 5.6.2 */
#define INVALID_HOST      "invalid check \"%.128s\": expected a host name, an IPv4 address or [IPv6] after ://"
#define TYPE_USAGE        "http(s)://, tcp://, tls://, udp://, grpc(s)://, script:NAME or \"ttl DURATION\""

enum trait { PROBED = 1 << 0, HTTP = 1 << 1, GRPC = 1 << 2, TLS = 1 << 3, PAYLOAD = 1 << 4, TCP = 1 << 5 };

static const struct check_type_row {
    const char *name;
    const char *delimiter;  /* between the name and the target; "" if there is no target */
    const char *path_usage; /* "" if the target has no path */
    unsigned traits;
} type_rows[] = {
    [CHECK_HTTP] = {"http", "://", "[/path]", PROBED | TCP | HTTP | TLS | PAYLOAD}, /* TLS after a redirect */
    [CHECK_HTTPS] = {"https", "://", "[/path]", PROBED | TCP | HTTP | TLS | PAYLOAD},
    [CHECK_TCP] = {"tcp", "://", "", PROBED | TCP | PAYLOAD},
    [CHECK_SCRIPT] = {"script", ":", "", PROBED},
    [CHECK_TTL] = {"ttl", "", "", 0},
    [CHECK_GRPC] = {"grpc", "://", "[/service]", PROBED | TCP | GRPC},
    [CHECK_GRPCS] = {"grpcs", "://", "[/service]", PROBED | TCP | GRPC | TLS},
    [CHECK_TLS] = {"tls", "://", "", PROBED | TCP | TLS | PAYLOAD},
    [CHECK_UDP] = {"udp", "://", "", PROBED | PAYLOAD},
};
#define N_TYPES ARRAY_LEN(type_rows)

/* ── option values ── */

/* Returns whether `text` consists only of the characters that an HTTP method may have. */
static bool is_method(const char *text)
{
    return text[strspn(text, TOKEN_CHARS)] == '\0';
}

static bool is_control_in_header(char c)
{
    if (c == '\t')
        return false;
    return (unsigned char)c < ' ' || c == 0x7f;
}

/* Accepts "Name: value". A line break would inject a header, and a wrong body length a second request. */
static bool is_header(const char *text)
{
    for (const char *at = text; *at != '\0'; at++)
        if (is_control_in_header(*at))
            return false;
    size_t name_len = strspn(text, TOKEN_CHARS);
    if (name_len == 0 || text[name_len] != ':')
        return false;
    return strncasecmp(text, "Content-Length:", name_len + 1) != 0 &&
           strncasecmp(text, "Transfer-Encoding:", name_len + 1) != 0;
}

/* Returns whether `text` is an IPv4 address or a host name. Unlike an instance's, the name may end with a dot, and may
 * have underscores anywhere, as in "_gateway". */
static bool is_server_name(const char *text)
{
    char name[CHECK_HOST_MAX];
    struct in_addr v4;
    if (inet_pton(AF_INET, text, &v4) == 1)
        return true;
    size_t len = strlen(text);
    if (len >= sizeof(name))
        return false;
    /* Apply the stricter rules to a copy without the final dot, and with a letter for each underscore. */
    memcpy(name, text, len + 1);
    if (len > 0 && name[len - 1] == '.')
        name[len - 1] = '\0';
    for (char *at = name; *at != '\0'; at++)
        if (*at == '_')
            *at = 'x';
    return host_name_is_valid(name);
}

/* Returns whether `at` starts with an HTTP status such as "204", or a class such as "2xx". */
static bool starts_with_status(const char *at)
{
    if (*at < '1' || *at > '5')
        return false;
    return strspn(at, DIGITS) == STATUS_LEN || strncmp(at + 1, "xx", 2) == 0;
}

/* Accepts a list of statuses and classes, separated by commas. */
static bool is_statuses(const char *text)
{
    for (const char *at = text; starts_with_status(at); at += STATUS_LEN + 1)
        if (at[STATUS_LEN] != ',')
            return at[STATUS_LEN] == '\0';
    return false;
}

bool check_statuses_contain(const char *set, unsigned status)
{
    const char *at = set;
    while (*at != '\0') {
        bool is_class = at[1] == 'x';
        uint64_t number = number_at_start(at);
        if (is_class && number == status / 100)
            return true;
        if (!is_class && number == status)
            return true;
        at += STATUS_LEN;
        if (*at == ',')
            at++;
    }
    return false;
}

#define MEMBER(name) .offset = offsetof(struct check_spec, name), .size = sizeof(((struct check_spec *)NULL)->name)
#define STATUSES     "HTTP statuses from 100 to 599, such as 200,204 or 2xx"

static const struct option_row {
    const char *key;
    unsigned traits; /* a type accepts the option if it has all of these */
    enum { VALUE_NUMBER, VALUE_DURATION, VALUE_WORD, VALUE_STRING } kind;
    const char *expected;
    uint32_t min, max, fallback, consul_fallback; /* milliseconds for a duration */
    size_t offset, size;                /* Locates the check_spec member, of 8 or 32 bits. A string has none. */
    const char *words[4];               /* the words for the values 1, 2 and 3, and then NULL */
    bool (*is_valid)(const char *text); /* NULL if a string may contain any bytes */
    bool is_secret, is_repeatable;
} option_rows[] = {
    {"interval", PROBED, VALUE_DURATION, "a duration from 100ms to 49d", CHECK_INTERVAL_MIN_MS, CHECK_DURATION_MAX_MS,
     CHECK_DEFAULT_INTERVAL_MS, CHECK_DEFAULT_INTERVAL_MS, MEMBER(interval_ms)},
    {"timeout", PROBED, VALUE_DURATION, "a duration from 10ms to 10m", 10, 10 * 60 * 1000, 0, 10000,
     MEMBER(timeout_ms)},
    {"rise", PROBED, VALUE_NUMBER, "a number from 1 to 100", 1, 100, 2, 1, MEMBER(rise)},
    {"fall", PROBED, VALUE_NUMBER, "a number from 1 to 100", 1, 100, 3, 1, MEMBER(fall)},
    {"warn_after", PROBED, VALUE_NUMBER, "a number from 1 to 100", 1, 100, MEMBER(warn_after)},
    {"method", HTTP, VALUE_STRING, "an HTTP method such as HEAD", .is_valid = is_method},
    {"header", HTTP, VALUE_STRING,
     "\"Name: value\" without control characters; the probe sets Content-Length and Transfer-Encoding itself",
     .is_valid = is_header, .is_secret = true, .is_repeatable = true},
    {"body", PAYLOAD, VALUE_STRING, "at least one byte", .is_secret = true},
    {"expect", HTTP, VALUE_STRING, STATUSES, .is_valid = is_statuses},
    {"warn", HTTP, VALUE_STRING, STATUSES, .is_valid = is_statuses},
    {"match", PAYLOAD, VALUE_STRING, .expected = "at least one byte"},
    {"redirects", HTTP, VALUE_NUMBER, "a number from 0 to 10", 0, 10, 0, 9, MEMBER(redirects)},
    {"excerpt", HTTP, VALUE_NUMBER, "a number from 0 to 255", 0, CHECK_EXCERPT_MAX, CHECK_EXCERPT_MAX,
     CHECK_EXCERPT_MAX, MEMBER(excerpt)},
    {"sni", TLS, VALUE_STRING, "a host name", .is_valid = is_server_name},
    {"insecure", TLS, VALUE_WORD, "yes", MEMBER(is_insecure), .words = {"yes"}},
    {"remove", 0, VALUE_DURATION, "a duration from 1s to 49d", 1000, CHECK_DURATION_MAX_MS, MEMBER(remove_ms)},
    {"initial", 0, VALUE_WORD, "passing, warning or critical", MEMBER(initial),
     .words = {"passing", "warning", "critical"}},
    {"tag", 0, VALUE_STRING, "a tag that is valid in a DNS name, such as primary", .is_valid = tag_is_plain_name},
    {"mode", 0, VALUE_WORD, "consul", MEMBER(is_consul), .words = {"consul"}},
};
#define N_OPTIONS ARRAY_LEN(option_rows)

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

/* Returns the length of the word at `at`, including a quoted value if it has the form key=value. */
static size_t word_len(const char *at)
{
    size_t len = strcspn(at, "=: \t"); /* The colon excludes URLs, where quotes are literal. */
    if (at[len] != '=')
        return strcspn(at, " \t");
    return len + 1 + quote_span(at + len + 1);
}

static const char *next_word(const char *at)
{
    at += word_len(at);
    return at + strspn(at, " \t");
}

/* Returns the row for the key at the start of `word`, or NULL. */
static const struct option_row *find_option(const char *word)
{
    size_t len = strcspn(word, "= ");
    for (size_t i = 0; i < N_OPTIONS; i++)
        if (strncmp(option_rows[i].key, word, len) == 0 && option_rows[i].key[len] == '\0')
            return &option_rows[i];
    return NULL;
}

bool check_option_values(const char *key, struct check_option_values *out)
{
    const struct option_row *row = find_option(key);
    if (row == NULL)
        return false;
    *out = (struct check_option_values){.expected = row->expected, .words = row->words, .max = row->max};
    return true;
}

bool check_type_has_option(enum check_type type, const char *key)
{
    const struct option_row *row = find_option(key);
    must(row != NULL);
    return has_traits(type, row->traits);
}

size_t check_option_next(const char **cursor, const char *key, char out[CHECK_SPEC_TEXT_MAX])
{
    size_t key_len = strlen(key);
    for (*cursor = next_word(*cursor); **cursor != '\0'; *cursor = next_word(*cursor)) {
        const char *word = *cursor;
        if (strncmp(word, key, key_len) != 0 || word[key_len] != '=')
            continue;
        int len = quote_read(word + key_len + 1, out);
        if (len > 0)
            return (size_t)len;
    }
    out[0] = '\0';
    return 0;
}

size_t check_option(const struct check_spec *s, const char *key, char out[CHECK_SPEC_TEXT_MAX])
{
    const char *cursor = s->text;
    return check_option_next(&cursor, key, out);
}

char *check_tag(const struct check_spec *s, char out[CHECK_SPEC_TEXT_MAX])
{
    (void)check_option(s, "tag", out);
    return out;
}

/* Sets *out to the position of `text` among the row's words, counted from 1. Returns false if it is none of them. */
static bool parse_word(const struct option_row *row, const char *text, uint64_t *out)
{
    for (size_t i = 0; i < ARRAY_LEN(row->words); i++) {
        if (row->words[i] != NULL && strcmp(text, row->words[i]) == 0) {
            *out = i + 1;
            return true;
        }
    }
    return false;
}

/* Returns whether the `len` bytes of `text` are valid for the option. Sets *out unless the option is a string. */
static bool parse_value(const struct option_row *row, const char *text, size_t len, uint64_t *out)
{
    if (len == 0)
        return false;
    if (row->kind == VALUE_STRING && row->is_valid == NULL)
        return true;
    bool has_nul = len != strlen(text);
    if (has_nul)
        return false;
    if (row->kind == VALUE_STRING)
        return row->is_valid(text);
    if (row->kind == VALUE_WORD)
        return parse_word(row, text, out);
    if (row->kind == VALUE_NUMBER)
        return len <= NUMBER_DIGITS_MAX && number_parse(text, row->min, row->max, out);
    return duration_parse_plain(text, out) == 0 && *out >= row->min && *out <= row->max;
}

/* Stores a number in the option's member of `s`. A string has no member, and stays in the spec's text. */
static void set_option(struct check_spec *s, const struct option_row *row, uint32_t n)
{
    void *member = (char *)s + row->offset;
    if (row->size == sizeof(uint8_t))
        *(uint8_t *)member = (uint8_t)n;
    else if (row->size == sizeof(uint32_t))
        *(uint32_t *)member = n;
}

/* Sets the error for a word that is no option of this check type, and returns ERR_BADARG. The message lists the valid
 * options, unless the `previous` option, which may be NULL, holds a secret. */
static int reject_option(enum check_type type, const char *word, const struct option_row *previous, struct err *e)
{
    char known[ERR_TEXT_MAX] = "";
    int key_len = (int)strcspn(word, "= ");
    if (previous != NULL && previous->is_secret) /* The word may be the rest of the secret. */
        return err_set(e, ERR_BADARG, "check: unknown option after %s; write a value with spaces as %s=\"...\"",
                       previous->key, previous->key);
    for (size_t i = 0, len = 0; i < N_OPTIONS && len < sizeof(known); i++)
        if (has_traits(type, option_rows[i].traits))
            len += (size_t)snprintf(known + len, sizeof(known) - len, "%s%s", len == 0 ? "" : ", ", option_rows[i].key);
    return err_set(e, ERR_BADARG,
                   "check: unknown option \"%.*s\" for %s checks; valid options are %s, each as key=value",
                   MIN(key_len, 32), word, check_type_name(type), known);
}

/* Parses one word of the form key=value, whose key selected `row`. An error never shows the value of a secret. A secret
 * of "*" marks the spec as redacted. */
static int parse_option(const struct option_row *row, const char *word, struct check_spec *s, struct err *e)
{
    char value[CHECK_SPEC_TEXT_MAX];
    const char *quoted = word + strlen(row->key) + 1;
    int len = quote_read(quoted, value);
    if (len < 0)
        return err_set(
            e, ERR_BADARG,
            "check: invalid %s: expected a closing quote at the end, and only the escapes \\\" \\\\ \\n \\r \\t \\xHH",
            row->key);

    if (row->is_secret && len == 1 && quoted[0] == '*') {
        s->is_redacted = true;
        return 0;
    }

    uint64_t n = 0;
    if (!parse_value(row, value, (size_t)len, &n)) {
        size_t shown_len = word_len(word);
        if (row->is_secret)
            shown_len = strlen(row->key);
        return err_set(e, ERR_BADARG, "check: invalid %.*s: expected %s", (int)MIN(shown_len, 48), word, row->expected);
    }
    set_option(s, row, (uint32_t)n);
    return 0;
}

/* Returns whether the spec sets the option `key`. `seen` has a flag for each row of option_rows. */
static bool has_option(const bool seen[N_OPTIONS], const char *key)
{
    return seen[find_option(key) - option_rows];
}

/* Sets has_interval. It also makes a TCP-based check adaptive, with the server's interval and timeout, unless the check
 * is in Consul's mode or sets interval, timeout, rise or fall. `seen` has a flag for each option that the spec sets. */
static void choose_timing(struct check_spec *s, const bool seen[N_OPTIONS])
{
    s->has_interval = has_option(seen, "interval");
    bool has_thresholds = has_option(seen, "rise") || has_option(seen, "fall");
    if (s->has_interval || has_option(seen, "timeout") || has_thresholds)
        return;
    if (s->is_consul || !has_traits(s->type, TCP))
        return;
    s->is_adaptive = true;
    s->interval_ms = CHECK_ADAPTIVE_INTERVAL_MS;
    s->timeout_ms = CHECK_DEFAULT_TIMEOUT_MS;
}

/* Parses the options from `word` on, and gives the others their defaults. */
static int parse_options(const char *word, struct check_spec *s, struct err *e)
{
    bool seen[N_OPTIONS] = {false};
    const struct option_row *previous = NULL;
    for (; *word != '\0'; word = next_word(word)) {
        const struct option_row *row = find_option(word);
        if (row == NULL || word[strlen(row->key)] != '=' || !has_traits(s->type, row->traits))
            return reject_option(s->type, word, previous, e);
        if (seen[row - option_rows] && !row->is_repeatable)
            return err_set(e, ERR_BADARG, "check: %s is given twice", row->key);
        seen[row - option_rows] = true;
        if (parse_option(row, word, s, e) != 0)
            return ERR_BADARG;
        previous = row;
    }

    for (size_t i = 0; i < N_OPTIONS; i++)
        if (!seen[i])
            set_option(s, &option_rows[i], s->is_consul ? option_rows[i].consul_fallback : option_rows[i].fallback);

    s->has_tag = has_option(seen, "tag");
    bool has_payload = has_option(seen, "body") || has_option(seen, "match");
    s->has_stream_payload = has_payload && (s->type == CHECK_TCP || s->type == CHECK_TLS);
    choose_timing(s, seen);
    return 0;
}

/* Returns ERR_BADARG if a check with a tag has an option that concerns health. A tag follows only real results, and its
 * check has no health to act on. */
static int verify_tag_options(const struct check_spec *s, struct err *e)
{
    static const char *const health_options[] = {"remove", "initial", "warn", "warn_after"};
    char value[CHECK_SPEC_TEXT_MAX];
    for (size_t i = 0; i < ARRAY_LEN(health_options); i++)
        if (check_option(s, health_options[i], value) > 0)
            return err_set(e, ERR_BADARG,
                           "check: %s cannot be combined with tag, because a check with a tag does not affect health; "
                           "add a second check for that",
                           health_options[i]);
    return 0;
}

/* Rejects options that other options would make ineffective. */
static int verify_options(const struct check_spec *s, struct err *e)
{
    char value[CHECK_SPEC_TEXT_MAX];
    if (s->has_tag && verify_tag_options(s, e) != 0)
        return ERR_BADARG;
    if (s->warn_after > s->fall)
        return err_set(
            e, ERR_BADARG,
            "check: warn_after=%u (failures before warning) must not exceed fall=%u (failures before critical)",
            s->warn_after, s->fall);
    bool never_uses_tls = s->type == CHECK_HTTP && !s->is_consul && s->redirects == 0;
    if (never_uses_tls && (s->is_insecure || check_option(s, "sni", value) > 0))
        return err_set(e, ERR_BADARG, "check: insecure and sni need https:// or redirects");
    (void)check_option(s, "method", value);
    if (strcmp(value, "HEAD") != 0)
        return 0;
    if (check_option(s, "body", value) > 0 || check_option(s, "match", value) > 0)
        return err_set(e, ERR_BADARG, "check: method HEAD has no body to send or match; use GET or POST");
    return 0;
}

/* ── check type and target ── */

/* Parses an IPv6 address that starts after its '['. Returns the text after the ']', or NULL if it is malformed. */
static const char *parse_bracketed_host(const char *at, char **storage, struct check_spec *s)
{
    size_t len = strspn(at, DIGITS "abcdefABCDEF:.");
    if (len < strlen("::") || len >= CHECK_HOST_MAX)
        return NULL;
    if (at[len] != ']' || memchr(at, ':', len) == NULL)
        return NULL;
    s->host = copy_string(storage, at, len);
    return at + len + 1;
}

/* Parses the host that follows "scheme://". Returns the rest of the URL, or NULL if the host is invalid. */
static const char *parse_host(const char *at, char **storage, struct check_spec *s)
{
    if (*at == '[')
        return parse_bracketed_host(at + 1, storage, s);
    size_t len = strspn(at, HOST_CHARS);
    if (len == 0) /* The check uses the instance's address. */
        return at;
    if (len >= CHECK_HOST_MAX || at[0] == '.' || at[0] == '-')
        return NULL;
    s->host = copy_string(storage, at, len);
    return at + len;
}

/* Parses the `len` characters of a port. Returns false unless they are a number from 1 to 65535. */
static bool parse_port(const char *at, size_t len, uint16_t *out)
{
    uint64_t port;
    if (len > PORT_DIGITS_MAX || !number_parse_bytes(at, len, 1, UINT16_MAX, &port))
        return false;
    *out = (uint16_t)port;
    return true;
}

size_t check_userinfo_len(const char *authority)
{
    size_t len = strcspn(authority, "/?# ");
    while (len > 0 && authority[len - 1] != '@')
        len--;
    return len;
}

char *check_printable_url(const char *url, char out[CHECK_LABEL_MAX])
{
    const char *start = strrchr(url, '@');
    if (start == NULL)
        start = url;
    const char *scheme_end = url + strcspn(url, ":/?#=");
    const char *authority = scheme_end + strspn(scheme_end, *scheme_end == ':' ? ":/" : "");
    const char *end = authority + strcspn(authority, "/?#=");
    int len = 0;
    if (end > start)
        len = (int)(end - start);
    const char *ellipsis = *end != '\0' ? "..." : "";
    snprintf(out, CHECK_LABEL_MAX, "%.*s%s", len, start, ellipsis);
    return out;
}

/* Parses what follows the host and the port. `printable` is the URL for error messages. */
static int parse_path(const char *printable, const char *path, char **storage, struct check_spec *s, struct err *e)
{
    const struct check_type_row *type = &type_rows[s->type];
    bool takes_path = type->path_usage[0] != '\0';
    bool is_valid = *path == '\0' || (*path == '/' && takes_path);
    if (!is_valid)
        return err_set(e, ERR_BADARG, "invalid check \"%.128s\": expected %s://[host][:port]%s", printable, type->name,
                       type->path_usage);
    if (strlen(path) >= CHECK_PATH_MAX)
        return err_set(e, ERR_LIMIT, "invalid check \"%.64s...\": the path has more than %d bytes", printable,
                       CHECK_PATH_MAX - 1);
    if (has_traits(s->type, GRPC) && *path != '\0')
        path++; /* The slash is not part of the gRPC service name. */
    if (*path != '\0')
        s->path = copy_string(storage, path, strlen(path));
    else if (has_traits(s->type, HTTP))
        s->path = "/";
    return 0;
}

/* Parses the host, port and path of `url`. `authority` points into it, behind "scheme://". */
static int parse_url(const char *url, const char *authority, char **storage, struct check_spec *s, struct err *e)
{
    char printable[CHECK_LABEL_MAX];
    check_printable_url(url, printable);

    const char *after_path = authority + strcspn(authority, "?#");
    bool has_redacted_end = strcmp(after_path, "?*") == 0 || strcmp(after_path, "#*") == 0;
    s->is_redacted = strncmp(authority, "*@", 2) == 0 || has_redacted_end;

    const char *at = authority;
    if (has_traits(s->type, HTTP))
        at += check_userinfo_len(authority);
    at = parse_host(at, storage, s);
    if (at == NULL)
        return err_set(e, ERR_BADARG, INVALID_HOST, printable);

    if (*at == ':') {
        at++;
        size_t len = strcspn(at, "/?#");
        if (!parse_port(at, len, &s->port))
            return err_set(e, ERR_BADARG, "invalid check \"%.128s\": expected a port from 1 to 65535 after the colon",
                           printable);
        at += len;
    }

    return parse_path(printable, at, storage, s, e);
}

/* Validates the NAME of "script:NAME" and copies it to s->script. `word` is the whole word, for the error message. */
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

/* Parses the first word of "agent:NAME". NAME describes the check to people, and only two kinds have a meaning. */
static int parse_delegated(const char *word, struct check_spec *s, struct err *e)
{
    const char *name = word + strlen(CHECK_DELEGATED);
    if (name[0] == '\0' || name[strspn(name, CHECK_DELEGATED_CHARS)] != '\0')
        return err_set(e, ERR_BADARG, "invalid check: expected agent:NAME, with letters, digits and -._:/[]");
    s->type = CHECK_TTL;
    s->is_delegated = true;
    s->is_of_container = strcmp(word, CHECK_OF_CONTAINER) == 0;
    s->is_delegated_udp = ascii_has_prefix(name, "udp:");
    return 0;
}

/* Parses the first word of a spec: the type, and the target if the type has one. */
static int parse_type(const char *word, char **storage, struct check_spec *s, struct err *e)
{
    char printable[CHECK_LABEL_MAX];
    size_t len = strcspn(word, ":");
    if (ascii_has_prefix(word, CHECK_DELEGATED))
        return parse_delegated(word, s, e);

    for (s->type = 0; s->type < N_TYPES; s->type++) {
        const struct check_type_row *row = &type_rows[s->type];
        if (strncmp(word, row->name, len) != 0 || row->name[len] != '\0')
            continue;

        size_t skip = strlen(row->delimiter);
        if (skip == 0 && word[len] == '\0')
            return 0;
        if (skip == 0 || strncmp(word + len, row->delimiter, skip) != 0)
            continue;

        const char *target = word + len + skip;
        if (s->type == CHECK_SCRIPT)
            return parse_script(word, target, storage, s, e);
        return parse_url(word, target, storage, s, e);
    }
    return err_set(e, ERR_BADARG, "invalid check \"%.64s\": expected " TYPE_USAGE,
                   check_printable_url(word, printable));
}

/* ── complete specs ── */

#define PLAIN_WORD_MAX 64

/* If the word has a duration such as 1m30s, writes it with 90s, so that the check keeps its identity, which is its
 * text. `previous` is the word before it. Returns the new length, or else 0. */
static size_t plain_duration_word(const char *previous, const char *word, char out[PLAIN_WORD_MAX])
{
    char value[PLAIN_WORD_MAX];
    uint64_t ms;
    const struct option_row *row = find_option(word);
    size_t len = word_len(word);
    size_t key_len = row != NULL && row->kind == VALUE_DURATION ? strlen(row->key) + 1 : 0;
    bool is_ttl = ascii_has_prefix(previous, "ttl") && word_len(previous) == strlen("ttl");
    if ((key_len == 0 && !is_ttl) || len <= key_len || len >= sizeof(value))
        return 0;
    cstr_from_bytes(out, word + key_len, len - key_len);
    if (quote_read(out, value) < 0 || duration_parse_plain(value, &ms) == 0 || duration_parse(value, &ms) != 0)
        return 0;
    return (size_t)sprintf(out, "%.*s%s", (int)key_len, word, duration_format(ms, value));
}

/* Trims and collapses white space between words. Accepts only printable ASCII, as specs appear in logs, URLs and the
 * environment. */
static int normalize_text(const char *text, char out[CHECK_SPEC_TEXT_MAX], struct err *e)
{
    char plain[PLAIN_WORD_MAX];
    size_t len = 0;
    const char *previous = "";
    for (const char *at = text + strspn(text, " \t"); *at != '\0'; previous = at, at = next_word(at)) {
        size_t n = plain_duration_word(previous, at, plain);
        text = n > 0 ? plain : at;
        n = n > 0 ? n : word_len(at);
        if (len + n >= CHECK_SPEC_TEXT_MAX)
            return err_set(e, ERR_LIMIT, "invalid check: more than %d bytes", CHECK_SPEC_TEXT_MAX - 1);
        for (size_t i = 0; i < n; i++) {
            if (text[i] < ' ' || text[i] > '~')
                return err_set(e, ERR_BADARG,
                               "invalid check: expected printable ASCII; write other bytes as %%HH in a URL, or as "
                               "\\xHH in a quoted value");
            out[len++] = text[i];
        }
        out[len++] = ' ';
    }
    if (len == 0)
        return err_set(e, ERR_BADARG, "invalid check: expected " TYPE_USAGE);
    out[len - 1] = '\0';
    return 0;
}

/* Parses the duration of a TTL check: the time without a report after which it becomes critical. */
static int parse_ttl(const char *word, struct check_spec *s, struct err *e)
{
    uint64_t ms;
    if (word == NULL)
        word = "";
    int rc = duration_parse_plain(word, &ms);
    if (rc != 0 || ms < CHECK_INTERVAL_MIN_MS || ms > CHECK_DURATION_MAX_MS)
        return err_set(e, ERR_BADARG, "invalid check \"ttl %.32s\": expected a duration from 100ms to 49d after ttl",
                       word);
    s->interval_ms = (uint32_t)ms;
    return 0;
}

/* Counts the text, and copies of the parts of its first word other than the type and the port. */
size_t check_strings_size(const char *text)
{
    const char *target = text + strspn(text, " \t");
    target += strcspn(target, ": \t");
    if (ascii_has_prefix(target, "://"))
        target += strlen("://");
    const char *port = target + strspn(target, HOST_CHARS);
    size_t port_len = 0;
    if (*port == ':' && port > target)
        port_len = 1 + strspn(port + 1, DIGITS);
    char words[CHECK_SPEC_TEXT_MAX];
    size_t text_size = normalize_text(text, words, NULL) == 0 ? strlen(words) + 1 : 0;
    size_t host_and_path_size = strcspn(target, " \t") - port_len + 2; /* Each has a NUL. */
    return MIN(text_size + host_and_path_size, CHECK_STRINGS_MAX);
}

/* Sets the defaults that depend on the type or on other options. */
static void set_derived_defaults(struct check_spec *s)
{
    if (s->is_delegated)
        s->interval_ms = CHECK_DAY_MS;
    if (s->timeout_ms == 0 && s->type != CHECK_SCRIPT)
        s->timeout_ms = MIN(s->interval_ms, CHECK_DEFAULT_TIMEOUT_MS);
    /* In Consul, a URL with a host but no port has the scheme's port, and not the instance's. */
    bool has_host_without_port = s->host[0] != '\0' && s->port == 0;
    if (!s->is_consul || !has_host_without_port)
        return;
    if (s->type == CHECK_HTTP)
        s->port = 80;
    if (s->type == CHECK_HTTPS)
        s->port = 443;
}

int check_spec_parse(const char *text, char *storage, struct check_spec *out, struct err *e)
{
    char words[CHECK_SPEC_TEXT_MAX];
    *out = (struct check_spec){.text = storage, .host = "", .path = ""};
    int rc = normalize_text(text, words, e);
    if (rc != 0)
        return rc;
    out->text = copy_string(&storage, words, strlen(words));

    char *rest = NULL;
    const char *first = strtok_r(words, " ", &rest);
    must(first != NULL);
    rc = parse_type(first, &storage, out, e);
    if (rc != 0)
        return rc;

    const char *options = next_word(out->text);
    bool has_duration = out->type == CHECK_TTL && !out->is_delegated; /* as its second word */
    if (has_duration)
        options = next_word(options);
    rc = parse_options(options, out, e);
    if (rc == 0 && has_duration)
        rc = parse_ttl(strtok_r(NULL, " ", &rest), out, e);
    if (rc != 0)
        return rc;

    set_derived_defaults(out);
    return verify_options(out, e);
}

enum port_cover check_port_cover(const struct check_spec *s, const char *address, uint16_t port)
{
    if (s->type == CHECK_UDP || s->is_delegated_udp || s->is_of_container)
        return PORT_EXEMPT;
    if (s->type == CHECK_SCRIPT || s->type == CHECK_TTL || s->has_tag)
        return PORT_NEARBY;
    bool is_at_address = s->host[0] == '\0' || cstr_list_contains(address, s->host);
    return is_at_address && (s->port == 0 || s->port == port) ? PORT_COVERED : PORT_NEARBY;
}

bool check_is_of_port(const char *text)
{
    return strcmp(text, CHECK_OF_PORT) == 0 || strcmp(text, CHECK_OF_OPEN_PORT) == 0;
}

/* Writes the first word of a spec with "*" for its credentials, and one "*" for its query and fragment. Returns the end
 * of the output. */
static char *redact_target(const struct check_spec *s, char *out)
{
    if (s->is_delegated) /* Its name cannot hold credentials or a query. */
        return out + sprintf(out, "%.*s", (int)word_len(s->text), s->text);

    const struct check_type_row *type = &type_rows[s->type];
    const char *at = s->text + strlen(type->name) + strlen(type->delimiter);
    out += sprintf(out, "%s%s", type->name, type->delimiter);

    size_t userinfo_len = check_userinfo_len(at);
    if (userinfo_len > strlen("@")) {
        out = stpcpy(out, "*@");
        at += userinfo_len;
    }

    size_t len = strcspn(at, "?# ");
    if (at[len] == '?' || at[len] == '#')
        len++;
    out += sprintf(out, "%.*s", (int)len, at);
    bool has_secret = at[len] != '\0' && at[len] != ' ';
    if (has_secret)
        out = stpcpy(out, "*");
    return out;
}

char *check_redact(const struct check_spec *s, char out[CHECK_SPEC_TEXT_MAX])
{
    if (check_is_of_port(s->text)) /* Its two forms are one check to the user. */
        return strcpy(out, CHECK_OF_PORT);
    char *end = redact_target(s, out);
    for (const char *word = next_word(s->text); *word != '\0'; word = next_word(word)) {
        const struct option_row *row = find_option(word);
        if (row != NULL && row->is_secret)
            end += sprintf(end, " %s=*", row->key);
        else
            end += sprintf(end, " %.*s", (int)word_len(word), word);
    }
    return out;
}

char *check_label(const struct check_spec *s, char out[CHECK_LABEL_MAX])
{
    char text[CHECK_SPEC_TEXT_MAX];
    const char *options = text + word_len(check_redact(s, text));
    const char *authority = strstr(text, "://");
    const char *path = authority != NULL ? strchr(authority + strlen("://"), '/') : NULL;
    if (path != NULL && path + 1 < options)
        snprintf(out, CHECK_LABEL_MAX, "%.*s/*%s", (int)(path - text), text, options);
    else
        snprintf(out, CHECK_LABEL_MAX, "%.*s", CHECK_LABEL_MAX - 1, text);
    return out;
}

int check_verify_target(const struct check_spec *s, bool has_instance_port, struct err *e)
{
    char label[CHECK_LABEL_MAX];
    struct in6_addr v6;
    if (s->is_redacted)
        return err_set(e, ERR_BADARG,
                       "check \"%s\" is redacted: replace each * with its secret, or use a file from `rollcall backup`",
                       check_label(s, label));
    if (s->host[0] != '\0' && !is_server_name(s->host) && inet_pton(AF_INET6, s->host, &v6) != 1)
        return err_set(e, ERR_BADARG, INVALID_HOST, check_label(s, label));
    bool needs_port = s->type != CHECK_TTL && s->type != CHECK_SCRIPT;
    if (needs_port && s->port == 0 && !has_instance_port)
        return err_set(e, ERR_BADARG, "invalid check \"%s\": expected a port, because the instance has none",
                       check_label(s, label));
    return 0;
}

int check_spec_new(const char *text, struct check_spec **out, struct err *e)
{
    struct check_spec *spec = xmalloc(sizeof(*spec) + check_strings_size(text));
    int rc = check_spec_parse(text, (char *)(spec + 1), spec, e);
    if (rc == 0)
        rc = check_verify_target(spec, true, e);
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

const char *check_status_name(enum check_status s)
{
    static const char *const names[] = {"none", "passing", "warning", "critical"};
    must((size_t)s < ARRAY_LEN(names));
    return names[s];
}

enum check_status check_status_parse(const char *name)
{
    for (enum check_status s = CHECK_PASSING; name != NULL && s <= CHECK_CRITICAL; s++)
        if (strcmp(name, check_status_name(s)) == 0)
            return s;
    return CHECK_NONE;
}
