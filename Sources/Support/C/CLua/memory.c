// Memory accounting for a state. Allocations above the limit fail, so that the script fails and not the server.
#include "state.h"

#include <stdlib.h>
#include <string.h>

// A value of LuaJIT holds 47 bits of an address. Linux stays below that limit on x86-64, but uses 48 bits on arm64.
#if defined(__x86_64__)
static const bool has_low_addresses = true;
#else
static const bool has_low_addresses = false;
#endif

// LuaJIT's own allocator maps memory at low addresses. Only a state can create one, so an empty state lends its own.
bool a2_lua_open_heap(a2_script_state *state) {
    if (has_low_addresses) return true;
    state->heap.owner = luaL_newstate();
    if (state->heap.owner == NULL) return false;
    state->heap.resize = lua_getallocf(state->heap.owner, &state->heap.context);
    return true;
}

void a2_lua_close_heap(a2_script_state *state) {
    if (state->heap.owner != NULL) lua_close(state->heap.owner);
}

static void *resize(a2_script_state *state, void *old, size_t old_count, size_t count) {
    if (!has_low_addresses) return state->heap.resize(state->heap.context, old, old_count, count);
    if (count > 0) return realloc(old, count);
    free(old);
    return NULL;
}

void *a2_lua_allocate(void *context, void *old, size_t old_count, size_t count) {
    a2_script_state *state = context;
    if (count > old_count && count - old_count > state->memory_max - state->memory) return NULL;
    void *bytes = resize(state, old, old_count, count);
    if (bytes == NULL && count > 0) {
        // Lua assumes that shrinking never fails.
        if (count > old_count) return NULL;
        bytes = old;
    }
    state->memory += count - old_count;
    if (old_count >= a2_lua_large_bytes) a2_lua_count_large_block(state, old_count, -1);
    if (count >= a2_lua_large_bytes) a2_lua_count_large_block(state, count, 1);
    return bytes;
}

void a2_lua_grow(lua_State *lua, a2_lua_buffer *buffer, size_t more) {
    a2_script_state *state = a2_lua_state(lua);
    size_t wanted = buffer->capacity < 256 ? 256 : buffer->capacity;
    while (wanted - buffer->count < more && wanted < state->memory_max) wanted *= 2;
    uint8_t *start = NULL;
    if (wanted - buffer->count >= more) start = a2_lua_allocate(state, buffer->start, buffer->capacity, wanted);
    if (start == NULL) luaL_error(lua, "not enough memory");
    buffer->start = start;
    buffer->capacity = wanted;
}

void a2_lua_shrink(a2_script_state *state, a2_lua_buffer *buffer, size_t kept) {
    buffer->count = 0;
    if (buffer->capacity <= kept) return;
    a2_lua_allocate(state, buffer->start, buffer->capacity, 0);
    buffer->start = NULL;
    buffer->capacity = 0;
}

void a2_lua_append(lua_State *lua, a2_lua_buffer *buffer, const void *bytes, size_t count) {
    if (count == 0) return;
    memcpy(a2_lua_reserve(lua, buffer, count), bytes, count);
    buffer->count += count;
}

void a2_lua_append_byte(lua_State *lua, a2_lua_buffer *buffer, uint8_t byte) {
    *a2_lua_reserve(lua, buffer, 1) = byte;
    buffer->count += 1;
}
