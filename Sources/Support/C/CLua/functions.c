// Function libraries: redis.register_function, and the restricted globals visible while a library loads.
//
// Functions keep the globals of the chunk that defined them. Libraries therefore have their own read-only table, which
// exposes the restricted globals during a load and the script globals at all other times.
#include "state.h"

#include <string.h>

// Stack indices in register_function.
enum { at_name = 1, at_callback, at_description, at_flags, at_table };

// Many times the length of all known flags together.
enum { flags_bytes_max = 1024 };

static int refuse(lua_State *lua, const char *text) {
    a2_lua_push_error(lua, text);
    return lua_error(lua);
}

static void unpack_named(lua_State *lua) {
    static const struct {
        const char *key;
        int type;
        const char *refusal;
    } known[] = {
        {"function_name", LUA_TSTRING, "function_name argument given to redis.register_function must be a string"},
        {"callback", LUA_TFUNCTION, "callback argument given to redis.register_function must be a function"},
        {"description", LUA_TSTRING, "description argument given to redis.register_function must be a string"},
        {"flags", LUA_TTABLE, "flags argument to redis.register_function must be a table representing function flags"},
    };
    if (!lua_istable(lua, 1)) {
        refuse(lua, "calling redis.register_function with a single argument is only applicable to Lua table "
                    "(representing named arguments).");
    }
    lua_settop(lua, at_table);
    lua_pushvalue(lua, 1);
    lua_remove(lua, 1);
    for (lua_pushnil(lua); lua_next(lua, at_table);) {
        a2_lua_step(lua);
        if (lua_type(lua, -2) != LUA_TSTRING) {
            refuse(lua, "named argument key given to redis.register_function is not a string");
        }
        int index = 0;
        while (index < at_flags && strcmp(known[index].key, lua_tostring(lua, -2)) != 0) index++;
        if (index == at_flags) refuse(lua, "unknown argument given to redis.register_function");
        if (lua_type(lua, -1) != known[index].type) refuse(lua, known[index].refusal);
        lua_replace(lua, index + 1);
    }
    if (lua_isnil(lua, at_name)) refuse(lua, "redis.register_function must get a function name argument");
    if (lua_isnil(lua, at_callback)) refuse(lua, "redis.register_function must get a callback argument");
}

static a2_script_bytes bytes_at(lua_State *lua, int index) {
    a2_script_bytes bytes = {NULL, 0};
    bytes.start = (const uint8_t *)lua_tolstring(lua, index, &bytes.count);
    return bytes;
}

static a2_script_bytes join_flags(lua_State *lua) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    text->count = 0;
    int count = lua_isnil(lua, at_flags) ? 0 : (int)lua_objlen(lua, at_flags);
    for (int index = 1; index <= count; index++) {
        lua_rawgeti(lua, at_flags, index);
        a2_script_bytes flag = bytes_at(lua, -1);
        if (flag.count == 0 || text->count + flag.count > flags_bytes_max) refuse(lua, "unknown flag given");
        a2_lua_append(lua, text, flag.start, flag.count);
        a2_lua_append_byte(lua, text, ',');
        lua_pop(lua, 1);
    }
    return (a2_script_bytes){text->start, text->count};
}

static int register_function(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    if (!state->is_loading) return refuse(lua, "redis.register_function can only be called on FUNCTION LOAD command");
    int count = lua_gettop(lua);
    if (count < 1 || count > 2) return refuse(lua, "wrong number of arguments to redis.register_function");
    if (count == 1) unpack_named(lua);
    if (!lua_isstring(lua, at_name)) return refuse(lua, "first argument to redis.register_function must be a string");
    if (!lua_isfunction(lua, at_callback)) {
        return refuse(lua, "second argument to redis.register_function must be a function");
    }
    lua_settop(lua, at_flags);
    a2_script_function function = {0, bytes_at(lua, at_name), bytes_at(lua, at_description), join_flags(lua)};
    lua_pushvalue(lua, at_callback);
    function.function = luaL_ref(lua, LUA_REGISTRYINDEX);
    const char *refusal = state->host.registers(state->host.context, &function);
    if (refusal == NULL) return 0;
    luaL_unref(lua, LUA_REGISTRYINDEX, function.function);
    return refuse(lua, refusal);
}

void a2_lua_open_functions(lua_State *lua) {
    static const char *const shared[] = {"log",         "LOG_DEBUG",     "LOG_VERBOSE",      "LOG_NOTICE",
                                         "LOG_WARNING", "REDIS_VERSION", "REDIS_VERSION_NUM"};
    lua_newtable(lua);
    lua_newtable(lua);
    lua_getglobal(lua, "redis");
    for (size_t index = 0; index < sizeof shared / sizeof *shared; index++) {
        lua_getfield(lua, -1, shared[index]);
        lua_setfield(lua, -3, shared[index]);
    }
    lua_pop(lua, 1);
    lua_pushcfunction(lua, register_function);
    lua_setfield(lua, -2, "register_function");
    a2_lua_refuse_unknown(lua);
    a2_lua_close_table(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "server");
    lua_setfield(lua, -2, "redis");
    a2_lua_refuse_unknown(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "loading globals");
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    a2_lua_close_table(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "library globals");
}

int a2_lua_load_library(lua_State *lua) {
    enum { at_globals = 2, at_metatable };
    static const char timeout[] = "Error registering functions: ERR FUNCTION LOAD timeout";
    a2_script_state *state = a2_lua_state(lua);
    const a2_script_bytes *text = lua_touserdata(lua, 1);
    lua_getfield(lua, LUA_REGISTRYINDEX, "library globals");
    lua_getmetatable(lua, at_globals);
    if (a2_lua_compile(lua, *text, "@user_function") != 0) {
        if (state->outcome == a2_script_ended) return luaL_error(lua, timeout);
        return luaL_error(lua, "Error compiling function: %s", lua_tostring(lua, -1));
    }
    lua_pushvalue(lua, at_globals);
    lua_setfenv(lua, -2);
    lua_getfield(lua, LUA_REGISTRYINDEX, "loading globals");
    lua_setfield(lua, at_metatable, "__index");
    state->is_loading = true;
    int status = lua_pcall(lua, 0, 0, 0);
    state->is_loading = false;
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_setfield(lua, at_metatable, "__index");
    if (state->outcome == a2_script_ended) return luaL_error(lua, timeout);
    if (status == 0) return 0;
    const char *code = lua_istable(lua, -1) ? "" : "ERR ";
    if (lua_istable(lua, -1)) lua_getfield(lua, -1, "err");
    return luaL_error(lua, "Error registering functions: %s%s", code, lua_tostring(lua, -1));
}
