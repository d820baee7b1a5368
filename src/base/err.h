/* Error codes. Functions that can fail return 0 or a negative code and are marked MUST_CHECK. They return details in a
 * `struct err` and leave logging to the caller. */
#ifndef BASE_ERR_H
#define BASE_ERR_H

#include <stddef.h>

#define MUST_CHECK             __attribute__((warn_unused_result))
#define PRINTF_LIKE(fmt, args) __attribute__((format(printf, fmt, args)))

/* Columns: constant, value, prefix of the protocol's error reply, generic message. */
#define ERR_TABLE(X)                                                                                                   \
    X(ERR_NOMEM, -1, "UNAVAILABLE", "out of memory")                                                                   \
    X(ERR_BADARG, -2, "BADARG", "invalid argument")                                                                    \
    X(ERR_NOLEASE, -3, "NOLEASE", "no such lease")                                                                     \
    X(ERR_NOAUTH, -4, "NOAUTH", "authentication required")                                                             \
    X(ERR_LIMIT, -5, "LIMIT", "limit exceeded")                                                                        \
    X(ERR_UNAVAILABLE, -6, "UNAVAILABLE", "store temporarily unavailable")                                             \
    X(ERR_FORMAT, -7, "BADARG", "malformed")                                                                           \
    X(ERR_SPACE, -8, "LIMIT", "data too large")                                                                        \
    X(ERR_IO, -9, "UNAVAILABLE", "I/O error")                                                                          \
    X(ERR_MORE, -10, "BADARG", "incomplete input")                                                                     \
    X(ERR_NOTFOUND, -11, "BADARG", "not found")                                                                        \
    X(ERR_NOPERM, -12, "NOPERM", "permission denied")                                                                  \
    X(ERR_MOVED, -13, "MOVED", "another node owns this lease")                                                         \
    X(ERR_QUOTA, -14, "QUOTA", "quota exceeded")                                                                       \
    X(ERR_BLOCKED, -15, "BLOCKED", "blocked until a hold ends or an operator acts")

enum err_code {
#define ERR_ENUM(name, value, word, text) name = value,
    ERR_TABLE(ERR_ENUM)
#undef ERR_ENUM
};

#define ERR_TEXT_MAX 240
#define ERR_FILE_MAX 120

/* An error code with a message for the user. The caller provides the struct, or NULL, and the callee fills it in only
 * on failure. */
struct err {
    int code;
    char text[ERR_TEXT_MAX]; /* One NUL-terminated line, truncated if necessary. */
    char file[ERR_FILE_MAX]; /* The file at fault, or "". It is truncated likewise. */
    unsigned line;           /* in that file, or 0 */
    int os_errno;            /* why the file could not be used, or 0 */
};

/* Writes `code` and the formatted text to `e` (may be NULL) and returns `code`. */
int err_set(struct err *e, int code, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Like err_set, with the generic message of `code`. */
int err_set_code(struct err *e, int code);

/* Like err_set, and records the file at fault. `os_errno` may be 0. Neither is added to the text. */
int err_in_file(struct err *e, int code, const char *file, int os_errno, const char *fmt, ...) PRINTF_LIKE(5, 6);

/* Like err_set, and records the position. The text begins with "FILE:LINE: ", where a long FILE loses its start. */
int err_at_line(struct err *e, int code, const char *file, unsigned line, const char *fmt, ...) PRINTF_LIKE(5, 6);

/* Returns the generic message for an error code. Never returns NULL. */
const char *err_string(int code);

/* Returns the first word of the protocol's error reply, such as "BADARG" or "NOLEASE". Never returns NULL. */
const char *err_prefix(int code);

#endif
