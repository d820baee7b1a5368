/* Runs TLS on non-blocking sockets with OpenSSL.
 *
 * One SSL_CTX holds the trusted CAs and the own certificate, and each connection has its own SSL object. SSL_read
 * and SSL_write perform the handshake implicitly. An untrusted or mismatched certificate fails the connection with
 * OpenSSL's error message. Each new connection reloads the files if they have changed.
 *
 * OpenSSL uses write(2), so the process must ignore SIGPIPE. Its per-thread error queue is cleared before each call, so
 * that an old error is not mistaken for a new one. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/net/tls.h"

#include <arpa/inet.h>
#include <errno.h>
#include <malloc.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "base/compat.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "platform/net/dial_error.h"
#include "platform/net/tls_groups.h"

#define PRIVATE_CAS_MAX  16    /* A file with more CAs counts as a public trust store. */
#define CLIENT_CHAIN_MAX 16384 /* Bytes of the certificates that a client may present. */
#define SESSION_BYTES    65536 /* An ordinary session takes up to 48 kB, during its handshake. */

enum { FILE_CA, FILE_CERT, FILE_KEY, FILES };

struct tls_file {
    char *path; /* NULL if this file is not configured */
    struct timespec ctime;
    ino_t inode;
    off_t size;
};

struct tls {
    SSL_CTX *ctx;
    bool is_insecure, is_probe, is_resp, is_node;
    struct tls_file files[FILES];
};

struct tls_conn {
    SSL *ssl;
    bool wants_write;
    int64_t bytes; /* what OpenSSL has allocated, less what it has freed, in the calls for this connection */
};

/* ── memory ── */

static _Thread_local int64_t net_allocated; /* in bytes, by OpenSSL in this thread */

/* Includes the size word that malloc adds. It matters, because a parsed message consists of tiny blocks. */
static int64_t block_bytes(void *p)
{
    return p != NULL ? (int64_t)(malloc_usable_size(p) + sizeof(size_t)) : 0;
}

static void counted_free(void *p, const char *file, int line)
{
    net_allocated -= block_bytes(p);
    free(p);
}

static void *counted_realloc(void *p, size_t size, const char *file, int line)
{
    net_allocated -= block_bytes(p);
    p = xrealloc_or_free(p, (long)size);
    net_allocated += block_bytes(p);
    return p;
}

static void *counted_malloc(size_t size, const char *file, int line)
{
    return counted_realloc(NULL, size, file, line);
}

void tls_count_memory(void)
{
    /* This fails only if a preloaded library has used OpenSSL. Sessions then count as ordinary, which is no reason to
     * refuse to start. */
    (void)CRYPTO_set_mem_functions(counted_malloc, counted_realloc, counted_free);
}

size_t tls_extra_bytes(const struct tls_conn *c)
{
    return c != NULL && c->bytes > SESSION_BYTES ? (size_t)(c->bytes - SESSION_BYTES) : 0;
}

/* Prepares a call of OpenSSL that may do I/O. Returns the argument for end_call. */
static int64_t begin_call(void)
{
    ERR_clear_error();
    errno = 0;
    return net_allocated;
}

static void end_call(struct tls_conn *c, int64_t allocated_before)
{
    c->bytes += net_allocated - allocated_before;
}

/* ── files ── */

/* Returns true if a file has changed since the previous call, and records its current state. Missing files are ignored.
 * Unlike the modification time, the change time also shows a `cp -p`, and a chmod that has made the file readable. */
static bool poll_file_changes(struct tls *t)
{
    bool has_changed = false;
    for (int i = 0; i < FILES; i++) {
        struct tls_file *file = &t->files[i];
        struct stat st;
        if (file->path == NULL || stat(file->path, &st) != 0)
            continue;
        has_changed |= st.st_size != file->size || st.st_ino != file->inode;
        has_changed |= st.st_ctim.tv_sec != file->ctime.tv_sec || st.st_ctim.tv_nsec != file->ctime.tv_nsec;
        file->inode = st.st_ino;
        file->size = st.st_size;
        file->ctime = st.st_ctim;
    }
    return has_changed;
}

/* Describes the oldest error in OpenSSL's queue, which is the root cause of the latest failure. */
static const char *oldest_error(void)
{
    unsigned long code = ERR_peek_error();
    if (ERR_SYSTEM_ERROR(code))
        return dial_strerror(ERR_GET_REASON(code));
    const char *text = ERR_reason_error_string(code);
    if (text == NULL)
        return "unknown TLS error";
    return text;
}

