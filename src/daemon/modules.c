#include "config.h" /* _GNU_SOURCE */

#include "daemon/modules.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "daemon/server.h"

/* Returns the settings for the module at index `i` of module_table. */
static struct module_settings settings_of(size_t i, const struct inputs *in, const struct connection_limits *limits)
{
    return (struct module_settings){.config = in->config, .limits = *limits, .files = in->files.of[i]};
}

int modules_load(struct config *c, struct module_files *files, struct err *e)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        if (module->load == NULL)
            continue;
        int rc = module->load(c, &files->of[i], e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

void modules_unload(struct module_files *files)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        if (module->unload != NULL)
            module->unload(files->of[i]);
    }
}

void modules_init(struct modules *m, const struct config *c)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        m->is_enabled[i] = module->is_enabled == NULL || module->is_enabled(c);
        m->state[i] = xcalloc(1, module->size);
    }
}

int modules_start(struct server *s, enum module_stage stage, struct err *e)
{
    struct modules *m = &s->modules;
    for (size_t i = 0; i < n_modules; i++) {
        if (module_table[i].stage != stage || !m->is_enabled[i])
            continue;
        const struct module_settings settings = settings_of(i, s->inputs, &s->limits);
        int rc = module_table[i].start(s, m->state[i], &settings, e);
        m->is_running[i] = true; /* also after a failure, so that `stop` cleans up */
        if (rc != 0)
            return rc;
        if (module_table[i].module->on_tokens != NULL)
            module_table[i].module->on_tokens(m->state[i], s->tokens.current);
    }
    return 0;
}

int modules_check(const struct modules *m, const struct module_files *files, struct err *e)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        if (!m->is_running[i] || module->check == NULL)
            continue;
        int rc = module->check(m->state[i], files->of[i], e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

int modules_configure(struct modules *m, const struct inputs *in, const struct connection_limits *limits, struct err *e)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        if (!m->is_running[i] || module->configure == NULL)
            continue;
        const struct module_settings settings = settings_of(i, in, limits);
        int rc = module->configure(m->state[i], &settings, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

void modules_reloaded(struct modules *m, const struct inputs *in, const struct connection_limits *limits)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        const struct module_settings settings = settings_of(i, in, limits);
        if (m->is_running[i] && module->reloaded != NULL)
            module->reloaded(m->state[i], &settings);
    }
}

/* Calls `hook` of each running module that has it, with the module's state and the other arguments. */
#define CALL_RUNNING(m, hook, ...)                                                                                     \
    do {                                                                                                               \
        for (size_t i = 0; i < n_modules; i++) {                                                                       \
            const struct module *module = module_table[i].module;                                                      \
            if ((m)->is_running[i] && module->hook != NULL)                                                            \
                module->hook((m)->state[i], __VA_ARGS__);                                                              \
        }                                                                                                              \
    } while (0)

void modules_emit(struct modules *m, enum module_event event)
{
    CALL_RUNNING(m, on_event, event);
}

void modules_change(struct modules *m, const struct registry_change *change)
{
    CALL_RUNNING(m, on_change, change);
}

void modules_setting(struct modules *m, const struct setting_change *change)
{
    CALL_RUNNING(m, on_setting, change);
}

void modules_tokens(struct modules *m, const struct access_tokens *tokens)
{
    CALL_RUNNING(m, on_tokens, tokens);
}

void modules_each_client(const struct modules *m, access_client_fn *visit, void *arg)
{
    CALL_RUNNING(m, each_client, visit, arg);
}

uint64_t modules_next_ms(const struct modules *m)
{
    uint64_t next_ms = UINT64_MAX;
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        if (m->is_running[i] && module->next_ms != NULL)
            next_ms = clock_earlier(next_ms, module->next_ms(m->state[i]));
    }
    return next_ms;
}

struct module_status modules_status(const struct modules *m)
{
    struct module_status status = {.not_ready = NULL};
    CALL_RUNNING(m, status, &status);
    return status;
}

void modules_collect(const struct modules *m, struct metric_sink *sink)
{
    for (size_t i = 0; i < n_modules; i++) {
        const struct module *module = module_table[i].module;
        bool awaits_start = m->is_enabled[i] && !m->is_running[i];
        if (!awaits_start && module->collect != NULL)
            module->collect(m->state[i], sink);
    }
}

void modules_stop(struct modules *m)
{
    for (size_t i = n_modules; i-- > 0;) {
        const struct module *module = module_table[i].module;
        bool was_running = m->is_running[i];
        m->is_running[i] = false;
        if (was_running && module->stop != NULL)
            module->stop(m->state[i]);
    }
}

void modules_free(struct modules *m)
{
    for (size_t i = n_modules; i-- > 0;) {
        const struct module *module = module_table[i].module;
        if (m->state[i] != NULL && module->fini != NULL)
            module->fini(m->state[i]);
        free(m->state[i]);
    }
}
