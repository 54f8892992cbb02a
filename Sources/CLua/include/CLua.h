// Lua for scripts: one state per loop, closed off from the machine, with a limit on its memory.
//
// An error in Lua jumps over the frames below it, so nothing of Swift may stand there: a script's commands are gathered here,
// the host runs one and returns, and only then is its reply turned into values or raised.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct a2_script_state a2_script_state;

typedef struct {
    const uint8_t *_Nullable start;
    size_t count;
} a2_script_bytes;

// Where an argument lies in the bytes of its call: laid out as RESP's ArgumentRange.
typedef struct {
    int32_t offset;
    int32_t place;
    int64_t count;
} a2_script_argument;

typedef struct {
    const uint8_t *_Nonnull bytes;
    const a2_script_argument *_Nonnull arguments;
    size_t count;
    // What the script wants replies in: 2 or 3.
    int32_t protocol;
} a2_script_call;

typedef enum __attribute__((enum_extensibility(closed))) {
    a2_script_permission_allowed,
    a2_script_permission_denied,
    a2_script_permission_unknown,
    a2_script_permission_malformed,
} a2_script_permission;

// What redis.register_function was called with.
typedef struct {
    int32_t function;
    a2_script_bytes name;
    // Its start is nil where there is none.
    a2_script_bytes description;
    // A comma stands behind each.
    a2_script_bytes flags;
} a2_script_function;

// What a script asks for while it runs.
typedef struct {
    void *_Nullable context;
    // Runs a command. The reply's bytes stay valid until the next call. False ends the script, whatever it would catch.
    bool (*_Nonnull run)(void *_Nullable context, const a2_script_call *_Nonnull call, a2_script_bytes *_Nonnull reply);
    // Asked repeatedly while a text compiles or runs. False ends that.
    bool (*_Nonnull goes_on)(void *_Nullable context);
    // os.clock: seconds since an arbitrary moment.
    double (*_Nonnull clock)(void *_Nullable context);
    // redis.log with Redis' levels, 0 to 3.
    void (*_Nonnull log)(void *_Nullable context, int32_t level, a2_script_bytes text);
    // Whether the script's user may run `call`.
    a2_script_permission (*_Nonnull permits)(void *_Nullable context, const a2_script_call *_Nonnull call);
    // A library that loads registers a function. Nil, and the host owns the function; or why the host refuses it.
    const char *_Nullable (*_Nonnull registers)(void *_Nullable context, const a2_script_function *_Nonnull function);
} a2_script_host;

typedef struct {
    // As a2_script_compile returned it.
    int32_t function;
    // KEYS and ARGV are its arguments, not globals.
    bool is_library_function;
    // What the client reads: 2 or 3.
    int32_t protocol;
    // Of math.random.
    uint64_t seed;
    // For error texts.
    a2_script_bytes name;
    const a2_script_bytes *_Nullable keys;
    size_t key_count;
    const a2_script_bytes *_Nullable arguments;
    size_t argument_count;
} a2_script_run;

typedef enum __attribute__((enum_extensibility(closed))) {
    a2_script_replied,
    // The reply is an error that the host has not counted yet.
    a2_script_failed,
    // The reply is the error of a command.
    a2_script_failed_by_command,
    // The host has ended it; there is no reply.
    a2_script_ended,
} a2_script_outcome;

// Nil where there is no memory for it.
a2_script_state *_Nullable a2_script_open(a2_script_host host, size_t memory_max);
void a2_script_close(a2_script_state *_Nonnull state);

void a2_script_set_memory_max(a2_script_state *_Nonnull state, size_t memory_max);
size_t a2_script_memory(const a2_script_state *_Nonnull state);

// The number of the function that a text has become, or -1 and why not, valid until the next call.
int32_t a2_script_compile(a2_script_state *_Nonnull state, a2_script_bytes text, a2_script_bytes *_Nonnull failure);
void a2_script_forget(a2_script_state *_Nonnull state, int32_t function);

// Runs the text of a library, which registers its functions with the host. False, and why, valid until the next call.
bool a2_script_load_library(a2_script_state *_Nonnull state, a2_script_bytes text, a2_script_bytes *_Nonnull failure);

// `reply` is as the client reads it, and valid until the next run.
a2_script_outcome a2_script_execute(
    a2_script_state *_Nonnull state, const a2_script_run *_Nonnull run, a2_script_bytes *_Nonnull reply);

// Frees what scripts have left behind.
void a2_script_collect(a2_script_state *_Nonnull state);
