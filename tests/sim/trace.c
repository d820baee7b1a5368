#include "tests/sim/trace.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *const names[N_TOPICS] = {
    "grant", "keepalive", "revoke", "txn",  "read",  "range",  "member", "compact", "watch", "log",  "update",
    "kv",    "ping",      "proxy",  "send", "probe", "change", "nodes",  "daemon",  "alert", "disk", "="};

enum topic topic_parse(const char *name)
{
    for (enum topic topic = 0; topic < N_TOPICS; topic++)
        if (strcmp(name, names[topic]) == 0)
            return topic;
    fprintf(stderr, "unknown topic \"%s\"\n", name);
    exit(99);
}

static void print(struct trace *t, enum topic topic, const char *text)
{
    buf_printf(&t->out, "%4" PRIu64 ".%03" PRIu64 "  %s", t->now_ms / 1000, t->now_ms % 1000, names[topic]);
    if (text[0] != '\0')
        buf_printf(&t->out, " %s", text);
    buf_putc(&t->out, '\n');
}

void trace(struct trace *t, enum topic topic, const char *format, ...)
{
    char text[1024];
    va_list args;
    if (t->levels[topic] == TRACE_COUNTED)
        t->counts[topic]++;
    if (t->levels[topic] != TRACE_SHOWN && topic != TOPIC_RESULT)
        return;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    print(t, topic, text);
}

void trace_counts(struct trace *t)
{
    char text[32];
    for (enum topic topic = 0; topic < N_TOPICS; topic++) {
        if (t->counts[topic] == 0)
            continue;
        (void)snprintf(text, sizeof(text), "x %u", t->counts[topic]);
        print(t, topic, text);
        t->counts[topic] = 0;
    }
}
