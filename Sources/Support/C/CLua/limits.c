// Limits on the time and the thread stack that a script uses. The host owns the clock; this file decides when to ask it.
//
// One instruction, or one step of a loop in C, costs at most a pass over one string or table: `s + 0` reads all of s, and `next`
// may skip a whole emptied table. So the number of steps between two checks shrinks as the largest allocation grows, and a
// script exceeds its limit by about one pass over 128 MB, or over its largest value if that is larger.
#include "state.h"

enum {
    // While no block is large. Halves with each size class.
    interval_steps_max = 1 << a2_lua_size_class_count,
    // At and below this interval calls count as steps: one `..` can call a built-in metamethod 250 times.
    interval_steps_counting_calls = 64,
    // Threads that run scripts have many times this much, because the stack is not checked at every call.
    stack_bytes_max = 256 << 10,
};

static void on_hook(lua_State *lua, lua_Debug *event) {
    if (event->event == LUA_HOOKCALL) return a2_lua_step(lua);
    a2_lua_check_limits(lua);
}

// LuaJIT allows this at any moment, also from the allocator. One hook serves all coroutines.
static void set_interval(a2_script_state *state, int steps) {
    state->interval_steps = state->steps_left = steps;
    lua_sethook(state->lua, on_hook, LUA_MASKCOUNT | (steps <= interval_steps_counting_calls ? LUA_MASKCALL : 0), steps);
}

static void fit_interval(a2_script_state *state) {
    int classes = state->size_classes_used == 0 ? 0 : 32 - __builtin_clz(state->size_classes_used);
    if (state->interval_steps != interval_steps_max >> classes) set_interval(state, interval_steps_max >> classes);
}

static int size_class_of(size_t bytes) {
    int size_class = 63 - __builtin_clzll(bytes / a2_lua_large_bytes);
    return size_class < a2_lua_size_class_count ? size_class : a2_lua_size_class_count - 1;
}

// Only shortens the interval. Setting it restarts the count, so a script that could move it both ways would never be checked.
void a2_lua_count_large_block(a2_script_state *state, size_t bytes, int change) {
    int size_class = size_class_of(bytes);
    state->large_blocks[size_class] += change;
    state->size_classes_used &= ~(1u << size_class);
    state->size_classes_used |= (uint32_t)(state->large_blocks[size_class] > 0) << size_class;
    if (change > 0 && interval_steps_max >> (size_class + 1) < state->interval_steps) fit_interval(state);
}

void a2_lua_begin(a2_script_state *state) {
    state->outcome = a2_script_replied;
    state->stack_start = (uintptr_t)__builtin_frame_address(0);
    fit_interval(state);
}

int a2_lua_end(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    state->outcome = a2_script_ended;
    // Code that catches this error gets it again at its next instruction.
    set_interval(state, 1);
    lua_pushnil(lua);
    return lua_error(lua);
}

void a2_lua_check_time(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    if (state->outcome == a2_script_ended || !state->host.goes_on(state->host.context)) a2_lua_end(lua);
    fit_interval(state);
    state->steps_left = state->interval_steps;
}

void a2_lua_check_stack(lua_State *lua) {
    intptr_t used_bytes = (intptr_t)(a2_lua_state(lua)->stack_start - (uintptr_t)__builtin_frame_address(0));
    if (used_bytes > stack_bytes_max) luaL_error(lua, "C stack overflow");
}

void a2_lua_check_limits(lua_State *lua) {
    a2_lua_check_time(lua);
    a2_lua_check_stack(lua);
}
