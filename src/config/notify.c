/* Sections [notify NAME]: types of values that only they have, and what must hold between their keys. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "config/option.h"
#include "config/verify.h"

#define URL_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~:/?#[]@!$&'()*+,;=%" /* RFC 3986 */
#define DAY_MIN   (24 * 60)

const char *const config_event_words[] = {"critical", "expired", "flapping", "passing",  "gone",
                                          "empty",    "back",    "degraded", "restored", NULL},
                  *const config_severity_words[] = {"info", "warning", "critical", NULL};

/* ── words of a list, one bit each; none is all ── */

static int word_each(const struct option *row, const char *element, size_t i, void *base, struct err *e)
{
    uint32_t *field = option_field(row, base);
    unsigned word;
    int rc = option_word_index(row, element, &word, e);
    if (rc == 0)
        *field |= UINT32_C(1) << word;
    return rc;
}

static int words_set(const struct option *row, const char *value, void *base, struct err *e)
{
    size_t n;
    uint32_t *field = option_field(row, base);
    *field = value[0] != '\0' ? 0 : UINT32_MAX;
    return option_list(row, value, base, word_each, &n, e);
}

/* ── hours of the day ── */

static bool minute_parse(const char *text, uint16_t *out)
{
    if (strspn(text, "0123456789") != 2 || text[2] != ':' || strspn(text + 3, "0123456789") != 2)
        return false;
    int hour = (text[0] - '0') * 10 + text[1] - '0', minute = (text[3] - '0') * 10 + text[4] - '0';
    *out = (uint16_t)(hour * 60 + minute);
    return minute < 60 && *out < DAY_MIN;
}

static int hours_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct config_hours *hours = option_field(row, base);
    *hours = (struct config_hours){.from = 0};
    if (value[0] == '\0')
        return 0;
    if (strlen(value) != strlen("22:00-07:00") || value[5] != '-' || !minute_parse(value, &hours->from) ||
        !minute_parse(value + 6, &hours->to) || hours->from == hours->to)
        return err_set(e, ERR_BADARG, "\"%.40s\" should be two times of the day, as 22:00-07:00", value);
    return 0;
}

/* ── texts with a form ── */

static void text_clear(const struct option *row, void *base)
{
    option_text.clear(row, base);
}

static void texts_clear(const struct option *row, void *base)
{
    option_texts.clear(row, base);
}

/* A password in it would be shown where hosts are: the section has keys for user and password. */
static int url_set(const struct option *row, const char *value, void *base, struct err *e)
{
    char host[CONFIG_HOST_MAX + sizeof(":65535")];
    const char *at = strstr(value, "://");
    size_t len = at != NULL ? strcspn(at + 3, "/?#") : 0;
    uint16_t port;
    if (value[0] == '\0')
        return option_text.set(row, value, base, e);
    if (strncmp(value, "http://", 7) != 0 && strncmp(value, "https://", 8) != 0)
        return err_set(e, ERR_BADARG, "\"%.40s\" should begin with http:// or https://", value);
    (void)snprintf(host, sizeof(host), "%.*s", (int)len, at + 3);
    if (value[strspn(value, URL_CHARS)] != '\0')
        return err_set(e, ERR_BADARG, "it has a character that a URL writes as %%XX");
    if (len >= sizeof(host) || option_host(host, &len, &port) != 0)
        return err_set(e, ERR_BADARG, "it should go on with host or host:port; a user has a key of its own");
    return option_text.set(row, value, base, e);
}

/* "smtp.example.com:587", "smtps://smtp.example.com", "/dev/log" */
static int server_set(const struct option *row, const char *value, void *base, struct err *e)
{
    const char *at = value;
    size_t len;
    uint16_t port;
    if (strncmp(at, "smtp://", 7) == 0)
        at += 7;
    else if (strncmp(at, "smtps://", 8) == 0)
        at += 8;
    if (at[0] != '\0' && value[0] != '/' && option_host(at, &len, &port) != 0)
        return err_set(e, ERR_BADARG, "\"%.60s\" should be host:port, as smtp.example.com:587, or smtps://host", value);
    return option_text.set(row, value, base, e);
}

/* "ops@example.com", or "root" for a user of this host: nothing that could end a header, or be an option of
 * sendmail. */
static int address_check(const char *text, struct err *e)
{
    bool is_good = text[0] != '-';
    for (const char *c = text; *c != '\0'; c++)
        is_good = is_good && *c > ' ' && *c <= '~' && strchr("<>()[]\\,;:\"", *c) == NULL;
    return is_good ? 0 : err_set(e, ERR_BADARG, "\"%.60s\" should be a mail address, as ops@example.com", text);
}

