/* Parses a health check definition (check spec), which is a single string:
 *
 *     http://:8080/healthz   http://:8080/slow interval=10s timeout=5s rise=2 fall=3 expect=200
 *     tcp://:8080 interval=5s   ttl 15s remove=10m   script:NAME interval=30s   grpc://:9000/service timeout=1s
 *     https://user:password@:8443/ method=POST header="Content-Type: text/plain" body=ping expect=2xx match=pong
 *
 * Option values may be quoted (base/text/quote.h). The input comes from the network and is fully validated. */
#ifndef MODEL_SPEC_CHECK_SPEC_H
#define MODEL_SPEC_CHECK_SPEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

#define CHECK_SPEC_TEXT_MAX   4096  /* Maximum size of a spec in bytes, including the NUL. */
#define CHECKS_TEXT_MAX       32768 /* Maximum for all specs of an instance, which bounds its stored record. */
#define CHECK_HOST_MAX        254
#define CHECK_PATH_MAX        2048
#define CHECK_EXCERPT_MAX     255 /* Maximum bytes of a response body in check output. */
#define CHECK_LABEL_MAX       81
#define CHECK_SCRIPT_NAME_MAX 63
#define CHECK_DELEGATED       "agent:" /* followed by CHECK_DELEGATED_CHARS; see check_spec.is_delegated */
#define CHECK_OF_CONTAINER    CHECK_DELEGATED "health"   /* what the agent knows of a container's health */
#define CONTAINER_RUNS        "the container is running" /* its output if it passes without a HEALTHCHECK */
#define CHECK_DELEGATED_CHARS "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-._:/[]"
#define CHECK_PROBE_HEADER    "Rollcall-Probe" /* marks every HTTP probe, so that the HTTP API can reject its writes */
#define CHECK_DURATION_MAX_MS (49U * 24 * 3600 * 1000) /* of an interval, a TTL or `remove` */
#define CHECK_INTERVAL_MIN_MS 100
#define CHECK_DAY_MS          (24 * 3600 * 1000)
/* The interval of an adaptive check. With the 4 s that timeouts must last, a silent instance is removed within 6 s. */
#define CHECK_ADAPTIVE_INTERVAL_MS 1500
#define CHECK_DEFAULT_INTERVAL_MS  10000 /* The interval of other checks that set none. */
#define CHECK_DEFAULT_TIMEOUT_MS   10000
#define CHECK_SHORT_TIMEOUT_MS     2000 /* For a probe of an adaptive check whose failure can only move traffic. */

/* The check of the address and port that DNS gives (control/health/io/port_check.h). It yields to the service's
 * default check. The second form is served without waiting for a report. */
#define CHECK_OF_PORT      "agent:port"
#define CHECK_OF_OPEN_PORT CHECK_OF_PORT " initial=passing"
bool check_is_of_port(const char *text);

#define START_ALLOWANCE_MS 60000 /* How long a new instance may take to become healthy without raising an alert. */

/* Ordered by increasing severity. The worst check determines the health of the instance. */
enum check_status { CHECK_NONE, CHECK_PASSING, CHECK_WARNING, CHECK_CRITICAL };

enum __attribute__((packed)) check_type {
    CHECK_HTTP,
    CHECK_HTTPS,
    CHECK_TCP,
    CHECK_SCRIPT,
    CHECK_TTL,
    CHECK_GRPC,
    CHECK_GRPCS,
    CHECK_TLS,
    CHECK_UDP
};

/* A parsed check. There may be a million, so its strings, which are never NULL, are in the buffer of the
 * parser's caller. To copy a check, parse its text again. String options have no member; see check_option. */
struct check_spec {
    /* The source text with white space normalized. Two specs are the same check if their texts are equal. */
    const char *text;
    const char *host; /* Target host, or "" for the instance's address. IPv6 has no brackets. */
    union {
        const char *path;   /* HTTP: the path, starting with '/'. gRPC: the service name, possibly "". */
        const char *script; /* Name of the script of a script check. */
    };
    uint32_t interval_ms; /* Probe interval. For a TTL check, the maximum time between reports. */
    uint32_t timeout_ms;  /* Default 10 s, or a shorter explicit interval. For scripts 0: their own timeout. */
    uint32_t remove_ms;   /* Deregisters the instance after it is critical for this long; 0 disables this. */
    uint16_t port;        /* Target port, or 0 for the instance's port. */
    enum check_type type;
    uint8_t rise, fall; /* Consecutive results needed to recover (default 2) and to fail (default 3); 1..100. */
    uint8_t warn_after; /* Consecutive failures after which the check is warning; 0 disables this. */
    uint8_t initial;    /* The enum check_status before the first result. */
    uint8_t redirects;  /* Maximum number of HTTP redirects to follow. */
    uint8_t excerpt;    /* Bytes of a failing response body to keep as output. */
    bool is_consul;     /* Selects Consul's defaults and semantics (mode=consul). */
    bool is_insecure;   /* Skips TLS certificate verification (insecure=yes). */
    bool is_redacted;   /* check_redact has replaced a secret, so the check cannot be registered. */
    bool has_interval;  /* The spec sets `interval`, so the probe budget does not apply. */
    /* A network check that leaves its timing to the server: it sets none of interval, timeout, rise and fall, and is
     * neither UDP nor in Consul's mode. See check_step and control/health/scheduler.h. */
    bool is_adaptive;
    /* "agent:NAME", a TTL check that stands for one that the client runs itself. It relies on the lease and on
     * RENEW_TIMEOUT to notice a silent client, so its own time limit is the longest possible. */
    bool is_delegated;
    bool is_of_container;    /* It is CHECK_OF_CONTAINER, which every release of the agent gives to a container. */
    bool is_delegated_udp;   /* The agent's check uses UDP. */
    bool has_tag;            /* The check decides a tag (check_tag) instead of the instance's health. */
    bool has_stream_payload; /* A TCP or TLS check sets `body` or `match`. */
};

