/* Maintains the set of access tokens that the server accepts: the configured ones and those stored in the registry.
 *
 * A server that has seen a stored token stays closed, even if the store loses it. A file in the state directory
 * remembers that, because the store cannot. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log.h"
#include "base/text/cstr.h"

#define MARKER_TEXT     "This server has had stored tokens, so its clients need a token even if the store is lost.\n"
#define MARKER_RETRY_MS 60000

static const char *marker_path(const struct server *s, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/closed", s->initial->config->server.state_dir);
    return out;
}

/* An error other than the absence of the file, such as one of the disk, counts as its presence. */
static bool has_marker(const struct server *s)
{
    char path[PATH_MAX];
    if (!server_has_state_dir(s))
        return false;
    if (access(marker_path(s, path), F_OK) == 0)
        return true;
    /* A user who cannot enter the directory has never written the file. */
    return errno != ENOENT && errno != ENOTDIR && errno != EACCES;
}

/* Creates the marker and makes it durable. Returns 0 or an errno value. */
static int create_marker(const struct server *s)
{
    char path[PATH_MAX];
    int fd = open(marker_path(s, path), O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
    if (fd < 0)
        return errno;
    (void)!write(fd, MARKER_TEXT, strlen(MARKER_TEXT)); /* Only its existence matters. */
    close(fd);
    int directory = open(s->initial->config->server.state_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (directory < 0)
        return errno;
    int error = fsync(directory) == 0 ? 0 : errno;
    close(directory);
    return error;
}

/* Writes the marker if it is due. This blocks the control thread for one fsync in the life of a server. */
static void save_marker(struct server *s)
{
    struct server_tokens *t = &s->tokens;
    char path[PATH_MAX];
    if (!t->needs_marker || s->time->mono_ms < t->marker_retry_ms)
        return;
    int error = create_marker(s);
    t->needs_marker = error != 0;
    t->marker_retry_ms = s->time->mono_ms + MARKER_RETRY_MS;
    if (error != 0)
        log_event(LOG_LEVEL_ERROR, "closed_not_saved", "file", marker_path(s, path), "reason", strerror(error),
                  "impact", "the server would be open if it restarted without its store", "remedy",
                  "make the directory writable, or set [access] closed = yes", NULL);
}

/* Closes the server for good if the registry has a token, even a revoked one. */
static void close_if_stored(struct server *s)
{
    uint64_t cursor = 0;
    if (s->tokens.has_had_stored || registry_next_token(s->registry, &cursor) == NULL)
        return;
    s->tokens.has_had_stored = true;
    s->tokens.needs_marker = server_has_state_dir(s);
}

void server_tokens_start(struct server *s)
{
    const struct group *group = getgrnam(OPERATOR_GROUP); /* This may block, so it is not repeated. */
    if (group != NULL)
        s->operators.group = group->gr_gid;
    s->tokens.has_had_stored = has_marker(s);
    s->tokens.is_outdated = true;
    server_tokens_update(s);
}

/* Tells the operator if no client can authenticate. */
static void warn_if_no_token(struct server *s)
{
    struct server_tokens *t = &s->tokens;
    bool has_none = t->current != NULL && s->inputs->tokens == NULL && !access_has_tokens(t->current);
    if (s->node.role->is_joining)
        return;
    if (has_none && !t->has_warned)
        log_event(LOG_LEVEL_WARN, "no_tokens", "impact", "the server is closed, and serves only DNS", "remedy",
                  "run `rollcall token create NAME admin` as root on this host", NULL);
    t->has_warned = has_none;
}

/* Looks for a flaw in the stored token with this name, unless one is known. */
static void vet(struct server *s, const char *name)
{
    struct server_tokens *t = &s->tokens;
    if (t->flaw.code == 0 &&
        access_stored_vet(t->current, name, config_pattern_check, s->inputs->config, &t->flaw) != 0)
        CSTR_COPY(t->flawed, name);
}

static void vet_all(struct server *s)
{
    uint64_t cursor = 0;
    s->tokens.flaw.code = 0;
    for (const struct stored_token *token; (token = registry_next_token(s->registry, &cursor)) != NULL;)
        vet(s, token->name);
}

/* Creates the set, gives it the configured tokens, or frees it if the server is open. */
static void configure(struct server *s)
{
    struct server_tokens *t = &s->tokens;
    const struct inputs *in = s->inputs;
    struct access_tokens *previous = t->current;
    bool is_closed = t->has_had_stored || in->config->access.is_closed || in->tokens != NULL;
    enum access_fallback fallback = is_closed ? FALLBACK_NOTHING : FALLBACK_STATUS;
    if (!is_closed && !s->node.role->is_joining)
        t->current = NULL;
    else if (previous == NULL)
        t->current = access_tokens_merge(in->tokens, s->registry, fallback);
    else
        access_tokens_configure(previous, in->tokens, fallback);
    modules_tokens(&s->modules, t->current);
    if (t->current == NULL)
        access_tokens_free(previous);
}

void server_tokens_update(struct server *s)
{
    struct server_tokens *t = &s->tokens;
    t->is_outdated |= t->changed.len > 0 && !t->has_had_stored;
    if (t->is_outdated)
        close_if_stored(s);
    save_marker(s);
    if (!t->is_outdated && t->changed.len == 0)
        return;

    bool is_new = t->current == NULL, has_ended = false, has_flaw_changed = false;
    for (const char *name = buf_cstr(&t->changed); !is_new && *name != '\0'; name += strlen(name) + 1) {
        has_ended |= access_tokens_update(t->current, s->registry, name);
        has_flaw_changed |= t->flaw.code != 0 && strcmp(name, t->flawed) == 0;
        vet(s, name);
    }
    buf_fini(&t->changed);
    if (t->is_outdated)
        configure(s);
    else if (has_ended) /* A further token means nothing to the connected clients. */
        modules_tokens(&s->modules, t->current);
    access_tokens_free_ended(t->current);
    const struct config *c = s->inputs->config;
    uint64_t domains_hash = hash_bytes(c->dns.domains, c->dns.n_domains * sizeof(c->dns.domains[0]), 0);
    if (is_new || has_flaw_changed || domains_hash != t->domains_hash) /* No other option can make a flaw. */
        vet_all(s);
    t->domains_hash = domains_hash;
    t->is_outdated = false;
    warn_if_no_token(s);
}
