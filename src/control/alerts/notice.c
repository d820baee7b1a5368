/* Decides which changes enter the history as notices, and writes and reads their details. */
#include "control/alerts/notice.h"

#include <inttypes.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/utf8.h"
#include "control/alerts/tracker.h"
#include "model/registry/setting/summary.h"
#include "model/spec/attribute.h"

#define TEXT_SIGN   '='
#define NUMBER_SIGN '#'
#define KEY_LETTERS "abcdefghijklmnopqrstuvwxyz_"
#define KEY_SIZE    32

/* ── writing details ── */

static void put_text(void *details, const char *key, const char *text)
{
    if (text == NULL)
        return;
    struct buf *out = details;
    buf_puts(out, key);
    buf_putc(out, TEXT_SIGN);

    size_t start = out->len;
    buf_append(out, text, (size_t)utf8_fit(text, NOTICE_VALUE_MAX - 1));
    for (size_t i = start; i < out->len; i++)
        if (out->data[i] < ' ') /* It could end the detail or the saved line. */
            out->data[i] = ' ';
    buf_putc(out, '\t');
}

static void put_number(void *details, const char *key, uint64_t n)
{
    buf_printf(details, "%s%c%" PRIu64 "\t", key, NUMBER_SIGN, n);
}

/* Returns a writer for the details of a new notice. It takes only texts and numbers, and omits a null. */
static struct writer begin_details(struct alert_tracker *tracker, const char *name)
{
    static const struct writer_backend backend = {.text = put_text, .number = put_number};
    struct writer w = {.backend = &backend, .state = &tracker->details, .out = &tracker->details};
    buf_reset(w.out);
    writer_text(&w, "event", name);
    return w;
}

/* Adds the notice to the history, with the details that `w` has collected and with its author, who may be NULL. */
static void add_notice(struct alert_tracker *tracker, struct alert_event *notice, struct writer *w,
                       const struct actor *by)
{
    if (by != NULL) {
        writer_text(w, "token", by->token);
        writer_text(w, "client", by->client);
        writer_text(w, "interface", by->interface);
    }
    notice->details = buf_cstr(w->out);
    alert_record_unref(alert_history_add(tracker, notice, NULL));
}

/* ── settings ── */

void notice_setting(struct alert_tracker *tracker, const struct setting_change *x, uint64_t wall_us)
{
    char service[SERVICE_NAME_MAX + 1];
    struct setting_summary summary;
    if (x->actor == NULL || x->is_quiet || !alert_history_is_loaded(tracker))
        return;
    setting_summarize(x, &summary);

    struct alert_event notice = {.number = instance_event_number(x->revision), .wall_us = wall_us};
    struct writer w = begin_details(tracker, summary.event);
    if (setting_is_private(x->setting)) {
        notice.kind = NOTICE_PRIVATE;
        writer_text(&w, "name", x->setting->key);
        writer_text(&w, "rights", summary.rights[0] != '\0' ? summary.rights : NULL);
        writer_text(&w, "sections", summary.sections[0] != '\0' ? summary.sections : NULL);
        if (summary.version != 0)
            writer_number(&w, "version", summary.version);
    } else {
        notice.kind = NOTICE_OVERRIDE;
        notice.service = setting_service(x->setting, service)[0] != '\0' ? service : NULL;
        override_write_fields(&w, &summary.value.override);
    }
    add_notice(tracker, &notice, &w, x->actor);
}

/* ── instances ── */

static bool has_new_silence(const struct registry_change *x)
{
    bool is_rewritten = x->old_spec != NULL && x->new_spec != NULL && !x->is_removed;
    return is_rewritten && spec_is_silent(x->old_spec) != spec_is_silent(x->new_spec);
}

