/* A change is summarized from the old and the new value, because a cluster's other nodes do not see the request. */
#include "model/registry/setting/summary.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

/* ── tokens ── */

/* Returns the right that a grant would have added to turn `old` into `t`, or NULL. A grant always puts it last. */
static const char *find_granted(const struct stored_token *old, const struct stored_token *t, const char *rights)
{
    const char *space = strrchr(rights, ' ');
    if (space == NULL || memcmp(old->hash, t->hash, TOKEN_HASH_LEN) != 0)
        return NULL;
    struct buf granted = {0};
    token_rights_add(old->rights, old->rights_len, space + 1, &granted);
    bool is_grant = strcmp(buf_cstr(&granted), rights) == 0;
    buf_fini(&granted);
    return is_grant ? space + 1 : NULL;
}

static void summarize_token(const struct setting_change *x, struct setting_summary *out)
{
    const struct stored_token *t = &out->value.token;
    if (t->is_revoked)
        return;
    cstr_from_bytes(out->rights, t->rights, t->rights_len);

    struct stored_token old;
    bool was_valid = x->previous != NULL && token_decode(x->previous, &old, NULL) == 0 && !old.is_revoked;
    if (!was_valid)
        return;
    const char *granted = find_granted(&old, t, out->rights);
    out->event = granted != NULL ? "token_granted" : "token_replaced";
    if (granted != NULL)
        memmove(out->rights, granted, strlen(granted) + 1);
}

/* ── shared settings ── */

/* Returns the stored text with only its headings and options, each after a newline, for the caller to free. The
 * comments name authors and versions. `s` may be NULL. */
static char *strip_comments(const struct registry_setting *s)
{
    char *text = s != NULL ? xstrndup(s->value, s->len) : xstrdup("");
    char *rest = text;
    struct buf stripped = {0};
    for (const char *line; (line = strsep(&rest, "\n")) != NULL;)
        if (line[0] != '\0' && line[0] != '#')
            buf_printf(&stripped, "\n%s", line);
    buf_puts(&stripped, "\n["); /* The last section ends like the others. */
    free(text);

    char *copy = xstrdup(buf_cstr(&stripped));
    buf_fini(&stripped);
    return copy;
}

/* Appends the names of the sections in `config` that `baseline` lacks and, if `compares_options`, that differ there.
 * The stored form is canonical, so equal sections have equal texts. */
static void list_sections(const char *config, const char *baseline, bool compares_options, struct buf *out)
{
    const char *start = strstr(config, "\n[");
    for (const char *end; (end = strstr(start + 1, "\n[")) != NULL; start = end) {
        size_t heading_len = strcspn(start + 1, "\n") + 2;
        char *wanted = xstrndup(start, compares_options ? (size_t)(end - start) + 2 : heading_len);
        if (strstr(baseline, wanted) == NULL)
            buf_printf(buf_separate(out, ", "), "%.*s", (int)strcspn(start + 2, "]\n"), start + 2);
        free(wanted);
    }
}

static void summarize_config(const struct setting_change *x, struct setting_summary *out)
{
    char *old = strip_comments(x->previous);
    char *next = strip_comments(x->setting);
    struct buf sections = {0};
    list_sections(next, old, true, &sections);
    list_sections(old, next, false, &sections);

    out->version = out->value.config.number;
    CSTR_COPY(out->sections, buf_cstr(&sections));
    buf_fini(&sections);
    free(next);
    free(old);
}

void setting_summarize(const struct setting_change *x, struct setting_summary *out)
{
    *out = (struct setting_summary){.event = setting_event_name(x->setting)};
    int rc = setting_decode(x->setting, &out->value, NULL);
    must(rc == 0);

    bool is_deletion = x->setting->value == NULL;
    if (x->setting->kind == SETTING_TOKEN && !is_deletion)
        summarize_token(x, out);
    else if (x->setting->kind == SETTING_CONFIG && !is_deletion)
        summarize_config(x, out);
}