static int mail_set(const struct option *row, const char *value, void *base, struct err *e)
{
    int rc = address_check(value, e);
    return rc == 0 ? option_text.set(row, value, base, e) : rc;
}

static int mails_set(const struct option *row, const char *value, void *base, struct err *e)
{
    int rc = option_texts.set(row, value, base, e);
    char *const *texts = option_field(row, base);
    for (size_t i = 0; rc == 0 && i < CONFIG_LIST_MAX && texts[i] != NULL; i++)
        rc = address_check(texts[i], e);
    return rc;
}

const struct option_type option_words = {"words", words_set, NULL, NULL};
const struct option_type option_hours = {"hours", hours_set, NULL, NULL};
const struct option_type option_url = {"URL", url_set, NULL, text_clear};
const struct option_type option_server = {"server", server_set, NULL, text_clear};
const struct option_type option_mail = {"address", mail_set, NULL, text_clear};
const struct option_type option_mails = {"addresses", mails_set, NULL, texts_clear};

/* ── rules ── */

static int refuse(const struct draft *d, const struct draft_section *s, const char *key, const char *why, struct err *e)
{
    return draft_refuse(d, s, option_find("notify", key), ERR_BADARG, why, e);
}

/* A key that does nothing where it stands is a mistake: mostly the type is. */
static int verify_keys(const struct draft *d, const struct draft_section *s, enum config_notify_type type,
                       struct err *e)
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
        const char *why;
    } uses[] = {
        {"url", HOOK, "it belongs to type = webhook"},
        {"format", HOOK, "it belongs to type = webhook"},
        {"secret", HOOK, "it belongs to type = webhook"},
        {"secret_file", HOOK, "it belongs to type = webhook"},
        {"to", MAIL, "it belongs to type = mail"},
        {"from", MAIL, "it belongs to type = mail"},
        {"tls", MAIL, "it belongs to type = mail"},
        {"server", MAIL | LOG, "it belongs to type = mail, or syslog"},
        {"command", MAIL | EXEC, "it belongs to type = exec, or mail"},
        {"user", MAIL | HOOK, "it belongs to type = mail, or webhook"},
        {"password", MAIL | HOOK, "it belongs to type = mail, or webhook"},
        {"password_file", MAIL | HOOK, "it belongs to type = mail, or webhook"},
        {"ca_file", MAIL | HOOK, "it belongs to type = mail, or webhook"},
    };
    for (size_t i = 0; i < sizeof(uses) / sizeof(uses[0]); i++)
        if ((uses[i].types & 1 << type) == 0 && s->settings[option_find("notify", uses[i].key) - s->rows].value != NULL)
            return refuse(d, s, uses[i].key, uses[i].why, e);
    return 0;
}

static int verify_one(const struct draft *d, const struct draft_section *s, const struct config_notify *n,
                      struct err *e)
{
    if (s->settings[option_find("notify", "type") - s->rows].value == NULL)
        return refuse(d, s, "type", "it must be given: mail, webhook, exec or syslog", e);
    if (n->type == CONFIG_NOTIFY_MAIL && n->n_to == 0)
        return refuse(d, s, "to", "mail needs somebody who gets it, as ops@example.com", e);
    if (n->type == CONFIG_NOTIFY_WEBHOOK && n->url == NULL)
        return refuse(d, s, "url", "a webhook needs its address, as https://hooks.example.com/rollcall", e);
    if (n->type == CONFIG_NOTIFY_EXEC && n->command == NULL)
        return refuse(d, s, "command", "exec needs a program, as /usr/local/bin/page-somebody", e);
    if (n->server != NULL && (n->server[0] == '/') != (n->type == CONFIG_NOTIFY_SYSLOG))
        return refuse(d, s, "server",
                      "of mail it is a host, as smtp.example.com:587, and of syslog a socket, as /dev/log", e);
    if (n->type == CONFIG_NOTIFY_MAIL && n->server != NULL && n->command != NULL)
        return refuse(d, s, "command", "server is there, too; which of them takes the mail?", e);
    if (n->user != NULL && n->password == NULL && n->password_file == NULL)
        return refuse(d, s, "user", "it needs its password, or better password_file", e);
    if (n->password != NULL && n->password_file != NULL)
        return refuse(d, s, "password_file", "password is there, too", e);
    if (n->secret != NULL && n->secret_file != NULL)
        return refuse(d, s, "secret_file", "secret is there, too", e);
    return verify_keys(d, s, n->type, e);
}

int config_verify_notify(const struct draft *d, const struct config *c, struct err *e)
{
    int rc = 0;
    for (size_t i = 0, k = 0; rc == 0 && i < d->n_sections; i++)
        if (d->sections[i]->section->kind == SECTION_NOTIFY)
            rc = verify_one(d, d->sections[i], &c->notify[k++], e);
    return rc;
}
