// A Redis module that imitates the search module, as far as a move uses it. It always lists the index "i".
//
// It logs each change of a definition to the file "definitions", and delays the reply while the file "hold" exists.
#include <stdio.h>
#include <unistd.h>

static int (*reply_array)(void *, long);
static int (*reply_text)(void *, const char *);
static int (*replicate)(void *);
static const char *(*text_of)(void *, size_t *);

static int list(void *context, void **arguments, int count) {
    reply_array(context, 1);
    return reply_text(context, "i");
}

static int info(void *context, void **arguments, int count) {
    const char *field[] = {"identifier", "n", "attribute", "n", "type", "NUMERIC"};
    reply_array(context, 2);
    reply_text(context, "attributes");
    reply_array(context, 1);
    reply_array(context, 6);
    for (int index = 0; index < 6; index++) reply_text(context, field[index]);
    return 0;
}

static int define(void *context, void **arguments, int count) {
    FILE *file = fopen("definitions", "a");
    fprintf(file, "%s %s\n", text_of(arguments[0], NULL), text_of(arguments[1], NULL));
    fclose(file);
    while (access("hold", F_OK) == 0) usleep(1000);
    replicate(context);
    return reply_text(context, "OK");
}

int RedisModule_OnLoad(void **context) {
    int (*find)(const char *, void *) = context[0];
    void (*describe)(void *, const char *, int, int);
    int (*add)(void *, const char *, void *, const char *, int, int, int);
    find("RedisModule_SetModuleAttribs", &describe);
    find("RedisModule_CreateCommand", &add);
    find("RedisModule_ReplyWithArray", &reply_array);
    find("RedisModule_ReplyWithCString", &reply_text);
    find("RedisModule_ReplicateVerbatim", &replicate);
    find("RedisModule_StringPtrLen", &text_of);
    describe(context, "search", 1, 1);
    const char *writes[] = {"FT.CREATE", "FT.DROPINDEX", "FT.ALIASADD", "_FT._CREATEIFNX"};
    for (int index = 0; index < 4; index++) add(context, writes[index], define, "write", 0, 0, 0);
    add(context, "FT._LIST", list, "readonly", 0, 0, 0);
    return add(context, "FT.INFO", info, "readonly", 0, 0, 0);
}