/* Trusts the certificates in the file, or those of the system if `path` is NULL. */
static bool load_ca(SSL_CTX *ctx, const char *path)
{
    if (path == NULL)
        return SSL_CTX_set_default_verify_paths(ctx) == 1;
    return SSL_CTX_load_verify_locations(ctx, path, NULL) == 1;
}

/* Loads the files into `ctx`. Returns the index of the first invalid file, or FILES on success. */
static int load_files(SSL_CTX *ctx, const struct tls *t)
{
    if (!load_ca(ctx, t->files[FILE_CA].path))
        return FILE_CA;
    if (t->files[FILE_CERT].path == NULL) /* Then there is no key either. */
        return FILES;
    if (SSL_CTX_use_certificate_chain_file(ctx, t->files[FILE_CERT].path) != 1)
        return FILE_CERT;
    if (SSL_CTX_use_PrivateKey_file(ctx, t->files[FILE_KEY].path, SSL_FILETYPE_PEM) != 1)
        return FILE_KEY;
    if (SSL_CTX_check_private_key(ctx) != 1)
        return FILE_KEY;
    return FILES;
}

/* Rejects an encrypted key. By default, OpenSSL would wait for input from the terminal. */
static int no_passphrase(char *out, int cap, int is_writing, void *arg)
{
    return -1;
}

/* Requires TLS 1.2 or later, and offers HTTP/2 unless the context is for the rollcall protocol. Returns false on
 * failure. */
static bool set_protocols(SSL_CTX *ctx, bool is_resp)
{
    static const unsigned char h2[] = {2, 'h', '2'};
    if (SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION) != 1)
        return false;
    if (is_resp)
        return true;
    return SSL_CTX_set_alpn_protos(ctx, h2, sizeof(h2)) == 0; /* Unlike the others, this returns 0 on success. */
}

void tls_accept_old_servers(void *ssl_ctx, bool is_insecure)
{
    int level = is_insecure ? 0 : 1; /* Level 1 demands 80 bits of security, which rules out SHA-1 and MD5. */
    if (SSL_CTX_get_security_level(ssl_ctx) > level)
        SSL_CTX_set_security_level(ssl_ctx, level);
    SSL_CTX_set_options(ssl_ctx, SSL_OP_LEGACY_SERVER_CONNECT | SSL_OP_NO_RENEGOTIATION);
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(ssl_ctx), X509_V_FLAG_PARTIAL_CHAIN);
}

/* Verifies a server's certificate as usual. Accepts any certificate of a client; see tls_trusts_node. */
static int verify_servers_only(X509_STORE_CTX *verifier, void *arg)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(verifier, SSL_get_ex_data_X509_STORE_CTX_idx());
    if (SSL_is_server(ssl))
        return 1;
    return X509_verify_cert(verifier) == 1;
}

