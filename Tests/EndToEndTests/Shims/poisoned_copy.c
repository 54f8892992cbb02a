// Stands for a bug in a merge rule: a thread that merges or replays traps when it copies one value.
#define _GNU_SOURCE
#include <string.h>
#include <sys/prctl.h>

static const char poison[] = "a value that crashes whoever merges it";

static int merges(void) {
    char name[17] = "";
    prctl(PR_GET_NAME, name);
    return !strcmp(name, "a2-peers") || !strncmp(name, "a2-lane", 7) || !strncmp(name, "a2-merge", 8) ||
           !strncmp(name, "a2-load", 7);
}

// A release build also calls memcpy to decode a record into an array, whose count precedes its bytes. That is no merge.
static int is_array(const void *to, size_t count) {
    size_t stored;
    __builtin_memcpy(&stored, (const char *)to - 16, sizeof stored);
    return stored == count;
}

void *memcpy(void *to, const void *from, size_t count) {
    if (count == sizeof poison - 1 && !memcmp(from, poison, count) && merges() && !is_array(to, count))
        __builtin_trap();
    // A plain memmove would become a call of memcpy.
    void *(*volatile move)(void *, const void *, size_t) = memmove;
    return move(to, from, count);
}
