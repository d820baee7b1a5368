/* Shared by transfer.c, which connects, and sends webhooks, smtp.c, which sends mail, and
 * transcript.c, which listens. Nobody else includes this. */
#ifndef NOTIFY_IO_TRANSFER_H
#define NOTIFY_IO_TRANSFER_H

#include <curl/curl.h>

#include "notify/io/private.h"

#define SOCKETS_MAX 8 /* of one delivery: an address of each family is tried at a time */
#define REPLY_MAX   160

struct smtp { /* a mail on its way, after the login */
    ev_io io;
    ev_timer patience;
    struct buf out, in; /* still to be sent, of which `sent` bytes are; a line that is not whole yet */
    size_t sent;
    unsigned next_to, n_taken; /* recipients: the one that is asked for next; those that it takes */
    enum { SMTP_FROM, SMTP_TO, SMTP_DATA, SMTP_MESSAGE } step;
};

struct transfer {
    struct delivery *delivery;
    struct curl_loop *loop;
    CURL *easy;
    struct smtp smtp;
    struct curl_slist *headers;
    int sockets[SOCKETS_MAX]; /* open ones; -1: none */
    bool is_running;          /* it is part of the loop */
    bool is_logging_in;       /* what is said is a secret */
    size_t received;          /* bytes of the body, or of the replies to a mail */
    char error[CURL_ERROR_SIZE];
    char said[REPLY_MAX];    /* the newest command to a mail server */
    char refusal[REPLY_MAX]; /* its newest reply that was one; in the end the first line of a web server's answer */
    struct buf answer;       /* of a web server: what it begins with */
    uint32_t refused;        /* recipients, a bit each */
    struct buf refusals;     /* those, each with the reason */
};

/* For CURLOPT_DEBUGFUNCTION. */
int transfer_on_said(CURL *easy, curl_infotype type, char *data, size_t len, void *transfer);
/* What a web server answers. */
void transfer_on_answer(struct transfer *t, const char *data, size_t len);
/* In all that was kept. Once, when the transfer has ended. */
void transfer_hide_secrets(struct transfer *t);
/* Nothing that is said from now on is waited for. */
void transfer_stop_reading(const struct transfer *t);

/* libcurl has logged in. Ends with transfer_end_mail. */
void smtp_begin(struct transfer *t);
void smtp_stop(struct transfer *t);
/* `code`: CURLE_OK, or how it failed; t->error may say more. */
void transfer_end_mail(struct transfer *t, CURLcode code);

#endif
