/* Parses the target of an HTTP request into a path and query parameters, and matches the path against routes. Request
 * targets are untrusted. They are split before they are decoded, so an encoded '&' or '/' is part of a value.
 *
 * The parser rejects a '%' without two hex digits, %00 (because values are C strings), and more than HTTP_PARAMS_MAX
 * parameters. */
#include "api/http/target.h"

#include <stdint.h>
#include <string.h>

#include "base/text/percent.h"

/* Percent-decodes a string in place. Returns 0, or ERR_BADARG for an invalid escape or %00. */
static int decode(char *text)
{
    bool is_malformed = false;
    size_t len = percent_decode(text, text, SIZE_MAX, &is_malformed);
    return is_malformed || len != strlen(text) ? ERR_BADARG : 0;
}

/* Adds "name" or "name=value", which is decoded in place. A '+' means a space. */
static int add_param(struct http_target *t, char *text)
{
    char *equals = strchr(text, '=');
    if (t->n_params == HTTP_PARAMS_MAX)
        return ERR_LIMIT;
    struct http_param *param = &t->params[t->n_params++];
    *param = (struct http_param){.name = text, .value = ""};
    for (char *plus = strchr(text, '+'); plus != NULL; plus = strchr(plus, '+'))
        *plus = ' ';
    if (equals == NULL)
        return decode(text);
    *equals = '\0';
    param->value = equals + 1;
    int rc = decode(text);
    if (rc != 0)
        return rc;
    return decode(equals + 1);
}

int http_target_parse(char *text, struct http_target *out)
{
    char *query = strchr(text, '?');
    out->path = text;
    out->n_params = 0;
    if (text[0] != '/')
        return ERR_BADARG;
    if (query != NULL)
        *query++ = '\0';
    int rc = 0;
    while (rc == 0 && query != NULL) {
        char *next = strchr(query, '&');
        if (next != NULL)
            *next++ = '\0';
        if (query[0] != '\0')
            rc = add_param(out, query);
        query = next;
    }
    return rc;
}

const char *http_pattern_arg(const char *pattern)
{
    const char *at = strstr(pattern, "/:");
    return at != NULL ? at + 1 : NULL;
}

/* Matches a path against a pattern. If `args` is not NULL, it receives the start of each argument. */
static bool match_pattern(char *path, const char *pattern, char *args[HTTP_ARGS_MAX])
{
    const char *arg = http_pattern_arg(pattern);
    size_t n = 0;
    while (*pattern != '\0') {
        if (pattern != arg) {
            if (*pattern != *path)
                return false;
            pattern++;
            path++;
            continue;
        }

        pattern += strcspn(pattern, "/");
        arg = http_pattern_arg(pattern);
        bool takes_rest = *pattern == '\0'; /* A final placeholder also matches slashes. */
        size_t len = takes_rest ? strlen(path) : strcspn(path, "/");
        if (len == 0)
            return false;

        if (args != NULL)
            args[n++] = path;
        path += len;
    }
    return *path == '\0';
}

bool http_target_matches(const struct http_target *t, const char *pattern)
{
    return match_pattern(t->path, pattern, NULL);
}

int http_target_args(struct http_target *t, const char *pattern, const char *args[HTTP_ARGS_MAX])
{
    char *found[HTTP_ARGS_MAX] = {NULL};
    match_pattern(t->path, pattern, found);
    for (size_t i = 0; i < HTTP_ARGS_MAX && found[i] != NULL; i++) {
        bool is_last = i + 1 == HTTP_ARGS_MAX || found[i + 1] == NULL;
        if (!is_last || strchr(strrchr(pattern, ':'), '/') != NULL) /* more path segments follow */
            found[i][strcspn(found[i], "/")] = '\0';
        if (decode(found[i]) != 0)
            return ERR_BADARG;
        args[i] = found[i];
    }
    return 0;
}
