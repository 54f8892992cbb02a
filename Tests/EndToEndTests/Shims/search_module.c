// A Redis module that imitates the search module, as far as a move uses it. It always lists the index "i".
// Only its record in a dump reveals the alias "a" and the dictionary "d".
//
// It logs each change of a definition to the file "definitions", and delays the reply while the file "hold" exists.
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int (*reply_array)(void *, long);
static int (*reply_text)(void *, const char *);
static int (*replicate)(void *);
static const char *(*text_of)(void *, size_t *);
static void (*save_text)(void *, const char *, size_t);

static void save(void *dump, int when) {
    const char *words[] = {"i", "n", "a", "d", "lamp"};
    for (int index = 0; index < 5; index++) save_text(dump, words[index], strlen(words[index]) + 1);
}

static int load(void *dump, int version, int when) { return 1; }

static int dump_dictionary(void *context, void **arguments, int count) {
    if (strcmp(text_of(arguments[1], NULL), "d") != 0) return reply_array(context, 0);
    reply_array(context, 1);
    return reply_text(context, "lamp");
}

static int list(void *context, void **arguments, int count) {
    reply_array(context, 1);
    return reply_text(context, "i");
}

static int info(void *context, void **arguments, int count) {
    const char *field[] = {"identifier", "n", "attribute", "n", "type", "NUMERIC"};
    const char *name = text_of(arguments[1], NULL);
    reply_array(context, 4);
    reply_text(context, "index_name");
    reply_text(context, strcmp(name, "a") == 0 || strcmp(name, "later") == 0 ? "i" : name);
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
    find("RedisModule_SaveStringBuffer", &save_text);
    void *(*add_type)(void *, const char *, int, void *);
    find("RedisModule_CreateDataType", &add_type);
    describe(context, "search", 1, 1);
    struct {
        unsigned long version;
        void *for_keys[6], *load, *save;
        int when;
    } methods = {2, {NULL}, load, save, 1};
    add_type(context, "ft_index0", 1, &methods);
    add(context, "FT.DICTDUMP", dump_dictionary, "readonly", 0, 0, 0);
    const char *writes[] = {"FT.CREATE", "FT.DROPINDEX", "FT.ALIASADD", "_FT._CREATEIFNX"};
    for (int index = 0; index < 4; index++) add(context, writes[index], define, "write", 0, 0, 0);
    add(context, "FT._LIST", list, "readonly", 0, 0, 0);
    return add(context, "FT.INFO", info, "readonly", 0, 0, 0);
}
