#include "control/notify/options.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/typed.h"
#include "base/xalloc.h"
#include "control/alerts/alert_event.h"
#include "platform/config/option.h"

#define AT(field)      .offset = offsetof(struct config_notify, field)
#define LIST_AT(field) AT(field), .count_offset = offsetof(struct config_notify, n_##field)
/* Characters allowed in a URL (RFC 3986). */
#define URL_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~:/?#[]@!$&'()*+,;=%"

/* ── keyword lists, stored as bitmasks; an empty list selects all ── */

/* Called for each element of a keyword list. Sets the keyword's bit in the option's mask, or returns an error if the
 * keyword is unknown. */
static int word_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    uint32_t *field = option_field(row, base);
    unsigned word;
    int rc = option_word_index(row, element, &word, e);
    if (rc == 0)
        *field |= UINT32_C(1) << word;
    return rc;
}

/* Parses a comma-separated list of keywords into the option's bitmask. An empty list sets all bits. */
static int words_set(const struct option *row, const char *value, void *base, struct err *e)
{
    size_t n;
    uint32_t *field = option_field(row, base);
    *field = 0;
    if (value[0] == '\0')
        *field = UINT32_MAX;
    return option_list(row, value, base, word_each, &n, e);
}

/* ── time ranges ── */

/* Parses HH:MM into minutes since midnight. Returns false if the text does not start with a valid time. */
static bool minute_parse(const char *text, uint16_t *out)
{
    uint64_t hour, minute;
    if (!number_parse_bytes(text, 2, 0, 23, &hour) || text[2] != ':')
        return false;
    if (!number_parse_bytes(text + 3, 2, 0, 59, &minute) || ascii_is_digit(text[5]))
        return false;
    *out = (uint16_t)(hour * 60 + minute);
    return true;
}

/* Parses HH:MM-HH:MM. The two times must differ. */
static bool range_parse(const char *text, struct config_hours *out)
{
    const size_t time_len = strlen("HH:MM");
    if (strlen(text) != strlen("HH:MM-HH:MM") || text[time_len] != '-')
        return false;
    if (!minute_parse(text, &out->from))
        return false;
    if (!minute_parse(text + time_len + 1, &out->to))
        return false;
    return out->from != out->to;
}

/* Parses a time range into the option's struct config_hours. An empty value leaves the field unchanged. */
static int hours_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (value[0] == '\0')
        return 0;
    if (!range_parse(value, option_field(row, base)))
        return err_set(e, ERR_BADARG, "invalid value \"%.40s\": expected a time range, such as 22:00-07:00", value);
    return 0;
}

/* ── URLs, servers and mail addresses ── */

static bool is_host_and_port(const char *text)
{
    size_t host_len;
    uint16_t port;
    return option_host(text, &host_len, &port) == 0;
}

/* Validates and stores an HTTP or HTTPS URL, or an empty value. Credentials in the URL are rejected, because messages
 * show its host part. Returns 0 or an error. */
static int url_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (value[0] == '\0')
        return option_text.set(row, value, base, e);

    const char *rest = ascii_after_prefix(value, "http://");
    if (rest == NULL)
        rest = ascii_after_prefix(value, "https://");
    if (rest == NULL)
        return err_set(e, ERR_BADARG, "invalid URL: must begin with http:// or https://"); /* It may be secret. */
    if (value[strspn(value, URL_CHARS)] != '\0')
        return err_set(e, ERR_BADARG, "the URL contains a character that must be encoded as %%XX");
    if (strlen(value) > row->max) /* The general message would quote it. */
        return err_set(e, ERR_BADARG, "the URL is too long: at most %llu bytes", (unsigned long long)row->max);

    char authority[CONFIG_HOST_MAX + sizeof(":65535")];
    size_t len = strcspn(rest, "/?#");
    CSTR_COPY_N(authority, rest, len);
    if (len >= sizeof(authority) || !is_host_and_port(authority))
        return err_set(e, ERR_BADARG,
                       "expected host or host:port after the scheme; put credentials in user and password_file");
    return option_text.set(row, value, base, e);
}

