// Internal declarations: the state, its buffers, and each file's functions.
#pragma once

#include "CLua.h"

#include <luajit-2.1/lauxlib.h>
#include <luajit-2.1/lua.h>
#include <luajit-2.1/lualib.h>

typedef struct {
    uint8_t *start;
    size_t count;
    size_t capacity;
} a2_lua_buffer;

// Set by the cjson functions of the same names.
typedef struct {
    bool sparse_converts;
    int sparse_ratio;
    int sparse_safe;
    int encode_depth_max;
    int decode_depth_max;
    int precision;
    // 0: an error, 1: as C prints them, 2: null.
    int encode_invalid;
    bool decode_invalid;
} a2_lua_json_settings;

// Blocks from this size on are counted by size class, each twice the size of the one before: see limits.c.
enum { a2_lua_large_bytes = 128 << 10, a2_lua_size_class_count = 10 };

struct a2_script_state {
    lua_State *lua;
    a2_script_host host;
    size_t memory;
    size_t memory_max;
    // The source of all blocks. `owner` is null for the C library's heap; see a2_lua_open_heap.
    struct {
        lua_State *owner;
        lua_Alloc resize;
        void *context;
    } heap;
    int large_blocks[a2_lua_size_class_count];
    // One bit for each size class that has a block.
    uint32_t size_classes_used;
    // Steps between time checks, and steps left for loops in C. The hook counts instructions separately.
    int interval_steps;
    int steps_left;
    // The result of getmetatable on a read-only table.
    const void *closed;
    // Null between runs.
    const a2_script_run *run;
    // A library's source is running.
    bool is_loading;
    // The thread's stack position when the run began.
    uintptr_t stack_start;
    // KEYS and ARGV of the last script are still in the globals.
    bool has_global_arguments;
    a2_script_outcome outcome;
    // Set by redis.setresp.
    int protocol;
    uint64_t random;
    // The settings of `cjson`; those that cjson.new makes have their own.
    a2_lua_json_settings *json;
    // The run's reply to the client.
    a2_lua_buffer reply;
    // The current call's argument bytes and ranges.
    a2_lua_buffer call_bytes;
    a2_lua_buffer call_arguments;
    // Scratch space for the codecs, which never call Lua while using it.
    a2_lua_buffer text;
};

// The state is the context of Lua's allocator.
static inline a2_script_state *a2_lua_state(lua_State *lua) {
    void *context;
    lua_getallocf(lua, &context);
    return context;
}

// memory.c: buffers count towards the state's memory, and raise a Lua error at the limit.
void *a2_lua_allocate(void *context, void *old, size_t old_count, size_t count);
void a2_lua_grow(lua_State *lua, a2_lua_buffer *buffer, size_t more);
void a2_lua_shrink(a2_script_state *state, a2_lua_buffer *buffer, size_t kept);
// Must precede the first allocation. False if out of memory.
bool a2_lua_open_heap(a2_script_state *state);
// Must follow the release of the last block.
void a2_lua_close_heap(a2_script_state *state);

static inline uint8_t *a2_lua_reserve(lua_State *lua, a2_lua_buffer *buffer, size_t more) {
    if (buffer->capacity - buffer->count < more) a2_lua_grow(lua, buffer, more);
    return buffer->start + buffer->count;
}

void a2_lua_append(lua_State *lua, a2_lua_buffer *buffer, const void *bytes, size_t count);
void a2_lua_append_byte(lua_State *lua, a2_lua_buffer *buffer, uint8_t byte);

// limits.c: `change` is 1 for a new block of at least a2_lua_large_bytes, and -1 for a freed one.
void a2_lua_count_large_block(a2_script_state *state, size_t bytes, int change);
// Must precede every entry into Lua: a run, a compilation, the load of a library.
void a2_lua_begin(a2_script_state *state);
// Ends the run with an error that the script cannot catch.
int a2_lua_end(lua_State *lua);
// Ends the run if the host says so.
void a2_lua_check_time(lua_State *lua);
// Raises an error if the run has used its share of the thread's stack. LuaJIT does not limit nested calls through C.
void a2_lua_check_stack(lua_State *lua);
// Both checks.
void a2_lua_check_limits(lua_State *lua);

// No hook fires inside a C function, so its loops call this for each value that they handle.
static inline void a2_lua_step(lua_State *lua) {
    if (--a2_lua_state(lua)->steps_left <= 0) a2_lua_check_time(lua);
}

// compile.c: pushes the function or an error, and returns the status of lua_load.
int a2_lua_compile(lua_State *lua, a2_script_bytes text, const char *name);
// `load` and `loadstring` for scripts.
int a2_lua_load(lua_State *lua);

// variadic.c: replaces functions in the global tables `math`, `bit` and `string`.
void a2_lua_replace_variadics(lua_State *lua);
// An argument of a function of `bit`.
uint32_t a2_lua_check_bits(lua_State *lua, int index);

// values.c: replies of commands as values, and values as replies.
void a2_lua_push_reply(lua_State *lua, a2_script_bytes reply);
// Pops the value.
void a2_lua_write_reply(lua_State *lua);
// Replaces CR and LF with spaces, so that the text cannot end the line.
void a2_lua_write_line(lua_State *lua, char type, const char *text, size_t count);

// library.c, json.c, msgpack.c, struct.c: each pushes one table of functions.
void a2_lua_push_redis(lua_State *lua);
void a2_lua_push_json(lua_State *lua);
void a2_lua_push_msgpack(lua_State *lua);
void a2_lua_push_struct(lua_State *lua);
// json_decode.c
int a2_lua_decode_json(lua_State *lua);
// Resets the settings that a script changed.
void a2_lua_reset_json(a2_script_state *state);

// Pushes an error as redis.call raises it; `text` is without its code.
void a2_lua_push_error(lua_State *lua, const char *text);

// sandbox.c: a C function that opens all libraries and makes them read-only.
int a2_lua_open_libraries(lua_State *lua);
// Replaces the table on top of the stack with a read-only proxy.
void a2_lua_close_table(lua_State *lua);
// Makes it an error to read a field that the table on top of the stack lacks.
void a2_lua_refuse_unknown(lua_State *lua);

// functions.c: makes the globals of libraries, after those of scripts.
void a2_lua_open_functions(lua_State *lua);
// A C function that loads the library whose a2_script_bytes it is called with.
int a2_lua_load_library(lua_State *lua);

// patterns.c: puts find, match, gmatch and gsub into the table on top of the stack.
void a2_lua_add_patterns(lua_State *lua);
