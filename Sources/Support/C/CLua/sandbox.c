// A script's globals: only Redis' libraries, protected so that no script can change them for the next.
//
// LuaJIT has no read-only tables. Scripts get empty proxy tables, whose protected metatables forward reads and reject
// writes. Functions that bypass metatables are replaced by versions that reject these proxies.
#include "state.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int refuse_change(lua_State *lua) { return luaL_error(lua, "Attempt to modify a readonly table"); }

static int refuse_unknown(lua_State *lua) {
    const char *name = lua_isstring(lua, 2) ? lua_tostring(lua, 2) : luaL_typename(lua, 2);
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'", name);
}

// MARK: read-only tables

// The result of getmetatable on a read-only table: empty and also read-only.
static void push_closed(lua_State *lua) { lua_getfield(lua, LUA_REGISTRYINDEX, "closed"); }

static void make_closed(lua_State *lua) {
    lua_newtable(lua);
    lua_createtable(lua, 0, 2);
    lua_pushcfunction(lua, refuse_change);
    lua_setfield(lua, -2, "__newindex");
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "__metatable");
    lua_setmetatable(lua, -2);
    a2_lua_state(lua)->closed = lua_topointer(lua, -1);
    lua_setfield(lua, LUA_REGISTRYINDEX, "closed");
}

void a2_lua_refuse_unknown(lua_State *lua) {
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, refuse_unknown);
    lua_setfield(lua, -2, "__index");
    lua_setmetatable(lua, -2);
}

void a2_lua_close_table(lua_State *lua) {
    lua_newtable(lua);
    lua_createtable(lua, 0, 3);
    lua_pushvalue(lua, -3);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, refuse_change);
    lua_setfield(lua, -2, "__newindex");
    push_closed(lua);
    lua_setfield(lua, -2, "__metatable");
    lua_setmetatable(lua, -2);
    lua_replace(lua, -2);
}

static bool is_closed(lua_State *lua, int index) {
    if (!lua_getmetatable(lua, index)) return false;
    lua_pushliteral(lua, "__metatable");
    lua_rawget(lua, -2);
    bool is_closed = lua_topointer(lua, -1) == a2_lua_state(lua)->closed;
    lua_pop(lua, 2);
    return is_closed;
}

static void check_open(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TTABLE);
    if (is_closed(lua, 1)) refuse_change(lua);
}

// MARK: functions that bypass metatables

static int set_metatable(lua_State *lua) {
    check_open(lua);
    luaL_argcheck(lua, lua_isnil(lua, 2) || lua_istable(lua, 2), 2, "nil or table expected");
    if (luaL_getmetafield(lua, 1, "__metatable")) return luaL_error(lua, "cannot change a protected metatable");
    lua_settop(lua, 2);
    lua_setmetatable(lua, 1);
    return 1;
}

static int set_raw(lua_State *lua) {
    check_open(lua);
    luaL_checkany(lua, 2);
    luaL_checkany(lua, 3);
    lua_settop(lua, 3);
    lua_rawset(lua, 1);
    return 1;
}

static int insert(lua_State *lua) {
    check_open(lua);
    int end = (int)lua_objlen(lua, 1) + 1;
    int place = end;
    if (lua_gettop(lua) == 3) {
        place = luaL_checkint(lua, 2);
        if (place > end) end = place;
        for (int index = end; index > place; index--) {
            a2_lua_step(lua);
            lua_rawgeti(lua, 1, index - 1);
            lua_rawseti(lua, 1, index);
        }
    } else if (lua_gettop(lua) != 2) {
        return luaL_error(lua, "wrong number of arguments to 'insert'");
    }
    lua_rawseti(lua, 1, place);
    return 0;
}

// MARK: loops that run no instruction, so that no hook fires

// Calls the function in the upvalue.
static int call_wrapped(lua_State *lua) {
    a2_lua_check_stack(lua);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, lua_gettop(lua) - 1, LUA_MULTRET);
    return lua_gettop(lua);
}

static int ask_and_call(lua_State *lua) {
    a2_lua_check_limits(lua);
    return call_wrapped(lua);
}

