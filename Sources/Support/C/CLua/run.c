// The lifecycle of a state: it is opened once, compiles and runs scripts, and stays usable after any error.
//
// Anything that can run out of memory runs under lua_pcall. Those functions stay at the bottom of the stack, so calling
// them allocates nothing.
#include "state.h"

#include <stdlib.h>
#include <string.h>

// Indices at the bottom of the stack.
enum { on_error = 1, on_run, on_failure, on_compile, on_load, bottom = on_load };

// Larger buffers are freed after a run.
enum { buffer_kept = 65536 };

// MARK: errors

// Converts the error to a table with its script line. The first frame is the function that raised it; for a C function
// or a sandbox wrapper, the caller is reported instead.
static int place_error(lua_State *lua) {
    if (a2_lua_state(lua)->outcome == a2_script_ended) return 1;
    lua_settop(lua, 1);
    if (!lua_istable(lua, 1)) {
        if (lua_isnil(lua, 1)) {
            lua_pushliteral(lua, "ERR nil");
        } else if (lua_isstring(lua, 1)) {
            lua_pushfstring(lua, "ERR %s", lua_tostring(lua, 1));
        } else {
            lua_pushfstring(lua, "ERR %s", luaL_typename(lua, 1));
        }
        lua_createtable(lua, 0, 3);
        lua_insert(lua, 2);
        lua_setfield(lua, 2, "err");
        lua_replace(lua, 1);
    }
    lua_Debug place;
    for (int level = 1; level <= 3 && lua_getstack(lua, level, &place); level++) {
        lua_getinfo(lua, "Sl", &place);
        if (strcmp(place.what, "C") == 0) continue;
        // On a copy: a metatable of the script's own table would run its code here, where hooks may be off.
        lua_createtable(lua, 0, 4);
        static const char *const kept[] = {"err", "ignore_error_stats_update"};
        for (int index = 0; index < 2; index++) {
            lua_pushstring(lua, kept[index]);
            lua_rawget(lua, 1);
            lua_setfield(lua, 2, kept[index]);
        }
        lua_pushstring(lua, place.source);
        lua_setfield(lua, 2, "source");
        lua_pushinteger(lua, place.currentline);
        lua_setfield(lua, 2, "line");
        break;
    }
    return 1;
}

static const char *field(lua_State *lua, const char *name) {
    lua_pushstring(lua, name);
    lua_rawget(lua, 1);
    return lua_isstring(lua, -1) ? lua_tostring(lua, -1) : NULL;
}

// The reply of a run that ended with an error.
static int write_failure(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    a2_script_bytes name = state->run->name;
    state->reply.count = 0;
    state->outcome = a2_script_failed;
    lua_pushlstring(lua, (const char *)name.start, name.count);
    const char *script = lua_tostring(lua, -1);
    if (lua_istable(lua, 1)) {
        field(lua, "ignore_error_stats_update");
        if (lua_toboolean(lua, -1)) state->outcome = a2_script_failed_by_command;
        const char *text = field(lua, "err"), *source = field(lua, "source"), *line = field(lua, "line");
        if (text == NULL) text = "ERR unknown error";
        if (source != NULL && line != NULL) {
            lua_pushfstring(lua, "%s script: %s, on %s:%s.", text, script, source, line);
        } else {
            lua_pushstring(lua, text);
        }
    } else {
        const char *text = lua_isstring(lua, 1) ? lua_tostring(lua, 1) : "execution failure";
        lua_pushfstring(lua, "ERR Error running script %s, %s", script, text);
    }
    size_t count;
    const char *text = lua_tolstring(lua, -1, &count);
    a2_lua_write_line(lua, '-', text, count);
    return 0;
}

// MARK: running

static void push_texts(lua_State *lua, const a2_script_bytes *texts, size_t count) {
    lua_createtable(lua, (int)count, 0);
    for (size_t index = 0; index < count; index++) {
        lua_pushlstring(lua, (const char *)texts[index].start, texts[index].count);
        lua_rawseti(lua, -2, (int)index + 1);
    }
}

// Pops two values.
static void set_global_arguments(lua_State *lua) {
    for (int name = 3; name >= 2; name--) {
        lua_pushvalue(lua, lua_upvalueindex(name));
        lua_insert(lua, -2);
        lua_rawset(lua, lua_upvalueindex(1));
    }
}

// Its upvalues are the table behind the globals, "KEYS" and "ARGV".
static int run_script(lua_State *lua) {
    const a2_script_run *run = lua_touserdata(lua, 1);
    lua_settop(lua, 0);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, run->function);
    push_texts(lua, run->keys, run->key_count);
    push_texts(lua, run->arguments, run->argument_count);
    a2_script_state *state = a2_lua_state(lua);
    if (run->is_library_function) {
        if (state->has_global_arguments) {
            lua_settop(lua, 5);
            set_global_arguments(lua);
        }
        state->has_global_arguments = false;
        lua_call(lua, 2, 1);
    } else {
        state->has_global_arguments = true;
        set_global_arguments(lua);
        lua_call(lua, 0, 1);
    }
    a2_lua_write_reply(lua);
    return 0;
}

// The collector allocates when it shrinks the table of strings. Outside lua_pcall, Lua ends the process if that is refused.
static void collect(a2_script_state *state) {
    size_t memory_max = state->memory_max;
    state->memory_max = SIZE_MAX;
    lua_gc(state->lua, LUA_GCCOLLECT, 0);
    a2_script_set_memory_max(state, memory_max);
}

