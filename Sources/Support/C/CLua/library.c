// The `redis` table: commands, errors, hashes, the log.
#include "state.h"

#include <CCrypto.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

void a2_lua_push_error(lua_State *lua, const char *text) {
    lua_createtable(lua, 0, 1);
    lua_pushfstring(lua, "ERR %s", text);
    lua_setfield(lua, -2, "err");
}

static int raise(lua_State *lua, const char *text) {
    a2_lua_push_error(lua, text);
    return lua_error(lua);
}

// MARK: commands

// Numbers as Redis prints them: lua_tolstring would lose digits.
static size_t write_number(char *place, size_t capacity, lua_Number value) {
    if (value == 0 && !signbit(value)) {
        place[0] = '0';
        return 1;
    }
    if (value > -1e15 && value < 1e15 && value == (lua_Number)(int64_t)value && value != 0) {
        char digits[20];
        int length = 0;
        size_t count = 0;
        uint64_t rest = (uint64_t)(value < 0 ? -value : value);
        for (; rest > 0; rest /= 10) digits[length++] = (char)('0' + rest % 10);
        if (value < 0) place[count++] = '-';
        while (length > 0) place[count++] = digits[--length];
        return count;
    }
    return (size_t)snprintf(place, capacity, "%.17g", value);
}

// Copies the arguments on the stack into the call. Returns null or an error message.
static const char *gather(lua_State *lua, a2_script_call *call) {
    a2_script_state *state = a2_lua_state(lua);
    int count = lua_gettop(lua);
    if (count == 0) return "Please specify at least one argument for this redis lib call";
    state->call_bytes.count = 0;
    state->call_arguments.count = 0;
    a2_script_argument *places =
        (a2_script_argument *)a2_lua_reserve(lua, &state->call_arguments, (size_t)count * sizeof *places);
    for (int index = 1; index <= count; index++) {
        size_t length;
        size_t offset = state->call_bytes.count;
        int type = lua_type(lua, index);
        if (type == LUA_TNUMBER) {
            char *place = (char *)a2_lua_reserve(lua, &state->call_bytes, 40);
            length = write_number(place, 40, lua_tonumber(lua, index));
            state->call_bytes.count += length;
        } else if (type == LUA_TSTRING) {
            const char *text = lua_tolstring(lua, index, &length);
            a2_lua_append(lua, &state->call_bytes, text, length);
        } else {
            return "Lua redis lib command arguments must be strings or integers";
        }
        if (state->call_bytes.count > INT32_MAX) return "the arguments of a command take more than 2 GB";
        places[index - 1] = (a2_script_argument){(int32_t)offset, -1, (int64_t)length};
    }
    // The pointer must be non-null even if all arguments are empty.
    *call = (a2_script_call){a2_lua_reserve(lua, &state->call_bytes, 1), places, (size_t)count, state->protocol};
    call->bytes = state->call_bytes.start;
    return NULL;
}

static int run_command(lua_State *lua, bool raises) {
    a2_script_state *state = a2_lua_state(lua);
    if (state->run == NULL) return raise(lua, "redis.call/pcall can only be called inside a script invocation");
    if (state->outcome == a2_script_ended) return a2_lua_end(lua);
    a2_script_call call;
    const char *failure = gather(lua, &call);
    // Pop the arguments to make room for the reply.
    lua_settop(lua, 0);
    if (failure != NULL) {
        a2_lua_push_error(lua, failure);
        return raises ? lua_error(lua) : 1;
    }
    a2_script_bytes reply = {NULL, 0};
    if (!state->host.run(state->host.context, &call, &reply)) return a2_lua_end(lua);
    a2_lua_push_reply(lua, reply);
    return raises && reply.count > 0 && reply.start[0] == '-' ? lua_error(lua) : 1;
}

static int call(lua_State *lua) { return run_command(lua, true); }

static int protected_call(lua_State *lua) { return run_command(lua, false); }

static int check_permission(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    if (state->run == NULL) return raise(lua, "redis.acl_check_cmd can only be called inside a script invocation");
    a2_script_call wanted;
    const char *failure = gather(lua, &wanted);
    if (failure != NULL) return raise(lua, failure);
    a2_script_permission permission = state->host.permits(state->host.context, &wanted);
    if (permission == a2_script_permission_unknown) return raise(lua, "Invalid command passed to redis.acl_check_cmd()");
    if (permission == a2_script_permission_malformed) return raise(lua, "Wrong number of args for redis.acl_check_cmd()");
    lua_pushboolean(lua, permission == a2_script_permission_allowed);
    return 1;
}

// MARK: replies