/* Returns the name for what has happened to a registered instance's health, if no alert will tell that. */
static const char *health_name(const struct registry_change *x, const struct onset *onset)
{
    bool was_healthy = instance_state_is_healthy(x->old_state);
    if (was_healthy && x->new_state == STATE_CRITICAL)
        return NOTICE_FAILING;
    if (onset->was_healthy && instance_state_is_healthy(x->new_state))
        return NOTICE_RECOVERED;
    return NULL;
}

/* Returns the name of the notice for a change, or NULL if it needs none. */
static const char *name_of(const struct registry_change *x, const struct onset *onset, bool has_alert)
{
    bool is_only_state = x->kind == CHANGE_STATE;
    const char *of_health = is_only_state && !has_alert ? health_name(x, onset) : NULL;
    if (of_health != NULL)
        return of_health;
    if (has_new_silence(x))
        return spec_is_silent(x->new_spec) ? NOTICE_SILENT : NOTICE_HEARD;
    if (is_only_state && x->old_state == x->new_state && x->has_new_finding) /* Only its grade is new. */
        return NULL;
    if (x->actor != NULL) /* Also beside an alert, which does not say who has reported the failure. */
        return change_kind_name(x->kind);

    bool is_loss = x->is_removed && x->kind != CHANGE_DEREGISTERED;
    bool is_in_alert = has_alert && (is_only_state || is_loss);
    bool is_unchanged = is_only_state ? x->old_state == x->new_state : x->kind == CHANGE_OVERRIDDEN;
    return is_in_alert || is_unchanged ? NULL : change_kind_name(x->kind);
}

static const char *reason_of(const struct registry_change *x, const char *name, char out[CHECKS_REASON_MAX])
{
    if (strcmp(name, NOTICE_SILENT) == 0)
        return "its client has stopped renewing it";
    if (x->new_state == STATE_DRAINING)
        return cstr_or_empty(drain_note_reason(instance_drain_note(x->instance)));
    bool is_unwell = x->new_state == STATE_CRITICAL || x->new_state == STATE_WARNING;
    return is_unwell && x->new_state != x->old_state && !x->is_removed ? change_health_reason(x, out) : "";
}

static void write_instance_details(struct writer *w, const struct registry_change *x, const struct instance_spec *spec)
{
    char address[ADDRESS_TEXT_MAX], tags[CHECK_TAGS_SIZE];
    writer_text(w, "address", spec_address(spec, address));
    writer_number(w, "port", spec->port);
    writer_text(w, "state", instance_state_name(x->new_state));
    if (x->old_state != x->new_state)
        writer_text(w, "old", instance_state_name(x->old_state));
    if (x->kind == CHANGE_TAGS)
        writer_text(w, "check_tags", spec_check_tags(spec, tags));
    if (x->kind == CHANGE_DEREGISTERED)
        writer_text(w, "host_name", attribute_text(spec, ATTRIBUTE_HOST_NAME));
}

void notice_instance(struct alert_tracker *tracker, const struct occasion *o, const struct registry_change *x,
                     const struct onset *onset, bool has_alert)
{
    char reason[CHECKS_REASON_MAX];
    if (x->is_quiet || !alert_history_is_loaded(tracker))
        return;
    const char *name = name_of(x, onset, has_alert);
    if (name == NULL)
        return;

    struct alert_event notice = {.number = instance_event_number(x->revision),
                                 .wall_us = o->wall_us,
                                 .since_us = onset->since_us,
                                 .kind = NOTICE_INSTANCE,
                                 .service = o->name,
                                 .subject = o->spec->id,
                                 .reason = reason_of(x, name, reason)};
    struct writer w = begin_details(tracker, name);
    write_instance_details(&w, x, o->spec);
    if (onset_may_be_outage(o->service))
        writer_number(&w, "down_since_us", onset_of_service(tracker, o));
    add_notice(tracker, &notice, &w, x->actor);
}

/* ── reading details ── */

struct detail {
    char key[KEY_SIZE];
    char value[NOTICE_VALUE_MAX];
    bool is_number;
};

