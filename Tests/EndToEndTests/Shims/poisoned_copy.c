// Stands for a bug in a merge rule: a thread that merges or replays traps when it copies one value.
#define _GNU_SOURCE
#include <string.h>
#include <sys/prctl.h>

static const char poison[] = "a value that crashes whoever merges it";

static int merges(void) {
    char name[17] = "";
    prctl(PR_GET_NAME, name);
    return !strcmp(name, "a2-peers") || !strncmp(name, "a2-merge", 8) || !strncmp(name, "a2-load", 7);
}

void *memcpy(void *to, const void *from, size_t count) {
    if (count == sizeof poison - 1 && !memcmp(from, poison, count) && merges()) __builtin_trap();
    // A plain memmove would become a call of memcpy.
    void *(*volatile move)(void *, const void *, size_t) = memmove;
    return move(to, from, count);
}