/* Replaces the context with one made from the current files. After an error, the previous context stays. */
static int load(struct tls *t, struct err *e)
{
    ERR_clear_error();
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (ctx == NULL || !set_protocols(ctx, t->is_resp)) {
        SSL_CTX_free(ctx);
        return err_set(e, ERR_NOMEM, "cannot start TLS: out of memory");
    }

    SSL_CTX_set_default_passwd_cb(ctx, no_passphrase);
    int bad_file = load_files(ctx, t);
    if (bad_file != FILES) {
        const char *path = t->files[bad_file].path;
        if (path == NULL)
            path = "the system's certificates";
        unsigned long cause = ERR_peek_error();
        int os_errno = ERR_SYSTEM_ERROR(cause) ? ERR_GET_REASON(cause) : 0;
        int rc = err_in_file(e, ERR_BADARG, path, os_errno, "%s: %s", path, oldest_error());
        SSL_CTX_free(ctx);
        return rc;
    }

    SSL_CTX_set_verify(ctx, t->is_insecure ? SSL_VERIFY_NONE : SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_cert_verify_callback(ctx, verify_servers_only, NULL);
    if (t->is_probe)
        tls_accept_old_servers(ctx, t->is_insecure);
    else
        tls_prefer_x25519(ctx);

    SSL_CTX_set_mode(ctx,
                     SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);
    if (t->is_resp) { /* RESP detects truncation itself. A peer must not cause unbounded work within one read. */
        SSL_CTX_set_options(ctx, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
        SSL_CTX_clear_mode(ctx, SSL_MODE_AUTO_RETRY);
        SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
        SSL_CTX_set_num_tickets(ctx, 0);
    }

    SSL_CTX_free(t->ctx);
    t->ctx = ctx;
    return 0;
}

int tls_new(const struct tls_files *files, struct tls **out, struct err *e)
{
    const char *paths[FILES] = {[FILE_CA] = files->ca, [FILE_CERT] = files->cert, [FILE_KEY] = files->key};
    if ((files->cert == NULL) != (files->key == NULL))
        return err_set(e, ERR_BADARG, "TLS requires both a certificate and its key");

    struct tls *t = xcalloc(1, sizeof(*t));
    for (int i = 0; i < FILES; i++)
        if (paths[i] != NULL)
            t->files[i].path = xstrdup(paths[i]);
    t->is_insecure = files->is_insecure;
    t->is_probe = files->is_probe;
    t->is_resp = files->is_resp;
    t->is_node = files->is_node;

    poll_file_changes(t); /* records their current state */
    int rc = load(t, e);
    if (rc != 0) {
        tls_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

void tls_free(struct tls *t)
{
    if (t == NULL)
        return;
    for (int i = 0; i < FILES; i++)
        free(t->files[i].path);
    SSL_CTX_free(t->ctx);
    free(t);
}

/* Returns the expiry time in microseconds since the Unix epoch, or 0 if `certificate` is NULL or its time is
 * invalid. */
static uint64_t expiry_of(const X509 *certificate)
{
    struct tm end = {.tm_year = 0};
    if (certificate == NULL)
        return 0;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) != 1)
        return 0;
    return (uint64_t)timegm(&end) * 1000000;
}

/* Returns the earlier of two expiry times, where 0 stands for none. */
static uint64_t earlier(uint64_t a_us, uint64_t b_us)
{
    if (a_us == 0 || b_us == 0)
        return MAX(a_us, b_us);
    return MIN(a_us, b_us);
}

/* `chain` may be NULL. */
static uint64_t chain_expiry_us(const STACK_OF(X509) * chain)
{
    uint64_t expiry_us = 0;
    for (int i = 0; i < sk_X509_num(chain); i++)
        expiry_us = earlier(expiry_us, expiry_of(sk_X509_value(chain, i)));
    return expiry_us;
}

const char *tls_cert_path(const struct tls *t)
{
    return t->files[FILE_CERT].path;
}

const char *tls_ca_path(const struct tls *t)
{
    return t->files[FILE_CA].path;
}

uint64_t tls_expiry_us(const struct tls *t)
{
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(t->ctx, &chain);
    return earlier(expiry_of(SSL_CTX_get0_certificate(t->ctx)), chain_expiry_us(chain));
}

uint64_t tls_server_expiry_us(const struct tls_conn *c)
{
    return chain_expiry_us(SSL_get0_verified_chain(c->ssl));
}

/* Returns the latest expiry among the CAs that have the subject of `ca`. */
static uint64_t renewed_expiry_us(const STACK_OF(X509) * all, const X509 *ca)
{
    uint64_t expiry_us = 0;
    for (int i = 0; i < sk_X509_num(all); i++) {
        const X509 *other = sk_X509_value(all, i);
        if (X509_subject_name_cmp(ca, other) == 0)
            expiry_us = MAX(expiry_us, expiry_of(other));
    }
    return expiry_us;
}

uint64_t tls_ca_expiry_us(const struct tls *t)
{
    if (t->files[FILE_CA].path == NULL)
        return 0;
    STACK_OF(X509) *all = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(t->ctx));
    uint64_t expiry_us = 0;
    if (sk_X509_num(all) <= PRIVATE_CAS_MAX)
        for (int i = 0; i < sk_X509_num(all); i++)
            expiry_us = earlier(expiry_us, renewed_expiry_us(all, sk_X509_value(all, i)));
    sk_X509_pop_free(all, X509_free);
    return expiry_us;
}

/* Verifies a server certificate with the CAs of `t`: as a client that connects to `address` would or, if that is NULL,
 * without regard to its name and validity period. Returns X509_V_OK or an X509_V_ERR_* code. */
static int verify_certificate(const struct tls *t, X509 *certificate, STACK_OF(X509) * chain, const char *address)
{
    int code = X509_V_ERR_OUT_OF_MEM;
    X509_STORE_CTX *verifier = X509_STORE_CTX_new();
    if (verifier == NULL || X509_STORE_CTX_init(verifier, SSL_CTX_get_cert_store(t->ctx), certificate, chain) != 1)
        goto out;
    if (X509_STORE_CTX_set_default(verifier, "ssl_server") != 1)
        goto out;
    if (address == NULL)
        X509_STORE_CTX_set_flags(verifier, X509_V_FLAG_NO_CHECK_TIME);
    else if (X509_VERIFY_PARAM_set1_ip_asc(X509_STORE_CTX_get0_param(verifier), address) != 1)
        goto out;
    code = X509_verify_cert(verifier) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(verifier);
out:
    X509_STORE_CTX_free(verifier);
    return code;
}

bool tls_trusts_node(const struct tls *t, const struct tls_conn *c)
{
    if (c == NULL || !SSL_is_init_finished(c->ssl))
        return false;
    X509 *certificate = SSL_get1_peer_certificate(c->ssl);
    if (certificate == NULL)
        return false;
    int code = verify_certificate(t, certificate, SSL_get_peer_cert_chain(c->ssl), NULL);
    X509_free(certificate);
    return code == X509_V_OK;
}

int tls_check(const struct tls *t, const char *address, struct err *e)
{
    X509 *own = SSL_CTX_get0_certificate(t->ctx);
    const char *path = t->files[FILE_CERT].path;
    if (X509_cmp_current_time(X509_get0_notAfter(own)) < 0)
        return err_set(e, ERR_BADARG, "%s: the certificate has expired", path);
    if (X509_cmp_current_time(X509_get0_notBefore(own)) > 0)
        return err_set(e, ERR_BADARG, "%s: the certificate is not valid yet", path);
    if (address == NULL)
        return 0;
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(t->ctx, &chain);
    int code = verify_certificate(t, own, chain, address);
    if (code == X509_V_OK)
        return 0;
    return err_set(e, ERR_BADARG, "%s: %s; other nodes require a certificate for %s that tls_ca has signed", path,
                   X509_verify_cert_error_string(code), address);
}

/* ── connections ── */

/* Requires the server's certificate to match `name`, an IP address or a host name; the latter is also sent as SNI.
 * Returns false on failure. */
static bool set_peer_name(SSL *ssl, const char *name)
{
    unsigned char address[16];
    if (inet_pton(AF_INET, name, address) == 1 || inet_pton(AF_INET6, name, address) == 1)
        return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name) == 1;

    /* Neither SNI (RFC 6066 section 3) nor a certificate has a final dot. */
    char undotted[TLSEXT_MAXLEN_host_name + 1];
    size_t len = strlen(name);
    if (len > 1 && len <= sizeof(undotted) && name[len - 1] == '.') {
        cstr_from_bytes(undotted, name, len - 1);
        name = undotted;
    }

    /* Sets the SNI name. The SSL_set_tlsext_host_name macro is expanded by hand, because it casts away const. */
    return SSL_ctrl(ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name, (void *)(uintptr_t)name) == 1 &&
           SSL_set1_host(ssl, name) == 1;
}

