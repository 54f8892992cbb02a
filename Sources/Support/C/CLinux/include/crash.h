// The last words of a process that gets a fatal signal.
#pragma once

#include <stddef.h>

typedef struct {
    // The file for the note; empty for none.
    const char *_Nonnull path;
    // The exit status if the note has the field "repeated". Otherwise the signal ends the process.
    int repeated_status;
    // Writes at most 4096 bytes of further fields, and must not allocate. The last two members are its arguments.
    void (*_Nonnull describe)(char *_Nonnull, const char *_Nonnull, const char *_Nonnull const *_Nonnull);
    const char *_Nonnull previous_culprit;
    const char *_Nonnull const *_Nonnull commands;
    // Runs once the note is on the disk. It may allocate: if it hangs or crashes, the process ends all the same.
    void (*_Nonnull follow_up)(const char *_Nonnull note, void *_Nonnull const *_Nonnull frames, int frame_count);
} a2_crash_plan;

// The plan's strings must stay valid. Also prepares the calling thread.
void a2_crash_install(a2_crash_plan plan);

// Gives the calling thread a stack for the handler, so that an overflow of its own is reported too.
void a2_crash_prepare_thread(void);
void a2_crash_release_thread(void);

// Writes the file and the offset of a code address, and its function if the file has symbols.
void a2_describe_address(const void *_Nonnull address, char *_Nonnull text, size_t capacity);