// If the argument is a C function, wraps it to check the limits on each call.
static void watch_callback(lua_State *lua, int index) {
    if (!lua_iscfunction(lua, index)) return;
    lua_pushvalue(lua, index);
    lua_pushcclosure(lua, ask_and_call, 1);
    lua_replace(lua, index);
}

static int visit(lua_State *lua) {
    watch_callback(lua, 2);
    return call_wrapped(lua);
}

static int remove_element(lua_State *lua) {
    check_open(lua);
    return call_wrapped(lua);
}

static int is_less(lua_State *lua) {
    lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
    return 1;
}

// Comparing two long strings takes milliseconds, and a bad input order takes quadratic time.
static int sort(lua_State *lua) {
    check_open(lua);
    if (lua_isnoneornil(lua, 2)) {
        lua_settop(lua, 1);
        lua_pushcfunction(lua, is_less);
    }
    return visit(lua);
}

// LuaJIT's version tail-calls __tostring, which may be tostring again.
static int to_text(lua_State *lua) {
    if (!lua_isstring(lua, 1)) return call_wrapped(lua);
    lua_settop(lua, 1);
    lua_tostring(lua, 1);
    return 1;
}

// A coroutine.wrap function resumes on the thread's stack, and a chain of them runs no instruction for the hook.
static int wrap_coroutine(lua_State *lua) {
    luaL_checktype(lua, 1, LUA_TFUNCTION);
    call_wrapped(lua);
    lua_pushcclosure(lua, call_wrapped, 1);
    return 1;
}

// A caller that catches the overflow of one coroutine must not be able to nest another.
static int resume_coroutine(lua_State *lua) {
    luaL_argcheck(lua, lua_isthread(lua, 1), 1, "coroutine expected");
    return call_wrapped(lua);
}

// redis.call raises a table; pcall returns its text, as it did before Redis 7.
static int protected_call(lua_State *lua) {
    a2_lua_step(lua);
    a2_lua_check_stack(lua);
    luaL_checkany(lua, 1);
    int status = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0);
    if (a2_lua_state(lua)->outcome == a2_script_ended) return a2_lua_end(lua);
    if (status != 0 && lua_istable(lua, -1)) {
        lua_pushliteral(lua, "err");
        lua_rawget(lua, -2);
        if (lua_isstring(lua, -1)) {
            lua_replace(lua, -2);
        } else {
            lua_pop(lua, 1);
        }
    }
    luaL_checkstack(lua, 1, "too many results");
    lua_pushboolean(lua, status == 0);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

// The handler runs after unwinding. If called where the hook raised the error, it could run forever with hooks off.
static int protected_call_with_handler(lua_State *lua) {
    a2_lua_step(lua);
    a2_lua_check_stack(lua);
    luaL_checkany(lua, 2);
    lua_pushvalue(lua, 2);
    lua_remove(lua, 2);
    lua_insert(lua, 1);
    int status = lua_pcall(lua, lua_gettop(lua) - 2, LUA_MULTRET, 0);
    if (a2_lua_state(lua)->outcome == a2_script_ended) return a2_lua_end(lua);
    luaL_checkstack(lua, 2, "too many results");
    if (status != 0) {
        lua_pushvalue(lua, 1);
        lua_insert(lua, 2);
        lua_pcall(lua, 1, 1, 0);
    }
    lua_pushboolean(lua, status == 0);
    lua_replace(lua, 1);
    return lua_gettop(lua);
}

// A script must not leave the collector stopped for the next one.
static int collect_garbage(lua_State *lua) {
    a2_lua_check_limits(lua);
    const char *wish = luaL_optstring(lua, 1, "collect");
    if (strcmp(wish, "count") == 0) {
        lua_pushnumber(lua, lua_gc(lua, LUA_GCCOUNT, 0) + lua_gc(lua, LUA_GCCOUNTB, 0) / 1024.0);
    } else if (strcmp(wish, "step") == 0) {
        lua_pushboolean(lua, lua_gc(lua, LUA_GCSTEP, luaL_optint(lua, 2, 0)));
    } else {
        if (strcmp(wish, "collect") == 0) lua_gc(lua, LUA_GCCOLLECT, 0);
        lua_pushinteger(lua, 0);
    }
    return 1;
}

// MARK: where LuaJIT differs from the Lua of Redis