void tls_refresh(struct tls *t)
{
    if (poll_file_changes(t))
        (void)load(t, NULL);
}

void tls_share_ca_store(struct tls *t, void *ssl_ctx)
{
    tls_refresh(t);
    SSL_CTX_set1_cert_store(ssl_ctx, SSL_CTX_get_cert_store(t->ctx));
}

/* Attaches `ssl` to `fd`, as a client of the server `name`, or as a server if `name` is NULL. Returns false if OpenSSL
 * is out of memory. */
static bool set_role(const struct tls *t, SSL *ssl, int fd, const char *name)
{
    if (SSL_set_fd(ssl, fd) != 1)
        return false;
    if (name == NULL) {
        SSL_set_verify(ssl, t->is_node ? SSL_VERIFY_PEER : SSL_VERIFY_NONE, NULL);
        SSL_set_max_cert_list(ssl, CLIENT_CHAIN_MAX);
        SSL_set_accept_state(ssl);
        return true;
    }
    if (!set_peer_name(ssl, name))
        return false;
    SSL_set_connect_state(ssl);
    return true;
}

int tls_open(struct tls *t, int fd, const char *name, struct tls_conn **out)
{
    if (!t->is_resp)
        tls_refresh(t);
    struct tls_conn *c = xcalloc(1, sizeof(*c));
    c->ssl = SSL_new(t->ctx);
    if (c->ssl == NULL || !set_role(t, c->ssl, fd, name)) {
        tls_close(c);
        return ERR_NOMEM;
    }
    *out = c;
    return 0;
}

