#include "model/registry/actor.h"

#include <stdio.h>
#include <string.h>

#include "base/xalloc.h"

const char *actor_token(const struct actor *a)
{
    return a != NULL ? a->token : "";
}

bool actor_is_named(const struct actor *a)
{
    return a != NULL && a->token[0] != '\0' && strcmp(a->token, ACTOR_ANONYMOUS) != 0;
}

struct actor *actor_copy(const struct actor *a)
{
    struct actor *copy = xmalloc(sizeof(*copy));
    *copy = *a;
    return copy;
}

char *actor_format(const struct actor *a, char out[ACTOR_TEXT_MAX])
{
    if (a == NULL)
        return NULL;
    char *end = stpcpy(out, a->token);
    if (a->client[0] != '\0')
        sprintf(end, " %s %s", a->client, a->interface);
    return out;
}

struct actor actor_parse(const char *text)
{
    struct actor a = {.token = ""};
    if (text != NULL)
        (void)sscanf(text, "%63s %45s %7s", a.token, a.client, a.interface);
    return a;
}
