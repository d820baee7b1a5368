#include "cluster/context.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/backoff.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define LOG_INTERVAL_MS 10000
#define RETRY_MIN_MS    50
#define RETRY_MAX_MS    2000

void context_init(struct cluster_context *ctx, const struct cluster_options *o, const struct cluster_deps *deps,
                  void (*on_recovered)(struct cluster_context *ctx))
{
    *ctx = (struct cluster_context){.options = *o, .deps = *deps, .rng.state = o->seed, .on_recovered = on_recovered};
    ctx->staleness_ms = o->max_staleness_ms;
    ctx->strings = xmalloc(strlen(o->prefix) + 1 + strlen(o->node) + 1 + strlen(o->address) + 1);
    char *at = ctx->strings;
    ctx->options.prefix = cstr_pack(&at, o->prefix);
    ctx->options.node = cstr_pack(&at, o->node);
    ctx->options.address = cstr_pack(&at, o->address);
    ctx->prefix_len = strlen(o->prefix);
}

void context_fini(struct cluster_context *ctx)
{
    free(ctx->strings);
}

void context_log(struct cluster_context *ctx, enum log_level level, const char *event, const char *subject,
                 const char *reason)
{
    if (ctx->deps.log != NULL)
        ctx->deps.log(ctx->deps.log_arg, level, event, subject, reason);
}

void context_wake(struct cluster_context *ctx)
{
    ctx->deps.wake(ctx->deps.wake_arg);
}

/* ── time ── */

void context_begin(struct cluster_context *ctx, uint64_t boot_ms, uint64_t wall_us)
{
    ctx->now_ms = boot_ms;
    ctx->wall_us = wall_us;
    ctx->wall_ms = ctx->own_wall_ms = wall_us / 1000;
    ctx->next_ms = UINT64_MAX;
}

bool context_due_or_schedule(struct cluster_context *ctx, uint64_t at_ms)
{
    if (at_ms <= ctx->now_ms)
        return true;
    ctx->next_ms = MIN(ctx->next_ms, at_ms);
    return false;
}

uint64_t context_schedule_in(struct cluster_context *ctx, uint64_t ms)
{
    uint64_t at_ms = ctx->now_ms + ms;
    ctx->next_ms = MIN(ctx->next_ms, at_ms);
    return at_ms;
}

uint64_t context_jitter(struct cluster_context *ctx, uint64_t ms)
{
    return backoff_jitter(&ctx->rng, ms);
}

void retry_later(struct cluster_context *ctx, struct retry *r)
{
    r->wait_ms = backoff_double(r->wait_ms, RETRY_MIN_MS, RETRY_MAX_MS);
    r->at_ms = context_schedule_in(ctx, context_jitter(ctx, r->wait_ms));
}

void retry_reset(struct retry *r)
{
    *r = (struct retry){0};
}

/* ── etcd ── */

/* Stores why etcd is failing, and whether it is out of space (ERR_LIMIT). Logs an outage once, and at most one per
 * LOG_INTERVAL_MS, because failures and recoveries can alternate quickly. */
static void record_failure(struct cluster_context *ctx, int code, const char *reason)
{
    if (reason[0] == '\0')
        reason = err_string(code);
    CSTR_COPY(ctx->etcd_error, reason);
    ctx->full_ms = 0;
    if (code == ERR_LIMIT)
        ctx->full_ms = ctx->now_ms;

    bool is_too_soon = ctx->error_logged_ms != 0 && ctx->now_ms - ctx->error_logged_ms < LOG_INTERVAL_MS;
    if (ctx->is_error_logged || is_too_soon)
        return;
    ctx->is_error_logged = true;
    ctx->error_logged_ms = ctx->now_ms;
    context_log(ctx, LOG_LEVEL_WARN, "etcd_failing", "etcd", ctx->etcd_error);
}

/* Ends the current failure, if there is one, and calls on_recovered. Logs the recovery if the failure was logged. */
static void record_success(struct cluster_context *ctx)
{
    if (!context_is_etcd_failing(ctx))
        return;
    ctx->etcd_error[0] = '\0';
    ctx->on_recovered(ctx);
    if (ctx->is_error_logged)
        context_log(ctx, LOG_LEVEL_INFO, "etcd_recovered", "etcd", "");
    ctx->is_error_logged = false;
}

void context_record_outcome(struct cluster_context *ctx, int code, const char *reason)
{
    if (code != 0)
        record_failure(ctx, code, reason);
    else if (ctx->full_ms == 0) /* A full etcd still serves reads, so a success does not show that it has recovered. */
        record_success(ctx);
}

void context_clear_full(struct cluster_context *ctx)
{
    if (ctx->full_ms == 0)
        return;
    ctx->full_ms = 0;
    record_success(ctx);
}

bool context_is_etcd_failing(const struct cluster_context *ctx)
{
    return ctx->etcd_error[0] != '\0';
}

size_t context_key(const struct cluster_context *ctx, const char *name, const char *rest, char out[KEY_MAX])
{
    return (size_t)snprintf(out, KEY_MAX, "%s%s%s", ctx->options.prefix, name, rest);
}

uint64_t context_hash(const struct cluster_context *ctx, const char *name)
{
    return hash_text(name, ctx->options.seed);
}