void tls_close(struct tls_conn *c)
{
    if (c == NULL)
        return;
    if (c->ssl != NULL && SSL_is_init_finished(c->ssl))
        SSL_shutdown(c->ssl); /* sends close_notify without waiting for the server's reply */
    ERR_clear_error();
    SSL_free(c->ssl);
    free(c);
}

/* Converts the result of an unsuccessful SSL call. Returns 0 if it must be retried, and records whether that needs a
 * writable socket. Otherwise returns ERR_MORE if the peer has closed the connection cleanly, or ERR_IO. */
static ssize_t translate_error(struct tls_conn *c, int rc, int os_errno, struct err *e)
{
    switch (SSL_get_error(c->ssl, rc)) {
    case SSL_ERROR_WANT_READ:
        c->wants_write = false;
        return 0;
    case SSL_ERROR_WANT_WRITE:
        c->wants_write = true;
        return 0;
    case SSL_ERROR_ZERO_RETURN:
        return err_set(e, ERR_MORE, "connection closed by peer");
    case SSL_ERROR_SYSCALL:
        if (os_errno == 0)
            return err_set(e, ERR_MORE, "connection closed by peer");
        return err_set(e, ERR_IO, "%s", dial_strerror(os_errno));
    }

    long verified = SSL_get_verify_result(c->ssl);
    if (verified != X509_V_OK && !SSL_is_init_finished(c->ssl))
        return err_set(e, ERR_IO, "invalid peer certificate: %s", X509_verify_cert_error_string(verified));
    if (ERR_GET_REASON(ERR_peek_error()) == SSL_R_WRONG_VERSION_NUMBER)
        return err_set(e, ERR_IO, "TLS: the peer does not use TLS on this port");
    return err_set(e, ERR_IO, "TLS: %s", oldest_error());
}

/* Reads up to `cap` bytes, performing the handshake as needed. Returns the byte count, ERR_MORE if the peer has closed
 * the connection cleanly, or ERR_IO. On 0, retry when the socket is readable, or writable if tls_wants_write is
 * true. */
static ssize_t tls_read(struct tls_conn *c, void *to, size_t cap, struct err *e)
{
    size_t n = 0;
    int64_t before = begin_call();
    int rc = SSL_read_ex(c->ssl, to, cap, &n);
    end_call(c, before);
    if (rc != 1)
        return translate_error(c, rc, errno, e);
    return (ssize_t)n;
}

/* Writes up to `len` bytes, performing the handshake as needed. Returns the byte count, ERR_MORE if the peer has closed
 * the connection cleanly, or ERR_IO. On 0, retry when the socket is readable, or writable if tls_wants_write is
 * true. */
static ssize_t tls_write(struct tls_conn *c, const void *from, size_t len, struct err *e)
{
    size_t n = 0;
    int64_t before = begin_call();
    int rc = SSL_write_ex(c->ssl, from, len, &n);
    end_call(c, before);
    if (rc != 1)
        return translate_error(c, rc, errno, e);
    return (ssize_t)n;
}

int tls_handshake(struct tls_conn *c, struct err *e)
{
    int64_t before = begin_call();
    int rc = SSL_do_handshake(c->ssl);
    end_call(c, before);
    if (rc != 1)
        return (int)translate_error(c, rc, errno, e);
    return 1;
}

bool tls_wants_write(const struct tls_conn *c)
{
    return c->wants_write;
}

/* Converts the result of recv or send to that of tls_read and tls_write: the byte count, 0 to retry later, ERR_MORE if
 * the peer has closed the connection, or ERR_IO. */
static ssize_t socket_result(ssize_t n, struct err *e)
{
    if (n > 0)
        return n;
    if (n == 0)
        return err_set(e, ERR_MORE, "connection closed by peer");
    if (errno == EAGAIN || errno == EINTR)
        return 0;
    return err_set(e, ERR_IO, "%s", dial_strerror(errno));
}

ssize_t transport_read(int fd, struct tls_conn *c, void *to, size_t cap, struct err *e)
{
    if (c != NULL)
        return tls_read(c, to, cap, e);
    return socket_result(recv(fd, to, cap, 0), e);
}

ssize_t transport_write(int fd, struct tls_conn *c, const void *from, size_t len, struct err *e)
{
    if (c != NULL)
        return tls_write(c, from, len, e);
    return socket_result(send(fd, from, len, MSG_NOSIGNAL), e);
}