static bool is_sign(char c)
{
    return c == TEXT_SIGN || c == NUMBER_SIGN;
}

static char *copy_value(const char *value, const char *end, char out[NOTICE_VALUE_MAX])
{
    cstr_from_bytes(out, value, MIN((size_t)(end - value), NOTICE_VALUE_MAX - 1));
    return out;
}

/* Reads the next valid detail, and advances *at. A saved notice may have been edited. Returns false at the end. */
static bool next_detail(const char **at, struct detail *out)
{
    for (const char *end; (end = strchr(*at, '\t')) != NULL;) {
        const char *key = *at;
        size_t key_len = strspn(key, KEY_LETTERS);
        char sign = key[key_len];
        *at = end + 1;

        bool has_key = key_len > 0 && key_len < KEY_SIZE;
        if (!has_key || !is_sign(sign))
            continue;
        cstr_from_bytes(out->key, key, key_len);
        copy_value(key + key_len + 1, end, out->value);
        out->is_number = sign == NUMBER_SIGN;
        return true;
    }
    return false;
}

char *notice_detail(const struct alert_event *notice, const char *key, char out[NOTICE_VALUE_MAX])
{
    size_t key_len = strlen(key);
    const char *at = cstr_or_empty(notice->details);
    for (const char *end; (end = strchr(at, '\t')) != NULL; at = end + 1) {
        bool is_wanted = strncmp(at, key, key_len) == 0 && is_sign(at[key_len]);
        if (is_wanted)
            return copy_value(at + key_len + 1, end, out);
    }
    return strcpy(out, "");
}

bool notice_is(const struct alert_event *event, const char *name)
{
    char own[NOTICE_VALUE_MAX];
    return strcmp(notice_detail(event, "event", own), name) == 0;
}

bool notice_has_same_name(const struct alert_event *a, const struct alert_event *b)
{
    char name[NOTICE_VALUE_MAX];
    return notice_is(a, notice_detail(b, "event", name));
}

bool notice_is_about_health(const struct alert_event *notice)
{
    char name[NOTICE_VALUE_MAX];
    notice_detail(notice, "event", name);
    bool is_about_checks = strcmp(name, NOTICE_FAILING) == 0 || strcmp(name, NOTICE_RECOVERED) == 0;
    bool is_about_client = strcmp(name, NOTICE_SILENT) == 0 || strcmp(name, NOTICE_HEARD) == 0;
    return is_about_checks || is_about_client;
}

struct actor notice_actor(const struct alert_event *notice)
{
    char value[NOTICE_VALUE_MAX];
    struct actor by = {.token = ""};
    CSTR_COPY(by.token, notice_detail(notice, "token", value));
    CSTR_COPY(by.client, notice_detail(notice, "client", value));
    CSTR_COPY(by.interface, notice_detail(notice, "interface", value));
    return by;
}

void notice_write(struct writer *w, const struct alert_event *notice)
{
    char token[NOTICE_VALUE_MAX];
    bool is_by_client = notice_detail(notice, "token", token)[0] != '\0';
    writer_text(w, "severity", is_by_client ? "audit" : "notice");
    if (notice->kind == NOTICE_INSTANCE) {
        writer_text(w, "service", notice->service);
        writer_text(w, "id", notice->subject);
    }

    struct detail detail;
    for (const char *at = notice->details; next_detail(&at, &detail);)
        if (detail.is_number)
            writer_number(w, detail.key, number_at_start(detail.value));
        else
            writer_text(w, detail.key, detail.value);

    if (notice->reason[0] != '\0')
        writer_text(w, "reason", notice->reason);
    writer_number(w, "number", notice->number);
    writer_number(w, "time_us", notice->wall_us);
    if (notice_is(notice, NOTICE_RECOVERED)) {
        writer_number(w, "since_us", alert_event_onset(notice));
        writer_number(w, "duration_ms", (notice->wall_us - alert_event_onset(notice)) / 1000);
    }
}
