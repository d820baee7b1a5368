/* A library for LD_PRELOAD that gives a program the host name in FLEET_NAME and the source address in FLEET_ADDRESS.
 * Without the latter, the address is the name of the thread, so that one process can be many hosts (crowd.c).
 * A network namespace for each host would overflow the kernel's neighbour table, which all namespaces share. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <dlfcn.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int gethostname(char *name, size_t len)
{
    snprintf(name, len, "%s", getenv("FLEET_NAME"));
    return 0;
}

static in_addr_t own_address(void)
{
    char thread_name[INET_ADDRSTRLEN] = "";
    const char *configured = getenv("FLEET_ADDRESS");
    if (configured != NULL)
        return inet_addr(configured);
    prctl(PR_GET_NAME, thread_name);
    return inet_addr(thread_name);
}

/* With _GNU_SOURCE, glibc declares connect with a union in place of the pointer. */
int bind_and_connect(int fd, const struct sockaddr *to, socklen_t len) __asm__("connect");

int bind_and_connect(int fd, const struct sockaddr *to, socklen_t len)
{
    const struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr.s_addr = own_address()};
    if (to->sa_family == AF_INET && bind(fd, (const struct sockaddr *)&from, sizeof(from)) != 0)
        return -1;
    return (int)syscall(SYS_connect, fd, to, len);
}

/* All hosts share one core, on which a wave of reconnections would time out. They therefore keep their TLS context, and
 * trust any server. The servers' work stays the same. */
SSL_CTX *SSL_CTX_new(const SSL_METHOD *method)
{
    static _Thread_local SSL_CTX *kept;
    if (kept == NULL) {
        SSL_CTX *(*create)(const SSL_METHOD *);
        *(void **)&create = dlsym(RTLD_NEXT, "SSL_CTX_new");
        kept = create(method);
        char groups[] = "X25519"; /* the default of OpenSSL 3.0, whatever openssl.cnf prefers */
        SSL_CTX_set1_groups_list(kept, groups);
    }
    return kept;
}

void SSL_CTX_free(SSL_CTX *ctx)
{
}

int SSL_CTX_load_verify_locations(SSL_CTX *ctx, const char *file, const char *directory)
{
    return 1;
}

int X509_verify_cert(X509_STORE_CTX *verifier)
{
    return 1;
}
