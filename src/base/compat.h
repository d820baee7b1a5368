/* Lets the code build with old versions of its libraries, such as OpenSSL, by defining what they lack. All differences
 * between the oldest versions that configure accepts and current ones are here. Include this header after that of the
 * library. Each section can go when configure's minimum passes its version.
 *
 * Where a feature of a newer library has a substitute that works with all versions, the code uses only the substitute:
 * see platform/net/curl_loop.h for name lookups, and tls_share_ca_store for cached CA certificates. */
#ifndef BASE_COMPAT_H
#define BASE_COMPAT_H

#include <stdbool.h>
#include <stdint.h>

/* ── OpenSSL before 3.0 ── */

#if defined(HEADER_X509_H) && OPENSSL_VERSION_NUMBER < 0x30000000L
#define ERR_SYSTEM_ERROR(code)       (ERR_GET_LIB(code) == ERR_LIB_SYS)
#define SSL_OP_IGNORE_UNEXPECTED_EOF 0 /* An unexpected EOF is SSL_ERROR_SYSCALL without an errno. */
#define SSL_get1_peer_certificate    SSL_get_peer_certificate
#define SSL_group_to_name(ssl, id)   NULL /* The groups keep the order of openssl.cnf. */

static inline STACK_OF(X509) * X509_STORE_get1_all_certs(X509_STORE *store)
{
    STACK_OF(X509_OBJECT) *objects = X509_STORE_get0_objects(store);
    STACK_OF(X509) *all = sk_X509_new_null();
    for (int i = 0; all != NULL && i < sk_X509_OBJECT_num(objects); i++) {
        X509 *certificate = X509_OBJECT_get0_X509(sk_X509_OBJECT_value(objects, i));
        if (certificate != NULL && sk_X509_push(all, certificate) > 0)
            X509_up_ref(certificate);
    }
    return all;
}
#endif

/* ── ldns before 1.8 ── */

#if defined(LDNS_REVISION) && LDNS_REVISION < 0x010800
#define HAS_SVCB_SYNTAX         0                      /* SVCB and HTTPS records need the generic syntax of RFC 3597. */
#define LDNS_RDF_TYPE_SVCPARAMS LDNS_RDF_TYPE_TSIGTIME /* No field in a zone has this format. */
#else
#define HAS_SVCB_SYNTAX 1
#endif

/* ── libcurl ── */

#ifdef LIBCURL_VERSION_NUM

#if LIBCURL_VERSION_NUM < 0x074e00 /* Before 7.78, a URL may always contain spaces. */
#define CURLU_ALLOW_SPACE 0
#endif

/* Restricts a transfer to HTTP and SMTP, with or without TLS. */
#if LIBCURL_VERSION_NUM < 0x075500 /* 7.85 */
static inline CURLcode compat_limit_protocols(CURL *easy)
{
    long protocols = CURLPROTO_HTTP | CURLPROTO_HTTPS | CURLPROTO_SMTP | CURLPROTO_SMTPS;
    return curl_easy_setopt(easy, CURLOPT_PROTOCOLS, protocols);
}
#else
static inline CURLcode compat_limit_protocols(CURL *easy)
{
    return curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https,smtp,smtps");
}
#endif

/* Lets `allows` judge the peer of each connection, new or reused, before a request is sent on it. It may be called
 * repeatedly. If it returns false, the transfer ends with CURLE_ABORTED_BY_CALLBACK. */
struct compat_peer_check {
    CURL *easy;
    bool (*allows)(void *arg, const char *address, uint16_t port);
    void *arg;
};

#if LIBCURL_VERSION_NUM < 0x075000 /* 7.80 */
/* These versions call the progress function after each step of a transfer, and so between choosing a connection and
 * sending the request. Later ones do not promise that. */
static inline int compat_on_progress(void *arg, curl_off_t to_receive, curl_off_t received, curl_off_t to_send,
                                     curl_off_t sent)
{
    const struct compat_peer_check *check = arg;
    char *address = NULL;
    long port = 0;
    curl_easy_getinfo(check->easy, CURLINFO_PRIMARY_IP, &address);
    curl_easy_getinfo(check->easy, CURLINFO_PRIMARY_PORT, &port);
    bool has_peer = address != NULL && address[0] != '\0' && port > 0;
    return has_peer && !check->allows(check->arg, address, (uint16_t)port);
}

/* `check` must stay valid as long as its handle. Returns false if libcurl rejects an option. */
static inline bool compat_check_peers(struct compat_peer_check *check)
{
    return curl_easy_setopt(check->easy, CURLOPT_XFERINFOFUNCTION, compat_on_progress) == CURLE_OK &&
           curl_easy_setopt(check->easy, CURLOPT_XFERINFODATA, check) == CURLE_OK &&
           curl_easy_setopt(check->easy, CURLOPT_NOPROGRESS, 0L) == CURLE_OK;
}
#else
static inline int compat_before_request(void *arg, char *address, char *local_address, int port, int local_port)
{
    const struct compat_peer_check *check = arg;
    return check->allows(check->arg, address, (uint16_t)port) ? CURL_PREREQFUNC_OK : CURL_PREREQFUNC_ABORT;
}

static inline bool compat_check_peers(struct compat_peer_check *check)
{
    return curl_easy_setopt(check->easy, CURLOPT_PREREQFUNCTION, compat_before_request) == CURLE_OK &&
           curl_easy_setopt(check->easy, CURLOPT_PREREQDATA, check) == CURLE_OK;
}
#endif

#endif /* LIBCURL_VERSION_NUM */

#endif
