/* Declares the options that say where and when alerts are sent, the [notify NAME] sections of the configuration. */
#ifndef CONTROL_NOTIFY_OPTIONS_H
#define CONTROL_NOTIFY_OPTIONS_H

#include "platform/config/config.h"

#define TRANSFER_TIMEOUT_S 30  /* covers a whole webhook request, or SMTP up to authentication */
#define MAIL_TIMEOUT_S     120 /* for the rest; spam filters are slow, and a timeout would duplicate the mail */

#define CONFIG_NOTIFY_NAME_MAX 63
#define CONFIG_NOTIFY_MAX      64 /* maximum notifiers; each needs one bit of a 64-bit mask */

enum config_notify_type { CONFIG_NOTIFY_MAIL, CONFIG_NOTIFY_WEBHOOK, CONFIG_NOTIFY_EXEC, CONFIG_NOTIFY_SYSLOG };
enum config_notify_format {
    CONFIG_FORMAT_JSON,
    CONFIG_FORMAT_SLACK,
    CONFIG_FORMAT_MATRIX,
    CONFIG_FORMAT_ALERTMANAGER,
    CONFIG_FORMAT_DINGTALK, /* The robots come last. */
    CONFIG_FORMAT_WECOM,
    CONFIG_FORMAT_FEISHU,
};

struct config_notify { /* one [notify NAME] section; unset strings are NULL */
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    enum config_notify_type type;
    char *url; /* webhook URL */
    enum config_notify_format format;
    char *meta;   /* the metadata keys that a webhook receives */
    char *server; /* mail server ("host:587", "smtps://host"; NULL for localhost), or syslog socket path */
    bool has_tls; /* use TLS to the mail server */
    char *to[CONFIG_LIST_MAX];
    size_t n_to;
    char *from;
    /* Credentials for mail and webhooks. The module reads `password` and `secret` from their files, and owns them. */
    char *user, *password, *password_file;
    char *secret, *secret_file; /* webhook signing key, and the file from which it is read */
    char *ca_file;              /* PEM file, or NULL for the system's trust store */
    char *command;              /* absolute path and arguments, split at spaces; run without a shell */
    char *services[CONFIG_LIST_MAX], *tags[CONFIG_LIST_MAX]; /* filters: names, or patterns with '*' */
    size_t n_services, n_tags;                               /* 0 disables the filter */
    uint32_t events;                                         /* bitmask of the event kinds to send */
    unsigned severity;                                       /* minimum severity to send (enum alert_severity) */
    uint32_t group_ms, repeat_ms;
    struct config_hours {
        uint16_t from, to;
    } quiet; /* quiet hours, in minutes since local midnight; disabled if from == to */
};

/* Returns true for a group robot of DingTalk, WeCom or Feishu. */
static inline bool is_robot(const struct config_notify *c)
{
    return c->format >= CONFIG_FORMAT_DINGTALK;
}

extern const struct option_type option_url; /* An HTTP or HTTPS URL without credentials. */
extern const struct config_section notify_section;

/* Returns a hash of the notifier's type and filters, which is the same on all hosts. */
uint32_t notify_config_hash(const struct config_notify *c);

/* Returns an array of notify_config_count() sections. */
static inline const struct config_notify *notify_config(const struct config *c)
{
    return config_values(c, &notify_section)->items;
}

static inline size_t notify_config_count(const struct config *c) /* Counts the [notify] sections. */
{
    return config_values(c, &notify_section)->n;
}

#endif
