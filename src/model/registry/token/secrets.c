#include "model/registry/token/secrets.h"

#include <stdlib.h>

#include "base/xalloc.h"

void token_index(struct setting_table *table, struct setting_entry *e)
{
    for (struct token_secret *s = e->secrets; s != NULL && s->token != NULL; s++)
        map_remove(&table->secrets, &s->node);
    free(e->secrets);
    e->secrets = NULL;
    if (e->stored == NULL)
        return;
    const struct stored_token *t = &e->value.token;
    e->secrets = xcalloc(t->n_ended + 2, sizeof(*e->secrets));
    for (size_t i = 0; i <= t->n_ended; i++) {
        const char *digits = i < t->n_ended ? t->ended + i * TOKEN_ENDED_LEN + 1 : t->hash;
        e->secrets[i].token = t;
        map_insert(&table->secrets, &e->secrets[i].node, token_secret_hash(table, digits));
    }
}