/* Validates and stores a mail server or syslog socket, such as "smtp.example.com:587", "smtps://smtp.example.com" or
 * "/dev/log". Accepts an empty value. Returns 0 or an error. */
static int server_set(const struct option *row, const char *value, void *base, struct err *e)
{
    const char *host = ascii_after_prefix(value, "smtp://");
    if (host == NULL)
        host = ascii_after_prefix(value, "smtps://");
    if (host == NULL)
        host = value;
    bool is_socket_path = value[0] == '/';
    if (host[0] != '\0' && !is_socket_path && !is_host_and_port(host))
        return err_set(
            e, ERR_BADARG,
            "invalid mail server \"%.60s\": expected host:port, such as smtp.example.com:587, or smtps://host", value);
    return option_text.set(row, value, base, e);
}

/* Accepts "ops@example.com" or a local user such as "root". Rejects anything that could inject a mail header or a
 * sendmail option. */
static int address_check(const char *text, struct err *e)
{
    bool is_valid = text[0] != '-';
    for (const char *c = text; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~' || strchr("<>()[]\\,;:\"", *c) != NULL)
            is_valid = false;
    if (!is_valid)
        return err_set(e, ERR_BADARG, "invalid value \"%.60s\": expected a mail address, such as ops@example.com",
                       text);
    return 0;
}

/* The part before an @ is up to the receiving host. */
static int mail_vet(const struct option *row, const char *address, size_t i, void *base, struct err *e)
{
    const char *at = strrchr(address, '@');
    if (at != NULL)
        return option_domain_vet(row, at + 1, i, base, e);
    return typed_name_check(address, strlen(address), "+", "user name", e);
}

static int mail_set(const struct option *row, const char *value, void *base, struct err *e)
{
    int rc = address_check(value, e);
    if (rc != 0)
        return rc;
    return option_text.set(row, value, base, e);
}

/* Stores a list of mail addresses and then validates each. After an error, the list remains stored. */
static int mails_set(const struct option *row, const char *value, void *base, struct err *e)
{
    int rc = option_texts.set(row, value, base, e);
    if (rc != 0)
        return rc;
    char *const *texts = option_field(row, base);
    for (size_t i = 0; i < CONFIG_LIST_MAX && texts[i] != NULL; i++) {
        rc = address_check(texts[i], e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static int patterns_set(const struct option *row, const char *value, void *base, struct err *e)
{
    return option_texts.set(row, value, base, e);
}

static int service_vet(const struct option *row, const char *pattern, size_t i, void *base, struct err *e)
{
    char name[SERVICE_NAME_MAX + 1];
    CSTR_COPY(name, pattern);
    return config_pattern_check(option_shorten_service(base, name) ? name : pattern, base, e);
}

/* Adds the service for each DNS name. The name stays if there is room, because a service that is older than the domain
 * can have it. */
static void shorten_services(struct config_notify *n, const struct config *c)
{
    for (size_t i = 0; i < n->n_services; i++) {
        char name[SERVICE_NAME_MAX + 1];
        CSTR_COPY(name, n->services[i]);
        if (!option_shorten_service(c, name))
            continue;
        if (n->n_services < CONFIG_LIST_MAX)
            n->services[n->n_services++] = xstrdup(name);
        else
            strcpy(n->services[i], name);
    }
}

/* Adds each word of a tag that has spaces. The tag itself stays, because an instance's tags are free text. */
static void split_tags(struct config_notify *n)
{
    for (size_t i = 0; i < n->n_tags; i++) {
        char words[INSTANCE_ID_MAX + 1], *rest = NULL;
        CSTR_COPY(words, n->tags[i]);
        for (char *word = strtok_r(words, " \t", &rest); word != NULL; word = strtok_r(NULL, " \t", &rest))
            if (strcmp(word, n->tags[i]) != 0 && n->n_tags < CONFIG_LIST_MAX)
                n->tags[n->n_tags++] = xstrdup(word);
    }
}

static bool server_is_portable(const char *value)
{
    return value[0] != '/';
}

static const struct option_type option_patterns = {"list", .set = patterns_set, .clear = option_texts_clear,
                                                   .is_portable = option_always_portable, .vet = option_visible_vet};
static const struct option_type option_services = {"list",
                                                   .set = patterns_set,
                                                   .clear = option_texts_clear,
                                                   .is_portable = option_always_portable,
                                                   .vet = service_vet,
                                                   .is_name_list = true};
static const struct option_type option_words = {"words", .set = words_set, .is_portable = option_always_portable};
static const struct option_type option_hours = {"hours", .set = hours_set, .is_portable = option_always_portable};
const struct option_type option_url = {"URL", .set = url_set, .clear = option_text_clear,
                                       .is_portable = option_always_portable};
static const struct option_type option_server = {"server", .set = server_set, .clear = option_text_clear,
                                                 .is_portable = server_is_portable};
static const struct option_type option_mail = {"address", .set = mail_set, .vet = mail_vet, .clear = option_text_clear,
                                               .is_portable = option_always_portable};
static const struct option_type option_mails = {"addresses", .set = mails_set, .vet = mail_vet,
                                                .clear = option_texts_clear, .is_portable = option_always_portable};

/* ── section validation ── */

/* Rejects keys that have no effect with this type, because they usually mean that the type is wrong. */
static int verify_keys(const struct ini_section *s, enum config_notify_type type, struct err *e)
{
    enum {
        MAIL = 1 << CONFIG_NOTIFY_MAIL,
        HOOK = 1 << CONFIG_NOTIFY_WEBHOOK,
        EXEC = 1 << CONFIG_NOTIFY_EXEC,
        LOG = 1 << CONFIG_NOTIFY_SYSLOG
    };
    static const struct {
        const char *key;
        int types;
        const char *names;
    } uses[] = {
        {"url", HOOK, "webhook"},
        {"format", HOOK, "webhook"},
        {"meta", HOOK, "webhook"},
        {"secret_file", HOOK, "webhook"},
        {"to", MAIL, "mail"},
        {"from", MAIL, "mail"},
        {"tls", MAIL, "mail"},
        {"server", MAIL | LOG, "mail or syslog"},
        {"command", MAIL | EXEC, "exec or mail"},
        {"user", MAIL | HOOK, "mail or webhook"},
        {"password_file", MAIL | HOOK, "mail or webhook"},
        {"ca_file", MAIL | HOOK, "mail or webhook"},
    };

    for (size_t i = 0; i < ARRAY_LEN(uses); i++)
        if ((uses[i].types & 1 << type) == 0 && ini_value(s, uses[i].key) != NULL)
            return ini_error(s, uses[i].key, e, "only valid with type = %s", uses[i].names);
    return 0;
}

/* Validates a parsed [notify] section: it must have the options that its type requires, and none that conflict. Returns
 * 0 or the first error. */
static int finish(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_notify *n = s->values;
    shorten_services(n, c);
    split_tags(n);
    if (ini_value(s, "type") == NULL)
        return ini_error(s, "type", e, "missing notifier type: expected mail, webhook, exec or syslog");
    if (n->type == CONFIG_NOTIFY_MAIL && n->n_to == 0)
        return ini_error(s, "to", e, "type = mail requires a recipient, such as ops@example.com");
    if (n->type == CONFIG_NOTIFY_WEBHOOK && n->url == NULL)
        return ini_error(s, "url", e, "type = webhook requires a URL, such as https://hooks.example.com/rollcall");
    if (n->type == CONFIG_NOTIFY_EXEC && n->command == NULL)
        return ini_error(s, "command", e, "type = exec requires a program, such as /usr/local/bin/page-oncall");

    bool needs_path = n->type == CONFIG_NOTIFY_SYSLOG;
    bool has_path = n->server != NULL && n->server[0] == '/';
    if (n->server != NULL && has_path != needs_path)
        return ini_error(
            s, "server", e,
            "expected a host for type = mail (smtp.example.com:587) or a socket for type = syslog (/dev/log)");
    if (n->type == CONFIG_NOTIFY_MAIL && n->server != NULL && n->command != NULL)
        return ini_error(s, "command", e, "cannot be combined with the server option; remove one of them");
    if (n->user != NULL && n->password_file == NULL)
        return ini_error(s, "user", e, "requires password_file");

    return verify_keys(s, n->type, e);
}

static int check_name(const char *name, struct err *e)
{
    return option_name_check(name, CONFIG_NOTIFY_NAME_MAX, "a notifier", e);
}

/* Copies the name of a new [notify NAME] section into its values. Fails if there are too many such sections. */
static int init(const struct ini_section *s, struct config *c, struct err *e)
{
    struct config_notify *n = s->values;
    strcpy(n->name, s->name);
    if (notify_config_count(c) > CONFIG_NOTIFY_MAX)
        return ini_error(s, NULL, e, "too many notifiers: at most %d", CONFIG_NOTIFY_MAX);
    return 0;
}

static const char *const notify_type_words[] = {"mail", "webhook", "exec", "syslog", NULL};
static const char *const notify_format_words[] = {"json",     "slack", "matrix", "alertmanager",
                                                  "dingtalk", "wecom", "feishu", NULL};

static const struct option options[] = {
    {"notify", "type", &option_choice, AT(type), .words = notify_type_words, .sharing = OPTION_SHARED,
     .help = "Delivery method for notifications: mail, webhook (an HTTP request), exec (a local program) or syslog."},
    {"notify", "url", &option_url, AT(url), .max = 2000, .sharing = OPTION_SHARED_SECRET,
     .help = "HTTP or HTTPS URL to which a webhook notifier sends its notifications."},
    {"notify", "format", &option_choice, AT(format), .value = "json", .words = notify_format_words,
     .sharing = OPTION_SHARED,
     .help = "Payload format of a webhook: json (the native format, with all details), slack (also for Mattermost and "
             "compatible services), matrix (a Matrix room message), alertmanager (Alertmanager API v2), or dingtalk, "
             "wecom or feishu (a group robot; feishu also for Lark)."},
    {"notify", "meta", &option_keys, AT(meta), .value = "", .max = CONFIG_TXT_META_MAX, .sharing = OPTION_SHARED,
     .help = "Metadata keys that a webhook receives in the format json, separated by commas, or * for all. If empty, "
             "it receives none, because some programs register passwords there."},
    {"notify", "server", &option_server, AT(server), .value = "", .max = 300, .sharing = OPTION_SHARED,
     .help = "For type = mail, the SMTP server as host:port, or smtps://host for implicit TLS (usually port 465). If "
             "empty, the mail server on this host is used. For type = syslog, "
             "the path of the syslog socket, by default /dev/log."},
    {"notify", "tls", &option_yesno, AT(has_tls), .value = "yes", .sharing = OPTION_SHARED,
     .help = "Whether mail delivery requires STARTTLS and a valid server certificate. A mail server on this host is "
             "exempt. With no, the mail and any password are sent unencrypted."},
    {"notify", "to", &option_mails, LIST_AT(to), .value = "", .max = 254, .sharing = OPTION_SHARED,
     .help = "Recipient addresses of notification mail."},
    {"notify", "from", &option_mail, AT(from), .value = "", .max = 254, .sharing = OPTION_SHARED,
     .help = "Sender address of notification mail. If empty, the sender is rollcall at the recipient's domain."},
    {"notify", "user", &option_phrase, AT(user), .value = "", .max = 254, .sharing = OPTION_SHARED,
     .help = "User name for authentication with the mail server or webhook. If a webhook has a password but no user, "
             "the password is sent as a bearer token."},
    {"notify", "password_file", &option_path, AT(password_file), .value = "", .max = PATH_BYTES,
     .sharing = OPTION_SHARED_CONTENT, .help = "File whose first line is the password for the mail server or webhook."},
    {"notify", "secret_file", &option_path, AT(secret_file), .value = "", .max = PATH_BYTES,
     .sharing = OPTION_SHARED_CONTENT,
     .help = "File whose first line is the key used to sign webhook requests with HMAC-SHA256, so that the receiver "
             "can verify the sender. For a robot of DingTalk or Feishu, it is the robot's signing secret."},
    {"notify", "ca_file", &option_path, AT(ca_file), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the CA certificates used to verify the mail server or webhook."},
    {"notify", "command", &option_path, AT(command), .value = "", .max = 4000,
     .help = "Absolute path of the notification program, followed by its arguments, separated by spaces. No shell is "
             "used. For type = mail, it is a sendmail-compatible program, such as /usr/bin/msmtp, that is used "
             "instead of an SMTP server. Most sendmail programs need setuid or setgid privileges, which [server] "
             "sandbox prevents."},
    {"notify", "services", &option_services, LIST_AT(services), .value = "", .max = SERVICE_NAME_MAX,
     .sharing = OPTION_SHARED,
     .help = "Services whose alerts this notifier receives, by their names or their DNS names. "
             "In a name, * matches any sequence of characters. If empty, "
             "the notifier receives alerts for all services and for the server itself."},
    {"notify", "tags", &option_patterns, LIST_AT(tags), .value = "", .max = INSTANCE_ID_MAX, .sharing = OPTION_SHARED,
     .help = "Restricts this notifier to instances that have one of these tags, and to services that have such an "
             "instance. If empty, alerts are not filtered by tag."},
    {"notify", "events", &option_words, AT(events), .value = "", .words = alert_kind_words, .sharing = OPTION_SHARED,
     .help = "Events that this notifier receives: critical (an instance failed its health checks), expired (its lease "
             "expired), crashed (its container or its program under `rollcall run` crashed), "
             "flapping (it is suppressed because its health changes too often), passing (it recovered), "
             "removed (a failed instance or service was removed, replaced or dismissed), service_down (a service has "
             "no healthy instance), service_up (the service recovered), shortage (a service has fewer healthy "
             "instances than min_instances, or none with a check tag that one had), degraded (the server has a problem "
             "with its store, etcd, a node or a certificate, or a host is silent) and restored (that problem or a "
             "shortage is resolved). If empty, all events are sent. A recovery is sent "
             "only to notifiers that received the original alert."},
    {"notify", "severity", &option_choice, AT(severity), .value = "info", .words = alert_severity_words,
     .sharing = OPTION_SHARED,
     .help = "Minimum severity of the alerts that this notifier receives. An alert is critical if a service has no "
             "healthy instance or registrations fail. It is a warning if other instances or nodes compensate for the "
             "failure."},
    {"notify", "group_wait", &option_duration, AT(group_ms), .value = "30s", .max = HOUR, .sharing = OPTION_SHARED,
     .help = "Time for which events are collected before they are sent as one notification. An alert that resolves "
             "within this time is not sent. 0 sends alerts immediately."},
    {"notify", "repeat_interval", &option_duration, AT(repeat_ms), .value = "4h", .max = 30 * DAY,
     .sharing = OPTION_SHARED,
     .help = "Interval at which notifications for unresolved alerts are repeated. 0 disables these reminders."},
    {"notify", "quiet_hours", &option_hours, AT(quiet), .value = "", .sharing = OPTION_SHARED,
     .help = "Daily period, as HH:MM-HH:MM in the host's time zone, during which only critical alerts and their "
             "recoveries are sent. Other alerts are sent when the period ends, if they are still active. If empty, "
             "there are no quiet hours."},
};

const struct config_section notify_section = {
    "notify",
    OPTIONS(options),
    .size = sizeof(struct config_notify),
    .sample_name = "ops",
    .check_name = check_name,
    .init = init,
    .finish = finish,
    .help = "Defines a notifier: a destination for alerts, reminders and recovery notifications. The type option "
            "determines which other options apply. See NOTIFICATIONS."};

static uint64_t hash_texts(uint64_t hash, char *const *texts, size_t n)
{
    for (size_t i = 0; i < n; i++)
        hash = hash_text(texts[i], hash);
    return hash_bytes("", 1, hash); /* It separates the lists. */
}

uint32_t notify_config_hash(const struct config_notify *c)
{
    char numbers[64];
    int len = snprintf(numbers, sizeof(numbers), "%d %" PRIu32 " %u", (int)c->type, c->events, c->severity);
    uint64_t hash = hash_bytes(numbers, (size_t)len, 0);
    hash = hash_texts(hash, c->services, c->n_services);
    return (uint32_t)hash_texts(hash, c->tags, c->n_tags);
}
