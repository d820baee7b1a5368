/* Encodes the requests that one cluster node sends to another, and parses their replies. A malformed reply is fatal for
 * the connection, because the start of the next reply is then unknown.
 *
 * Replies are unordered because a renewal can wait for seconds during an etcd election. All those behind it would time
 * out, and their takeovers would send thousands of writes to an etcd that is already slow. */
#include "api/resp/peer_codec.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/resp/resp_write.h"
#include "base/array.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "model/registry/check.h"

#define REPLY_LINE_MAX 1024 /* bytes; enough for an error prefix and a message of ERR_TEXT_MAX */
#define MS_PER_S       1000

const char *const peer_kind_names[PEER_KINDS] = {"",        "PROBE",  "TAKEOVER",  "VERDICT", "STATE",
                                                 "PING",    "FAILED", "FINDRELAY", "WATCH",   "RANGE",
                                                 "RELAYED", "HEARD",  "SUSPICION", "STALE"};

void proxy_write_node(struct buf *out, const char *own_name, const char *token)
{
    struct resp_writer w = {.out = out};

    resp_array(&w, 4);
    resp_text(&w, "NODE");
    resp_text(&w, PEER_PROTOCOL_VERSION);
    resp_text(&w, own_name);
    resp_text(&w, token);
}

/* Writes a number as a bulk string, because the arguments of a request are strings. */
static void write_number(struct resp_writer *w, uint64_t number)
{
    char digits[24];
    snprintf(digits, sizeof(digits), "%" PRIu64, number);
    resp_text(w, digits);
}

/* Starts a PEER request, which `n_args` further arguments complete. */
static void write_prefix(struct resp_writer *w, uint32_t number, const struct actor *actor, size_t n_args)
{
    size_t prefix_len = actor != NULL ? 4 : 2;

    resp_array(w, prefix_len + n_args);
    resp_text(w, "PEER");
    write_number(w, number);
    if (actor != NULL) {
        char text[ACTOR_TEXT_MAX];
        resp_text(w, "BY");
        resp_text(w, actor_format(actor, text));
    }
}

static void write_health(struct resp_writer *w, uint32_t number, const struct proxy_request *q)
{
    write_prefix(w, number, q->actor, HEALTH_ARGC - 2); /* HEALTH_ARGC includes PEER and the number. */
    resp_text(w, peer_kind_names[q->kind]);
    resp_text(w, q->service);
    resp_text(w, q->id);
    resp_text(w, q->from);
    write_number(w, q->serial);
    write_number(w, q->value);
    resp_text(w, check_status_name(q->status));
    char evidence[sizeof(PEER_EVIDENCE_PREFIX) + STORED_EVIDENCE_TEXT_SIZE] = PEER_EVIDENCE_PREFIX;
    bool has_evidence = stored_evidence_format(q->evidence, evidence + strlen(PEER_EVIDENCE_PREFIX)) != NULL;
    resp_text(w, has_evidence ? evidence : "error");
}

static void write_report(struct resp_writer *w, uint32_t number, const struct proxy_request *q)
{
    struct report_command command;
    size_t n = report_command_init(&command, q->service, q->id, &q->report);

    write_prefix(w, number, q->actor, n);
    for (size_t i = 0; i < n; i++)
        resp_text(w, command.argv[i]);
}

static void write_renewal(struct resp_writer *w, uint32_t number, const struct proxy_request *q)
{
    write_prefix(w, number, q->actor, 3);
    resp_text(w, "RENEW");
    resp_text(w, q->service);
    resp_text(w, q->id);
}

void proxy_write_request(struct buf *out, uint32_t number, const struct proxy_request *q)
{
    struct resp_writer w = {.out = out};

    if (q->kind != PEER_LEASE)
        write_health(&w, number, q);
    else if (q->report.status != CHECK_NONE)
        write_report(&w, number, q);
    else
        write_renewal(&w, number, q);
}

/* ── replies ── */

struct reader {
    const char *at, *end;
    int code; /* 0, ERR_MORE or ERR_FORMAT; after an error, further reads do nothing */
};

