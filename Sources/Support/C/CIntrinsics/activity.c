// Describes a thread's activity from a signal handler, where the heap may be damaged or locked.
#include "CIntrinsics.h"

#include <inttypes.h>
#include <stdio.h>

// A longer name would not fit into an option.
enum { key_bytes_max = 1024 };

// The innermost work is to blame, except that a keyspace can only be left out as a whole. Nothing is to blame during a
// command: the node can start again, and only a client can repeat it.
static void describe_culprit(char *text, const a2_activity *activity) {
    text[0] = 0;
    if (activity->command) return;
    if (activity->keyspace) {
        sprintf(text, "keyspace %.255s", activity->keyspace);
    } else if (activity->key && activity->key_count <= key_bytes_max) {
        text += sprintf(text, "key %zu ", activity->key_database);
        for (size_t index = 0; index < activity->key_count; index++) text += sprintf(text, "%02x", activity->key[index]);
    } else if (activity->frame_stamp) {
        sprintf(text, "frame %zu %" PRIu64, activity->frame_partition, activity->frame_stamp);
    }
}

void a2_describe_activity(char *text, const char *previous_culprit, const char *const *commands) {
    const a2_activity *activity = a2_current_activity();
    char culprit[2 * key_bytes_max + 32];
    text[0] = 0;
    if (activity->file) text += sprintf(text, "invariant %.200s:%zu\n", activity->file, activity->line);
    if (activity->command) text += sprintf(text, "command %s\n", commands[activity->command - 1]);
    if (activity->keyspace) text += sprintf(text, "keyspace %.255s\n", activity->keyspace);
    if (activity->frame_stamp) {
        text += sprintf(text, "frame %zu %" PRIu64 "\n", activity->frame_partition, activity->frame_stamp);
    }
    describe_culprit(culprit, activity);
    if (!culprit[0]) return;
    sprintf(text, "culprit %s\n%s", culprit, strcmp(culprit, previous_culprit) == 0 ? "repeated yes\n" : "");
}
