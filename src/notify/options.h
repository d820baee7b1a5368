/* The [notify NAME] sections. */
#ifndef NOTIFY_OPTIONS_H
#define NOTIFY_OPTIONS_H

#include "config/config.h"

#define CONFIG_NOTIFY_NAME_MAX 63
#define CONFIG_NOTIFY_MAX      64 /* sections [notify NAME]: one bit each in a word */

enum config_notify_type { CONFIG_NOTIFY_MAIL, CONFIG_NOTIFY_WEBHOOK, CONFIG_NOTIFY_EXEC, CONFIG_NOTIFY_SYSLOG };
enum config_notify_format { CONFIG_FORMAT_JSON, CONFIG_FORMAT_SLACK, CONFIG_FORMAT_MATRIX, CONFIG_FORMAT_ALERTMANAGER };

struct config_notify { /* [notify NAME]; texts are NULL where nothing is given */
    char name[CONFIG_NOTIFY_NAME_MAX + 1];
    enum config_notify_type type;
    char *url; /* webhook */
    enum config_notify_format format;
    char *server; /* mail: "smtp.example.com:587", "smtps://smtp.example.com"; NULL: this host. syslog: its socket */
    bool has_tls; /* of a mail server */
    char *to[CONFIG_LIST_MAX];
    size_t n_to;
    char *from;
    /* of mail and webhook; with a file `password` is its first line */
    char *user, *password, *password_file;
    char *secret, *secret_file; /* signs what a webhook gets; likewise */
    char *ca_file;              /* PEM; NULL: the system's trust store */
    char *command;              /* exec: absolute path and arguments, split at blanks; no shell */
    char *services[CONFIG_LIST_MAX], *tags[CONFIG_LIST_MAX]; /* names, and patterns with '*' */
    size_t n_services, n_tags;                               /* 0: all */
    uint32_t events;                                         /* a bit for each of config_event_words */
    unsigned severity;                                       /* index of config_severity_words: the least one */
    uint32_t group_ms, repeat_ms;
    struct config_hours {
        uint16_t from, to;
    } quiet; /* minutes of the day, local time; the same: never */
};

/* As an operator writes them, in the order of enum notice_kind and enum notice_severity; each ends with NULL. */
extern const char *const config_event_words[], *const config_severity_words[];

extern const struct config_section notify_section;

/* Returns an array of notify_config_count() sections. */
static inline const struct config_notify *notify_config(const struct config *c)
{
    return config_values(c, &notify_section)->items;
}

static inline size_t notify_config_count(const struct config *c)
{
    return config_values(c, &notify_section)->n;
}

#endif