/* Returns the next line without its CRLF. Returns NULL and sets r->code if it is incomplete or malformed. */
static const char *read_line(struct reader *r, size_t *len)
{
    const char *begin = r->at;
    const char *lf;

    if (r->code != 0)
        return NULL;
    lf = memchr(begin, '\n', (size_t)(r->end - begin));
    if (lf == NULL) {
        r->code = r->end - begin > REPLY_LINE_MAX ? ERR_FORMAT : ERR_MORE;
        return NULL;
    }
    *len = (size_t)(lf - begin);
    r->at = lf + 1;
    if (*len < 2 || lf[-1] != '\r') { /* A line has at least one byte before its CR. */
        r->code = ERR_FORMAT;
        return NULL;
    }
    (*len)--;
    return begin;
}

/* Parses the decimal number that follows the line's RESP type byte. Returns 0 and sets r->code if it is invalid or
 * exceeds 32 bits. */
static uint32_t parse_integer(struct reader *r, const char *line, size_t len)
{
    uint64_t n = 0;

    if (!number_parse_bytes(line + 1, len - 1, 0, UINT32_MAX, &n))
        r->code = ERR_FORMAT;
    return r->code == 0 ? (uint32_t)n : 0;
}

/* Reads a line with the RESP type byte `type` and a number. Returns 0 after an error. */
static uint32_t read_number(struct reader *r, char type)
{
    size_t len = 0;
    const char *line = read_line(r, &len);

    if (line == NULL)
        return 0;
    if (line[0] != type) {
        r->code = ERR_FORMAT;
        return 0;
    }
    return parse_integer(r, line, len);
}

/* Parses an error line such as "-MOVED message". An unknown prefix maps to ERR_UNAVAILABLE. */
static void parse_error(const char *line, size_t len, struct err *out)
{
    static const int codes[] = {ERR_MOVED, ERR_NOLEASE, ERR_BADARG, ERR_NOAUTH, ERR_QUOTA, ERR_BLOCKED};
    size_t word = 1;
    int code = ERR_UNAVAILABLE;

    while (word < len && line[word] != ' ')
        word++;
    for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
        const char *known = err_prefix(codes[i]);
        if (strlen(known) == word - 1 && memcmp(line + 1, known, word - 1) == 0)
            code = codes[i];
    }
    while (word < len && line[word] == ' ')
        word++;
    err_set(out, code, "%.*s", (int)(len - word), line + word);
}

/* Reads the reply to NODE, a bulk string with a token, into `out`. Sets r->code if it is incomplete or malformed. */
static void read_token(struct reader *r, struct proxy_reply *out)
{
    size_t announced_len = read_number(r, '$');
    size_t len = 0;
    const char *line = read_line(r, &len);

    if (line == NULL)
        return;
    if (len != announced_len || len >= sizeof(out->text)) {
        r->code = ERR_FORMAT;
        return;
    }
    out->is_token = true;
    cstr_from_bytes(out->text, line, len);
}

/* Reads an error into out->error, or a lease duration in seconds into out->lease_ms. Sets r->code if the line is
 * incomplete or malformed. */
static void read_result(struct reader *r, struct proxy_reply *out)
{
    size_t len;
    const char *line = read_line(r, &len);

    if (line == NULL)
        return;
    if (line[0] == '-') {
        parse_error(line, len, &out->error);
    } else if (line[0] == ':') {
        uint64_t ms = (uint64_t)parse_integer(r, line, len) * MS_PER_S;
        out->lease_ms = (uint32_t)MIN(ms, UINT32_MAX);
    } else {
        r->code = ERR_FORMAT;
    }
}

int proxy_parse_reply(const char *data, size_t len, struct proxy_reply *out)
{
    struct reader r = {.at = data, .end = data + len};

    *out = (struct proxy_reply){.number = 0};
    if (len == 0)
        return ERR_MORE;
    if (data[0] == '*') {
        uint32_t n_elements = read_number(&r, '*');
        if (r.code == 0 && n_elements != 2)
            r.code = ERR_FORMAT;
        out->number = read_number(&r, ':');
        read_result(&r, out);
    } else if (data[0] == '$') {
        read_token(&r, out);
    } else if (data[0] == '-') {
        read_result(&r, out);
    } else {
        r.code = ERR_FORMAT;
    }
    if (r.code != 0)
        return r.code;
    return (int)(r.at - data);
}
