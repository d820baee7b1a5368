/* Prepares the configured health check scripts and notification programs for execution, by splitting each command and
 * looking up its user.
 *
 * These steps can block or fail, so they run at startup and on reload, where an administrator sees the error. Only
 * system calls remain between fork and exec.
 *
 * An unknown user, or one that this process cannot switch to, is a configuration error, because silently running a
 * check as a different user would be worse than not running it. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/sys/exec_table.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/xalloc.h"

#define WHITESPACE " \t"
#define GROUPS_MAX 1024
#define PASSWD_MAX 65536 /* buffer size for one passwd entry, in bytes */

struct program_table {
    size_t n;
    struct program items[];
};

static size_t count_words(const char *s)
{
    size_t n = 0;
    for (s += strspn(s, WHITESPACE); *s != '\0'; s += strspn(s, WHITESPACE)) {
        n++;
        s += strcspn(s, WHITESPACE);
    }
    return n;
}

/* Splits a command into an argv array. The pointers and the strings share one allocation. */
static char **split(const char *command)
{
    size_t n = count_words(command);
    size_t at = 0;
    char **argv = xmalloc((n + 1) * sizeof(*argv) + strlen(command) + 1);
    char *rest = strcpy((char *)(argv + n + 1), command);
    for (char *word = strtok_r(rest, WHITESPACE, &rest); word != NULL; word = strtok_r(NULL, WHITESPACE, &rest))
        argv[at++] = word;
    argv[at] = NULL;
    return argv;
}

/* Stores the groups of user `pw` in p->groups, which it allocates. */
static void lookup_groups(struct program *p, const struct passwd *pw)
{
    int n = GROUPS_MAX;
    p->groups = xmalloc(GROUPS_MAX * sizeof(*p->groups));
    if (getgrouplist(pw->pw_name, pw->pw_gid, p->groups, &n) < 0)
        n = GROUPS_MAX; /* Truncate the list. Linux allows more groups, but real users do not have so many. */
    p->n_groups = n;
    p->groups = xreallocarray(p->groups, (size_t)n, sizeof(*p->groups));
}

/* Records in `p` that the program must run as `pw`, unless that is the current user. Returns 0, or ERR_BADARG if a
 * switch is needed and this process is not root. */
static int set_user(struct program *p, const char *user, const struct passwd *pw, struct err *e)
{
    if (pw->pw_uid == geteuid())
        return 0;
    if (geteuid() != 0)
        return err_set(e, ERR_BADARG,
                       "[script %s] user: only root can switch to \"%s\"; under systemd, add the drop-in "
                       "script-users.conf",
                       p->name, user);
    p->switches_user = true;
    p->uid = pw->pw_uid;
    p->gid = pw->pw_gid;
    lookup_groups(p, pw);
    return 0;
}

/* Looks up `user` and records in `p` that the program runs as that user. Returns 0, ERR_NOMEM from NSS, or ERR_BADARG
 * if the user is unknown or this process cannot switch to it. */
static int lookup_user(struct program *p, const char *user, struct err *e)
{
    struct passwd pw;
    struct passwd *found = NULL;
    char *text = xmalloc(PASSWD_MAX);
    int error = getpwnam_r(user, &pw, text, PASSWD_MAX, &found);
    int rc;
    if (error == ENOMEM)
        rc = err_set_code(e, ERR_NOMEM);
    else if (found == NULL)
        rc = err_set(e, ERR_BADARG, "[script %s] user: unknown user \"%s\"", p->name, user);
    else
        rc = set_user(p, user, found, e);
    free(text);
    return rc;
}

int program_init(struct program *p, const struct config_script *from, struct err *e)
{
    *p = (struct program){.timeout_ms = from->timeout_ms, .argv = split(from->command)};
    memcpy(p->name, from->name, sizeof(p->name));
    if (from->user == NULL)
        return 0;
    return lookup_user(p, from->user, e);
}

void program_fini(struct program *p)
{
    free(p->argv);
    free(p->groups);
}

int program_table_new(const struct config_script *scripts, size_t n, struct program_table **out, struct err *e)
{
    struct program_table *t = xcalloc(1, sizeof(*t) + n * sizeof(t->items[0]));
    int rc = 0;
    while (rc == 0 && t->n < n) {
        rc = program_init(&t->items[t->n], &scripts[t->n], e);
        t->n++; /* also after a failure, so that the program is freed */
    }
    if (rc != 0) {
        program_table_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

void program_table_free(struct program_table *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->n; i++)
        program_fini(&t->items[i]);
    free(t);
}

const struct program *program_table_find(const struct program_table *t, const char *name)
{
    for (size_t i = 0; i < t->n; i++)
        if (strcmp(t->items[i].name, name) == 0)
            return &t->items[i];
    return NULL;
}