/* A size of the string buffer for check_spec_parse that is enough for any input. */
#define CHECK_STRINGS_MAX (2 * CHECK_SPEC_TEXT_MAX)
/* Returns a size of the string buffer that is enough for check_spec_parse to parse `text`, even if that is invalid. */
size_t check_strings_size(const char *text);

/* Parses `text` and stores the strings of *out in `storage`. Parsing out->text again always gives the same spec.
 * Returns 0, ERR_BADARG or ERR_LIMIT. */
int check_spec_parse(const char *text, char *storage, struct check_spec *out, struct err *e) MUST_CHECK;

/* Returns ERR_BADARG for a target that no probe could reach, such as 10.0.0.256, or for a redacted check. This is not
 * part of parsing, because clients parse the redacted checks of a listing. */
int check_verify_target(const struct check_spec *s, bool has_instance_port, struct err *e) MUST_CHECK;

/* Parses a spec into one block, which the caller frees, and verifies its host. */
int check_spec_new(const char *text, struct check_spec **out, struct err *e) MUST_CHECK;

/* Finds the next option `key` after the word at *cursor, which starts at a spec's text, and decodes its value as a
 * string. Returns the length, since `body` and `match` may contain NULs, or 0 if there is no such option. */
size_t check_option_next(const char **cursor, const char *key, char out[CHECK_SPEC_TEXT_MAX]);
/* Decodes the value of the check's option `key` into `out`. Returns its length, or 0 with an empty `out` if it is not
 * set. */
size_t check_option(const struct check_spec *s, const char *key, char out[CHECK_SPEC_TEXT_MAX]);
/* Decodes the `tag` option, or "" if the check has none. Returns `out`. */
char *check_tag(const struct check_spec *s, char out[CHECK_SPEC_TEXT_MAX]);
/* Returns whether a valid set of HTTP statuses, such as "2xx,301", contains `status`. */
bool check_statuses_contain(const char *set, unsigned status);
/* Returns the length of the "user:password@" at the start of a URL's authority, or 0 if there is none. */
size_t check_userinfo_len(const char *authority);
/* Renders the part of a possibly invalid URL that cannot contain a password, path or query. Returns `out`. */
char *check_printable_url(const char *url, char out[CHECK_LABEL_MAX]);
/* Renders a spec with "*" for its URL's credentials, query and fragment, each header and the body. The result is never
 * longer than the original, so clients can parse it within the same limits. Returns `out`. */
char *check_redact(const struct check_spec *s, char out[CHECK_SPEC_TEXT_MAX]);
/* Renders the start of the redacted spec for logs, alerts and errors, with "*" for its URL's path too. */
char *check_label(const struct check_spec *s, char out[CHECK_LABEL_MAX]);

#define PORT_CHECK_KEY "rollcall-port-check" /* metadata whose value "no" turns the port check and the SYNs off */

/* What the checks of an instance leave for the port check. Of several, the last in this list counts. */
enum port_cover {
    PORT_UNCOVERED, /* It has no check. */
    PORT_NEARBY,    /* They test something else. */
    PORT_COVERED,   /* One connects to its address and port, so the port check can only explain a refusal. */
    PORT_EXEMPT,    /* It uses UDP, or is a container. */
};
enum port_cover check_port_cover(const struct check_spec *s, const char *address, uint16_t port);

/* Returns whether checks of a type accept an option. `key` must be the name of an option. */
bool check_type_has_option(enum check_type type, const char *key);

/* The values that an option accepts. */
struct check_option_values {
    const char *expected;     /* a description, such as "a number from 1 to 100" */
    const char *const *words; /* NULL-terminated; empty unless the value is one of some words */
    uint32_t max;             /* for a number */
};
/* Returns false if `key` is not the name of an option. */
bool check_option_values(const char *key, struct check_option_values *out) MUST_CHECK;

/* Returns the name of a check type, such as "http" or "tcp". */
const char *check_type_name(enum check_type type);
/* Returns "none", "passing", "warning" or "critical". */
const char *check_status_name(enum check_status s);
/* The inverse of check_status_name. Returns CHECK_NONE for NULL or an unknown name. */
enum check_status check_status_parse(const char *name);

#endif
