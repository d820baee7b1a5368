/* Saves the stored tokens and the shared settings in a backup, and restores them.
 *
 * The server remembers revocations, so a restore cannot undo one unless the store has been lost since. In that case
 * nothing records it, so a restore names every token that it brings back. */
#include "cli/backup/private_settings.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/utf8.h"
#include "base/xalloc.h"
#include "cli/json.h"
#include "model/registry/setting/shared_config.h"

/* Sends a request whose reply is a list or a map. On success, the caller frees `out`. */
static int fetch(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e)
{
    int rc = client_call(c, argv, n, out, e);
    if (rc != 0 || out->type == REPLY_LIST)
        return rc;
    if (out->type == REPLY_ERROR)
        rc = err_set(e, reply_is_unavailable(out) ? ERR_UNAVAILABLE : ERR_NOAUTH, "%s", out->text);
    else
        rc = err_set(e, ERR_FORMAT, "unexpected reply to %s", argv[0]);
    reply_fini(out);
    return rc;
}

static int fetch_tokens(struct client *c, struct reply *out, struct err *e)
{
    return fetch(c, (const char *const[]){"TOKEN", "LIST", "HASHES"}, 3, out, e);
}

static int fetch_settings(struct client *c, struct reply *out, struct err *e)
{
    return fetch(c, (const char *const[]){"SHARED", "SECRETS"}, 2, out, e);
}

/* Returns the hash of a stored token, or NULL for a configured one. */
static const char *hash_of(const struct reply *token)
{
    return reply_field_text(token, "hash", NULL);
}

/* ── backup ── */

static void write_tokens(const struct reply *tokens, struct buf *out)
{
    size_t n_written = 0;
    for (size_t i = 0; i < tokens->n; i++) {
        const struct reply *token = &tokens->items[i];
        if (hash_of(token) == NULL)
            continue;
        buf_puts(out, n_written > 0 ? ",\n  " : ",\n \"tokens\": [\n  ");
        n_written++;

        struct json j = json_line(out);
        json_text(&j, "name", reply_field_text(token, "name", ""));
        json_text(&j, "hash", hash_of(token));
        if (reply_field_is_true(token, "revoked"))
            json_bool(&j, "revoked", true);
        else
            json_text(&j, "rights", reply_field_text(token, "rights", ""));
        json_close(&j, '}');
    }
    if (n_written > 0)
        buf_puts(out, "\n ]");
}

int private_settings_save(struct client *c, struct buf *out, struct err *e)
{
    struct reply reply;
    int rc = fetch_tokens(c, &reply, e);
    if (rc != 0)
        return rc;
    write_tokens(&reply, out);
    reply_fini(&reply);

    rc = fetch_settings(c, &reply, e);
    if (rc != 0)
        return rc;
    const char *text = reply_field_text(&reply, "text", "");
    if (text[0] != '\0') {
        buf_puts(out, ",\n \"settings\": ");
        buf_json_bytes(out, text);
    }
    reply_fini(&reply);
    return 0;
}

/* ── restore ── */

enum outcome { OUTCOME_RESTORED, OUTCOME_REVOKED, OUTCOME_KEPT_REVOKED, OUTCOME_KEPT, OUTCOME_SKIPPED };

/* Adds a line about the token `name` to the report, or about the shared settings if that is NULL. */
static void report(struct private_restore *r, const char *name, enum outcome outcome)
{
    static const struct {
        const char *word, *text, *dry_run_text;
    } outcomes[] = {
        [OUTCOME_RESTORED] = {"restored", "restored", "would be restored"},
        [OUTCOME_REVOKED] = {"revoked", "revoked, as in the backup", "would be revoked, as in the backup"},
        [OUTCOME_KEPT_REVOKED] = {"kept_revoked", "stays revoked", NULL},
        [OUTCOME_KEPT] = {"kept", "not restored, because the server has another version", NULL},
        [OUTCOME_SKIPPED] = {"skipped", "removed after the backup (use --deregistered to restore)", NULL},
    };

    if (r->cli->is_json) {
        struct json j = json_line(&r->report);
        json_text(&j, "event", name != NULL ? "token" : "settings");
        if (name != NULL)
            json_text(&j, "name", name);
        json_text(&j, "outcome", outcomes[outcome].word);
        json_line_end(&j);
        return;
    }

    const char *text = outcomes[outcome].text;
    if (r->is_dry_run && outcomes[outcome].dry_run_text != NULL)
        text = outcomes[outcome].dry_run_text;
    if (name == NULL) {
        buf_printf(&r->report, "shared settings: %s\n", text);
        return;
    }
    const char *advice = outcome == OUTCOME_RESTORED ? "; if it was revoked after the backup, revoke it again" : "";
    buf_printf(&r->report, "token %s: %s%s\n", name, text, advice);
}

/* Returns an exit status, and counts CLI_REFUSED. */
static int send_request(struct private_restore *r, const char *const *argv, size_t n, enum reply_type expected)
{
    struct reply reply;
    r->cli->retries = true;
    int status = cli_request(r->cli, argv, n, expected, &reply);
    if (status == CLI_OK)
        reply_fini(&reply);
    if (status == CLI_REFUSED)
        r->n_refused++;
    return status;
}

static int send_write(struct private_restore *r, const char *const *argv, size_t n)
{
    return r->is_dry_run ? CLI_OK : send_request(r, argv, n, REPLY_TEXT);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(reply_field_text(a, "name", ""), reply_field_text(b, "name", ""));
}

/* Orders a name and a token. */
static int compare_to_name(const void *name, const void *token)
{
    return strcmp(name, reply_field_text(token, "name", ""));
}