// LuaJIT's version pads to any width, and mishandles the lowest one. A negative width asks for capitals.
static int to_hexadecimal(lua_State *lua) {
    uint32_t bits = a2_lua_check_bits(lua, 1);
    int64_t width = lua_isnone(lua, 2) ? 8 : (int32_t)a2_lua_check_bits(lua, 2);
    char digits[9];
    snprintf(digits, sizeof digits, width < 0 ? "%08X" : "%08x", bits);
    lua_pushstring(lua, llabs(width) < 8 ? digits + 8 - llabs(width) : digits);
    return 1;
}

// LuaJIT reads a count or a position beyond 32 bits as a negative one. No string is that long, so the nearest one will do.
static int64_t check_saturated(lua_State *lua, int index) {
    lua_Number number = luaL_checknumber(lua, index);
    return number >= INT32_MAX ? INT32_MAX : number > INT32_MIN ? (int64_t)number : INT32_MIN;
}

static int repeat_text(lua_State *lua) {
    luaL_checkstring(lua, 1);
    lua_pushnumber(lua, (lua_Number)check_saturated(lua, 2));
    lua_replace(lua, 2);
    return call_wrapped(lua);
}

// The number of bytes at the positions from `first` to `last`, of which a negative one counts from the end.
static size_t select_bytes(const char **text, size_t count, int64_t first, int64_t last) {
    if (first < 0) first += (int64_t)count + 1;
    if (last < 0) last += (int64_t)count + 1;
    if (first < 1) first = 1;
    if (last > (int64_t)count) last = (int64_t)count;
    if (first > last) return 0;
    *text += first - 1;
    return (size_t)(last - first + 1);
}

static int substring(lua_State *lua) {
    size_t count;
    const char *text = luaL_checklstring(lua, 1, &count);
    int64_t first = check_saturated(lua, 2);
    count = select_bytes(&text, count, first, lua_isnoneornil(lua, 3) ? -1 : check_saturated(lua, 3));
    lua_pushlstring(lua, text, count);
    return 1;
}

static int byte_values(lua_State *lua) {
    size_t count;
    const char *text = luaL_checklstring(lua, 1, &count);
    int64_t first = lua_isnoneornil(lua, 2) ? 1 : check_saturated(lua, 2);
    count = select_bytes(&text, count, first, lua_isnoneornil(lua, 3) ? first : check_saturated(lua, 3));
    luaL_checkstack(lua, (int)count, "string slice too long");
    for (size_t index = 0; index < count; index++) lua_pushinteger(lua, (unsigned char)text[index]);
    return (int)count;
}

// The only function of `os` that scripts have.
static int read_clock(lua_State *lua) {
    a2_script_host host = a2_lua_state(lua)->host;
    lua_pushnumber(lua, host.clock(host.context));
    return 1;
}

// MARK: random numbers

static uint64_t next_random(a2_script_state *state) {
    uint64_t mixed = state->random += 0x9E3779B97F4A7C15u;
    mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9u;
    mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EBu;
    return mixed ^ mixed >> 31;
}

static int random_number(lua_State *lua) {
    lua_Number share = (lua_Number)(next_random(a2_lua_state(lua)) >> 11) * 0x1p-53;
    int count = lua_gettop(lua);
    if (count == 0) {
        lua_pushnumber(lua, share);
        return 1;
    }
    if (count > 2) return luaL_error(lua, "wrong number of arguments");
    lua_Number low = count == 2 ? floor(luaL_checknumber(lua, 1)) : 1;
    lua_Number high = floor(luaL_checknumber(lua, count));
    luaL_argcheck(lua, low <= high, count, "interval is empty");
    lua_pushnumber(lua, floor(share * (high - low + 1)) + low);
    return 1;
}

static int seed_random(lua_State *lua) {
    lua_Number seed = luaL_checknumber(lua, 1);
    memcpy(&a2_lua_state(lua)->random, &seed, sizeof seed);
    return 0;
}

// MARK: opening

static void open_library(lua_State *lua, const char *name, lua_CFunction open) {
    lua_pushcfunction(lua, open);
    lua_pushstring(lua, name);
    lua_call(lua, 1, 0);
}