static void release_large(a2_script_state *state) {
    a2_lua_shrink(state, &state->reply, buffer_kept);
    a2_lua_shrink(state, &state->call_bytes, buffer_kept);
    a2_lua_shrink(state, &state->call_arguments, buffer_kept);
    a2_lua_shrink(state, &state->text, buffer_kept);
}

a2_script_outcome a2_script_execute(a2_script_state *state, const a2_script_run *run, a2_script_bytes *reply) {
    static const char too_little[] = "-ERR Error running script: not enough memory\r\n";
    lua_State *lua = state->lua;
    state->run = run;
    a2_lua_begin(state);
    state->protocol = 2;
    state->random = run->seed;
    a2_lua_reset_json(state);
    release_large(state);
    lua_pushvalue(lua, on_run);
    lua_pushlightuserdata(lua, (void *)run);
    int status = lua_pcall(lua, 1, 0, on_error);
    reply->start = NULL;
    if (status != 0 && state->outcome != a2_script_ended) {
        if (status == LUA_ERRMEM) collect(state);
        lua_pushvalue(lua, on_failure);
        lua_insert(lua, -2);
        if (lua_pcall(lua, 1, 0, 0) != 0) {
            state->outcome = a2_script_failed;
            reply->start = (const uint8_t *)too_little;
            reply->count = sizeof too_little - 1;
        }
    }
    lua_settop(lua, bottom);
    state->run = NULL;
    // Lua collects when its memory has doubled, which would exceed the limit.
    if (state->memory > state->memory_max / 2) collect(state);
    if (reply->start == NULL) {
        reply->start = state->reply.start;
        reply->count = state->reply.count;
    }
    return state->outcome;
}

// MARK: compiling

typedef struct {
    a2_script_bytes text;
    int32_t function;
} compilation;

static int compile(lua_State *lua) {
    compilation *wanted = lua_touserdata(lua, 1);
    if (a2_lua_compile(lua, wanted->text, "@user_script") != 0) return lua_error(lua);
    wanted->function = luaL_ref(lua, LUA_REGISTRYINDEX);
    return 0;
}

int32_t a2_script_compile(a2_script_state *state, a2_script_bytes text, a2_script_bytes *failure) {
    lua_State *lua = state->lua;
    lua_settop(lua, bottom);
    a2_lua_begin(state);
    compilation wanted = {text, -1};
    lua_pushvalue(lua, on_compile);
    lua_pushlightuserdata(lua, &wanted);
    if (lua_pcall(lua, 1, 0, 0) == 0) return wanted.function;
    // It stays on the stack until the next call.
    failure->start = (const uint8_t *)lua_tolstring(lua, -1, &failure->count);
    return -1;
}

bool a2_script_load_library(a2_script_state *state, a2_script_bytes text, a2_script_bytes *failure) {
    lua_State *lua = state->lua;
    lua_settop(lua, bottom);
    a2_lua_begin(state);
    lua_pushvalue(lua, on_load);
    lua_pushlightuserdata(lua, &text);
    int status = lua_pcall(lua, 1, 0, 0);
    if (status != 0) failure->start = (const uint8_t *)lua_tolstring(lua, -1, &failure->count);
    return status == 0;
}

void a2_script_forget(a2_script_state *state, int32_t function) {
    luaL_unref(state->lua, LUA_REGISTRYINDEX, function);
}

// MARK: opening

static int open_state(lua_State *lua) {
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_pushcfunction(lua, a2_lua_open_libraries);
    lua_call(lua, 0, 0);
    // The functions at the bottom of the stack, in index order.
    lua_pushcfunction(lua, place_error);
    lua_pushvalue(lua, 1);
    lua_pushliteral(lua, "KEYS");
    lua_pushliteral(lua, "ARGV");
    lua_pushcclosure(lua, run_script, 3);
    lua_pushcfunction(lua, write_failure);
    lua_pushcfunction(lua, compile);
    lua_pushcfunction(lua, a2_lua_load_library);
    return bottom;
}

a2_script_state *a2_script_open(a2_script_host host, size_t memory_max) {
    a2_script_state *state = calloc(1, sizeof *state);
    if (state == NULL) return NULL;
    state->host = host;
    state->memory_max = memory_max;
    if (a2_lua_open_heap(state)) state->lua = lua_newstate(a2_lua_allocate, state);
    if (state->lua != NULL) {
        lua_pushcfunction(state->lua, open_state);
        if (lua_pcall(state->lua, 0, bottom, 0) == 0) return state;
    }
    a2_script_close(state);
    return NULL;
}

void a2_script_close(a2_script_state *state) {
    if (state->lua != NULL) lua_close(state->lua);
    a2_lua_shrink(state, &state->reply, 0);
    a2_lua_shrink(state, &state->call_bytes, 0);
    a2_lua_shrink(state, &state->call_arguments, 0);
    a2_lua_shrink(state, &state->text, 0);
    a2_lua_close_heap(state);
    free(state);
}

void a2_script_set_memory_max(a2_script_state *state, size_t memory_max) {
    state->memory_max = memory_max > state->memory ? memory_max : state->memory;
}

size_t a2_script_memory(const a2_script_state *state) { return state->memory; }

void a2_script_collect(a2_script_state *state) {
    collect(state);
    release_large(state);
}
