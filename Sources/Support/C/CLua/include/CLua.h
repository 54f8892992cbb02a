// The Lua runtime: one sandboxed state per event loop, with a memory limit.
//
// A Lua error unwinds the stack, so no Swift frame may be in its way. A command's arguments are collected here, the
// host runs it and returns, and only then is the reply converted to values or raised.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct a2_script_state a2_script_state;

typedef struct {
    const uint8_t *_Nullable start;
    size_t count;
} a2_script_bytes;

// An argument's position in the bytes of its call. Same layout as RESP's ArgumentRange.
typedef struct {
    int32_t offset;
    int32_t place;
    int64_t count;
} a2_script_argument;

typedef struct {
    const uint8_t *_Nonnull bytes;
    const a2_script_argument *_Nonnull arguments;
    size_t count;
    // The script's RESP version: 2 or 3.
    int32_t protocol;
} a2_script_call;

typedef enum __attribute__((enum_extensibility(closed))) {
    a2_script_permission_allowed,
    a2_script_permission_denied,
    a2_script_permission_unknown,
    a2_script_permission_malformed,
} a2_script_permission;

// The arguments of redis.register_function.
typedef struct {
    int32_t function;
    a2_script_bytes name;
    // `start` is null if absent.
    a2_script_bytes description;
    // Each is followed by a comma.
    a2_script_bytes flags;
} a2_script_function;

// The host's callbacks for a running script.
typedef struct {
    void *_Nullable context;
    // Runs a command. The reply stays valid until the next call. False aborts the script; pcall cannot catch that.
    bool (*_Nonnull run)(void *_Nullable context, const a2_script_call *_Nonnull call, a2_script_bytes *_Nonnull reply);
    // Polled during compilation and execution. False aborts.
    bool (*_Nonnull goes_on)(void *_Nullable context);
    // os.clock: seconds since an arbitrary moment.
    double (*_Nonnull clock)(void *_Nullable context);
    // redis.log with Redis' levels, 0 to 3.
    void (*_Nonnull log)(void *_Nullable context, int32_t level, a2_script_bytes text);
    // Whether the script's user may run `call`.
    a2_script_permission (*_Nonnull permits)(void *_Nullable context, const a2_script_call *_Nonnull call);
    // Registers a library's function. Returns null if the host takes ownership, or else an error message.
    const char *_Nullable (*_Nonnull registers)(void *_Nullable context, const a2_script_function *_Nonnull function);
} a2_script_host;

typedef struct {
    // As a2_script_compile returned it.
    int32_t function;
    // KEYS and ARGV are its arguments, not globals.
    bool is_library_function;
    // The client's RESP version: 2 or 3.
    int32_t protocol;
    // For math.random.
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
    // The host aborted it; there is no reply.
    a2_script_ended,
} a2_script_outcome;

// Null if out of memory.
a2_script_state *_Nullable a2_script_open(a2_script_host host, size_t memory_max);
void a2_script_close(a2_script_state *_Nonnull state);

void a2_script_set_memory_max(a2_script_state *_Nonnull state, size_t memory_max);
size_t a2_script_memory(const a2_script_state *_Nonnull state);

// Returns the compiled function's id, or -1 with a `failure` that is valid until the next call.
int32_t a2_script_compile(a2_script_state *_Nonnull state, a2_script_bytes text, a2_script_bytes *_Nonnull failure);
void a2_script_forget(a2_script_state *_Nonnull state, int32_t function);

// Runs a library's source, which registers its functions. On false, `failure` is valid until the next call.
bool a2_script_load_library(a2_script_state *_Nonnull state, a2_script_bytes text, a2_script_bytes *_Nonnull failure);

// `reply` is encoded for the client, and valid until the next run.
a2_script_outcome a2_script_execute(
    a2_script_state *_Nonnull state, const a2_script_run *_Nonnull run, a2_script_bytes *_Nonnull reply);

// Runs a full garbage collection.
void a2_script_collect(a2_script_state *_Nonnull state);