// Wraps a field of the table on top of the stack.
static void replace_field(lua_State *lua, const char *name, lua_CFunction function) {
    lua_getfield(lua, -1, name);
    lua_pushcclosure(lua, function, 1);
    lua_setfield(lua, -2, name);
}

static void rename_field(lua_State *lua, const char *name, const char *alias) {
    lua_getfield(lua, -1, name);
    lua_setfield(lua, -2, alias);
}

static void adapt_libraries(lua_State *lua) {
    lua_getglobal(lua, "table");
    replace_field(lua, "insert", insert);
    replace_field(lua, "remove", remove_element);
    replace_field(lua, "sort", sort);
    replace_field(lua, "foreach", visit);
    replace_field(lua, "foreachi", visit);
    lua_pushnil(lua);
    lua_setfield(lua, -2, "move");
    lua_getglobal(lua, "math");
    replace_field(lua, "random", random_number);
    replace_field(lua, "randomseed", seed_random);
    rename_field(lua, "fmod", "mod");
    lua_getglobal(lua, "string");
    a2_lua_add_patterns(lua);
    replace_field(lua, "rep", repeat_text);
    replace_field(lua, "sub", substring);
    replace_field(lua, "byte", byte_values);
    rename_field(lua, "gmatch", "gfind");
    lua_getglobal(lua, "coroutine");
    replace_field(lua, "wrap", wrap_coroutine);
    replace_field(lua, "resume", resume_coroutine);
    lua_getglobal(lua, "bit");
    replace_field(lua, "tohex", to_hexadecimal);
    lua_newtable(lua);
    replace_field(lua, "clock", read_clock);
    lua_setglobal(lua, "os");
    lua_pop(lua, 5);
    a2_lua_replace_variadics(lua);
    static const char *const gone[] = {"print", "dofile", "loadfile", "newproxy", "getfenv", "setfenv", "module", "require"};
    for (size_t index = 0; index < sizeof gone / sizeof *gone; index++) {
        lua_pushnil(lua);
        lua_setglobal(lua, gone[index]);
    }
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    replace_field(lua, "tostring", to_text);
    lua_pop(lua, 1);
    lua_register(lua, "load", a2_lua_load);
    lua_register(lua, "loadstring", a2_lua_load);
    lua_register(lua, "pcall", protected_call);
    lua_register(lua, "xpcall", protected_call_with_handler);
    lua_register(lua, "setmetatable", set_metatable);
    lua_register(lua, "rawset", set_raw);
    lua_register(lua, "collectgarbage", collect_garbage);
}

int a2_lua_open_libraries(lua_State *lua) {
    open_library(lua, "", luaopen_base);
    open_library(lua, LUA_TABLIBNAME, luaopen_table);
    open_library(lua, LUA_STRLIBNAME, luaopen_string);
    open_library(lua, LUA_MATHLIBNAME, luaopen_math);
    open_library(lua, LUA_BITLIBNAME, luaopen_bit);
    adapt_libraries(lua);
    a2_lua_push_redis(lua);
    lua_setglobal(lua, "redis");
    a2_lua_push_json(lua);
    lua_setglobal(lua, "cjson");
    a2_lua_push_msgpack(lua);
    lua_setglobal(lua, "cmsgpack");
    a2_lua_push_struct(lua);
    lua_setglobal(lua, "struct");

    make_closed(lua);
    static const char *const tables[] = {"table", "string", "math",  "bit",      "coroutine",
                                         "os",    "redis",  "cjson", "cmsgpack", "struct"};
    for (size_t index = 0; index < sizeof tables / sizeof *tables; index++) {
        lua_getglobal(lua, tables[index]);
        a2_lua_close_table(lua);
        lua_setglobal(lua, tables[index]);
    }
    // Valkey's name for it.
    lua_getglobal(lua, "redis");
    lua_setglobal(lua, "server");
    // The string metatable, which holds the real `string` table.
    lua_pushliteral(lua, "");
    lua_getmetatable(lua, -1);
    push_closed(lua);
    lua_setfield(lua, -2, "__metatable");

    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    a2_lua_refuse_unknown(lua);
    lua_pushvalue(lua, -1);
    a2_lua_close_table(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "_G");
    lua_replace(lua, LUA_GLOBALSINDEX);
    a2_lua_open_functions(lua);
    return 0;
}