/* Returns the stored ones among the server's tokens, sorted by name. The caller frees only the array `items`. */
static struct reply sort_stored(const struct reply *tokens)
{
    struct reply stored = {.type = REPLY_LIST, .items = xcalloc(tokens->n, sizeof(*tokens->items))};
    for (size_t i = 0; i < tokens->n; i++)
        if (hash_of(&tokens->items[i]) != NULL)
            stored.items[stored.n++] = tokens->items[i];
    qsort(stored.items, stored.n, sizeof(*stored.items), compare_names);
    return stored;
}

/* `present` is the server's token of that name, or NULL. */
static int restore_revocation(struct private_restore *r, const struct backup_token *t, const struct reply *present)
{
    if (present != NULL && (reply_field_is_true(present, "revoked") || strcmp(hash_of(present), t->hash) != 0))
        return CLI_OK;
    int status = send_write(r, (const char *const[]){"TOKEN", "REVOKE", t->name, t->hash}, 4);
    if (status == CLI_OK && present != NULL)
        report(r, t->name, OUTCOME_REVOKED);
    return status;
}

/* `present` is the server's token of that name, or NULL. */
static int restore_token(struct private_restore *r, const struct backup_token *t, const struct reply *present)
{
    if (present != NULL) {
        if (reply_field_is_true(present, "revoked"))
            report(r, t->name, OUTCOME_KEPT_REVOKED);
        else if (strcmp(hash_of(present), t->hash) != 0)
            report(r, t->name, OUTCOME_KEPT);
        return CLI_OK;
    }
    if (r->skips_missing) {
        report(r, t->name, OUTCOME_SKIPPED);
        return CLI_OK;
    }
    int status = send_write(r, (const char *const[]){"TOKEN", "CREATE", t->name, t->hash, t->rights}, 5);
    if (status != CLI_REFUSED) /* Without a reply, the token may exist too. */
        report(r, t->name, OUTCOME_RESTORED);
    return status;
}

static bool has_valid_token(const struct reply *tokens)
{
    for (size_t i = 0; i < tokens->n; i++)
        if (!reply_field_is_true(&tokens->items[i], "revoked"))
            return true;
    return false;
}

static int restore_tokens(struct private_restore *r, const struct reply *present)
{
    if (!has_valid_token(present)) { /* Only `token create` may close a server, because it names who loses access. */
        r->n_refused++;
        return cli_fail(CLI_OK, "the backup's tokens are not restored, because the server has no token yet; create "
                                "one with `rollcall token create NAME admin`, and restore again");
    }

    struct reply stored = sort_stored(present);
    int status = CLI_OK;
    for (size_t i = 0; i < r->file->n_tokens && status == CLI_OK; i++) {
        const struct backup_token *t = &r->file->tokens[i];
        const struct reply *namesake = bsearch(t->name, stored.items, stored.n, sizeof(*stored.items), compare_to_name);
        bool is_revoked = t->rights[0] == '\0';
        status = is_revoked ? restore_revocation(r, t, namesake) : restore_token(r, t, namesake);
        if (status == CLI_REFUSED) /* It has been counted, and does not concern the other tokens. */
            status = CLI_OK;
    }
    free(stored.items);
    return status;
}

/* Returns the text of shared settings without its first line, which has the version. */
static const char *without_version(const char *text)
{
    return text + strcspn(text, "\n");
}

/* Publishes the backup's settings, or has them validated in a dry run. Returns an exit status. */
static int send_settings(struct private_restore *r)
{
    const char *verb = r->is_dry_run ? "DIFF" : "APPLY";
    const char *const argv[] = {"SHARED", verb, SHARED_BACKUP_NAME, r->file->settings, "FORCE"};
    return send_request(r, argv, r->is_forced ? 5 : 4, r->is_dry_run ? REPLY_LIST : REPLY_TEXT);
}

static int restore_settings(struct private_restore *r, const char *present)
{
    const char *saved = r->file->settings;
    if (strlen(without_version(saved)) <= strlen("\n")) /* All settings had been removed. */
        return CLI_OK;

    if (present[0] != '\0') {
        if (strcmp(without_version(present), without_version(saved)) != 0)
            report(r, NULL, OUTCOME_KEPT);
        return CLI_OK;
    }
    if (r->skips_missing) {
        report(r, NULL, OUTCOME_SKIPPED);
        return CLI_OK;
    }

    int status = send_settings(r);
    if (status == CLI_REFUSED && utf8_shorten_replacements(r->file->settings)) { /* See backup_fit_text. */
        cli_fail(CLI_OK, "trying the shared settings again, with \"?\" for the bytes that the backup has lost");
        status = send_settings(r);
    }
    if (status == CLI_OK)
        report(r, NULL, OUTCOME_RESTORED);
    return status == CLI_REFUSED ? CLI_OK : status;
}

int private_settings_restore(struct private_restore *r, struct client *c)
{
    struct reply present;
    struct err e = {.code = 0};
    int status = CLI_OK;

    if (r->file->n_tokens > 0) {
        if (fetch_tokens(c, &present, &e) != 0)
            return cli_fail_err(&e);
        status = restore_tokens(r, &present);
        reply_fini(&present);
    }
    if (status != CLI_OK || r->file->settings == NULL)
        return status;

    int rc = fetch_settings(c, &present, &e);
    if (rc == ERR_NOAUTH) { /* The client may still register the instances. */
        r->n_refused++;
        return cli_fail(CLI_OK, "the backup's shared settings are not restored: %s", e.text);
    }
    if (rc != 0)
        return cli_fail_err(&e);

    status = restore_settings(r, reply_field_text(&present, "text", ""));
    reply_fini(&present);
    return status;
}