static int error_reply(lua_State *lua) {
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        a2_lua_push_error(lua, "wrong number or type of arguments");
        return 1;
    }
    const char *text = lua_tostring(lua, 1);
    if (text[0] == '-') text++;
    lua_createtable(lua, 0, 1);
    // A text of one word is the message, not the code.
    if (strchr(text, ' ') == NULL) {
        lua_pushfstring(lua, "ERR %s", text);
    } else {
        lua_pushstring(lua, text);
    }
    lua_setfield(lua, -2, "err");
    return 1;
}

static int status_reply(lua_State *lua) {
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        a2_lua_push_error(lua, "wrong number or type of arguments");
        return 1;
    }
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, 1);
    lua_setfield(lua, -2, "ok");
    return 1;
}

static int choose_protocol(lua_State *lua) {
    if (a2_lua_state(lua)->run == NULL) {
        return raise(lua, "redis.setresp can only be called inside a script invocation");
    }
    if (lua_gettop(lua) != 1) return raise(lua, "redis.setresp() requires one argument.");
    lua_Number protocol = lua_tonumber(lua, 1);
    if (protocol != 2 && protocol != 3) return raise(lua, "RESP version must be 2 or 3.");
    a2_lua_state(lua)->protocol = (int)protocol;
    return 0;
}

// MARK: other functions

static int hash(lua_State *lua) {
    a2_lua_check_limits(lua);
    if (lua_gettop(lua) != 1) return raise(lua, "wrong number of arguments");
    size_t count;
    const char *text = lua_tolstring(lua, 1, &count);
    uint8_t sum[20];
    a2_sha1(text == NULL ? "" : text, text == NULL ? 0 : count, sum);
    char digits[40];
    for (int index = 0; index < 40; index++) {
        digits[index] = "0123456789abcdef"[sum[index / 2] >> (index % 2 == 0 ? 4 : 0) & 15];
    }
    lua_pushlstring(lua, digits, 40);
    return 1;
}

static int write_log(lua_State *lua) {
    a2_script_state *state = a2_lua_state(lua);
    int count = lua_gettop(lua);
    if (count < 2) return raise(lua, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1)) return raise(lua, "First argument must be a number (log level).");
    lua_Number level = lua_tonumber(lua, 1);
    if (!(level >= 0 && level <= 3)) return raise(lua, "Invalid debug level.");
    state->text.count = 0;
    for (int index = 2; index <= count; index++) {
        size_t length;
        const char *text = lua_tolstring(lua, index, &length);
        if (text == NULL) continue;
        if (index > 2) a2_lua_append_byte(lua, &state->text, ' ');
        a2_lua_append(lua, &state->text, text, length);
    }
    a2_lua_reserve(lua, &state->text, 1);
    state->host.log(state->host.context, (int32_t)level, (a2_script_bytes){state->text.start, state->text.count});
    return 0;
}

// Scripts always replicate by their effects.
static int replicate_commands(lua_State *lua) {
    lua_pushboolean(lua, true);
    return 1;
}

static int choose_replication(lua_State *lua) {
    if (lua_gettop(lua) != 1) return raise(lua, "redis.set_repl() requires two arguments.");
    lua_Number flags = lua_tonumber(lua, 1);
    if (!(flags >= 0 && flags <= 3)) {
        return raise(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    }
    return 0;
}

// There is no debugger. Redis also returns false outside a debugging session.
static int stop_in_debugger(lua_State *lua) {
    lua_pushboolean(lua, false);
    return 1;
}

static int tell_debugger(lua_State *lua) {
    (void)lua;
    return 0;
}

void a2_lua_push_redis(lua_State *lua) {
    static const luaL_Reg functions[] = {
        {"call", call},
        {"pcall", protected_call},
        {"acl_check_cmd", check_permission},
        {"error_reply", error_reply},
        {"status_reply", status_reply},
        {"setresp", choose_protocol},
        {"sha1hex", hash},
        {"log", write_log},
        {"replicate_commands", replicate_commands},
        {"set_repl", choose_replication},
        {"breakpoint", stop_in_debugger},
        {"debug", tell_debugger},
        {NULL, NULL},
    };
    static const struct {
        const char *name;
        int value;
    } numbers[] = {
        {"LOG_DEBUG", 0},  {"LOG_VERBOSE", 1}, {"LOG_NOTICE", 2},   {"LOG_WARNING", 3}, {"REPL_NONE", 0},
        {"REPL_AOF", 1},   {"REPL_SLAVE", 2},  {"REPL_REPLICA", 2}, {"REPL_ALL", 3},    {"REDIS_VERSION_NUM", 0x070402},
    };
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
    for (size_t index = 0; index < sizeof numbers / sizeof *numbers; index++) {
        lua_pushinteger(lua, numbers[index].value);
        lua_setfield(lua, -2, numbers[index].name);
    }
    lua_pushliteral(lua, "7.4.2");
    lua_setfield(lua, -2, "REDIS_VERSION");
}
