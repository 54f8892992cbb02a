// cjson: its settings, and Lua values as JSON, as Redis' library writes them.
#include "state.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

static const a2_lua_json_settings settings_default = {
    .sparse_ratio = 2, .sparse_safe = 10, .encode_depth_max = 1000, .decode_depth_max = 1000, .precision = 14, .decode_invalid = true,
};

// Every function of the library has its settings as its upvalue.
static a2_lua_json_settings *settings(lua_State *lua) { return lua_touserdata(lua, lua_upvalueindex(1)); }

// MARK: encoding

static void write_string(lua_State *lua, const char *string, size_t count) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    a2_lua_append_byte(lua, text, '"');
    size_t start = 0;
    for (size_t index = 0; index < count; index++) {
        uint8_t byte = (uint8_t)string[index];
        if (byte >= 0x20 && byte != '"' && byte != '\\' && byte != '/' && byte != 0x7F) continue;
        a2_lua_step(lua);
        a2_lua_append(lua, text, string + start, index - start);
        start = index + 1;
        static const char meanings[] = "\b\t\n\f\r\"\\/", names[] = "btnfr\"\\/";
        const char *meaning = byte == 0 ? NULL : strchr(meanings, byte);
        if (meaning != NULL) {
            uint8_t escape[2] = {'\\', (uint8_t)names[meaning - meanings]};
            a2_lua_append(lua, text, escape, 2);
        } else {
            char escape[8];
            a2_lua_append(lua, text, escape, (size_t)snprintf(escape, sizeof escape, "\\u%04x", byte));
        }
    }
    a2_lua_append(lua, text, string + start, count - start);
    a2_lua_append_byte(lua, text, '"');
}

static int refuse(lua_State *lua, const char *reason) {
    return luaL_error(lua, "Cannot serialise %s: %s", luaL_typename(lua, -1), reason);
}

static void write_number(lua_State *lua, const a2_lua_json_settings *settings, lua_Number value) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    if (!isfinite(value) && settings->encode_invalid == 0) refuse(lua, "must not be NaN or Inf");
    if (!isfinite(value) && settings->encode_invalid == 2) return a2_lua_append(lua, text, "null", 4);
    if (value != value) return a2_lua_append(lua, text, "nan", 3);
    char *place = (char *)a2_lua_reserve(lua, text, 40);
    text->count += (size_t)snprintf(place, 40, "%.*g", settings->precision, value);
}

// The highest index of an array-like table (0 if empty); -1 for any other table.
static int64_t array_length(lua_State *lua, const a2_lua_json_settings *settings) {
    lua_Number highest = 0;
    int64_t count = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) {
        a2_lua_step(lua);
        lua_Number key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        if (!(key > 0) || key != floor(key)) {
            lua_pop(lua, 2);
            return -1;
        }
        if (key > highest) highest = key;
        count++;
    }
    bool is_sparse =
        settings->sparse_ratio > 0 && highest > (lua_Number)count * settings->sparse_ratio && highest > settings->sparse_safe;
    if (is_sparse && !settings->sparse_converts) refuse(lua, "excessively sparse array");
    if (is_sparse || highest >= INT32_MAX) return -1;
    return (int64_t)highest;
}

static void write_value(lua_State *lua, const a2_lua_json_settings *settings, int depth);

static void write_object(lua_State *lua, const a2_lua_json_settings *settings, int depth) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    a2_lua_append_byte(lua, text, '{');
    bool is_first = true;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) {
        if (!is_first) a2_lua_append_byte(lua, text, ',');
        is_first = false;
        if (lua_type(lua, -2) == LUA_TNUMBER) {
            a2_lua_append_byte(lua, text, '"');
            write_number(lua, settings, lua_tonumber(lua, -2));
            a2_lua_append_byte(lua, text, '"');
        } else if (lua_type(lua, -2) == LUA_TSTRING) {
            size_t count;
            const char *name = lua_tolstring(lua, -2, &count);
            write_string(lua, name, count);
        } else {
            lua_pop(lua, 2);
            refuse(lua, "table key must be a number or string");
        }
        a2_lua_append_byte(lua, text, ':');
        write_value(lua, settings, depth);
    }
    a2_lua_append_byte(lua, text, '}');
}

static void write_table(lua_State *lua, const a2_lua_json_settings *settings, int depth) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    if (depth > settings->encode_depth_max || !lua_checkstack(lua, 8)) {
        luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth);
    }
    int64_t length = array_length(lua, settings);
    if (length <= 0) return write_object(lua, settings, depth);
    a2_lua_append_byte(lua, text, '[');
    for (int64_t index = 1; index <= length; index++) {
        if (index > 1) a2_lua_append_byte(lua, text, ',');
        lua_rawgeti(lua, -1, (int)index);
        write_value(lua, settings, depth);
        lua_pop(lua, 1);
    }
    a2_lua_append_byte(lua, text, ']');
}

// Encodes the value on top of the stack without popping it.
static void write_value(lua_State *lua, const a2_lua_json_settings *settings, int depth) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    size_t count;
    const char *string;
    a2_lua_step(lua);
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        string = lua_tolstring(lua, -1, &count);
        write_string(lua, string, count);
        break;
    case LUA_TNUMBER: write_number(lua, settings, lua_tonumber(lua, -1)); break;
    case LUA_TBOOLEAN:
        if (lua_toboolean(lua, -1)) {
            a2_lua_append(lua, text, "true", 4);
        } else {
            a2_lua_append(lua, text, "false", 5);
        }
        break;
    case LUA_TTABLE: write_table(lua, settings, depth + 1); break;
    case LUA_TNIL: a2_lua_append(lua, text, "null", 4); break;
    case LUA_TLIGHTUSERDATA:
        if (lua_touserdata(lua, -1) == NULL) {
            a2_lua_append(lua, text, "null", 4);
            break;
        }
        // fall through
    default: refuse(lua, "type not supported");
    }
}

static int encode(lua_State *lua) {
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    text->count = 0;
    write_value(lua, settings(lua), 0);
    lua_pushlstring(lua, (const char *)text->start, text->count);
    return 1;
}

// MARK: settings

static int choose_integer(lua_State *lua, int argument, int *setting, int lowest, int highest) {
    if (!lua_isnoneornil(lua, argument)) {
        lua_Integer value = luaL_checkinteger(lua, argument);
        if (value < lowest || value > highest) {
            return luaL_argerror(lua, argument, lua_pushfstring(lua, "expected integer between %d and %d", lowest, highest));
        }
        *setting = (int)value;
    }
    lua_pushinteger(lua, *setting);
    return 1;
}

static int choose_boolean(lua_State *lua, int argument, bool *setting) {
    if (lua_type(lua, argument) == LUA_TSTRING) {
        static const char *const words[] = {"off", "on", NULL};
        *setting = luaL_checkoption(lua, argument, NULL, words) == 1;
    } else if (!lua_isnoneornil(lua, argument)) {
        luaL_checktype(lua, argument, LUA_TBOOLEAN);
        *setting = lua_toboolean(lua, argument);
    }
    lua_pushboolean(lua, *setting);
    return 1;
}

static int sparse_array(lua_State *lua) {
    lua_settop(lua, 3);
    return choose_boolean(lua, 1, &settings(lua)->sparse_converts) +
           choose_integer(lua, 2, &settings(lua)->sparse_ratio, 0, INT32_MAX) +
           choose_integer(lua, 3, &settings(lua)->sparse_safe, 0, INT32_MAX);
}

static int encode_depth(lua_State *lua) { return choose_integer(lua, 1, &settings(lua)->encode_depth_max, 1, INT32_MAX); }

static int decode_depth(lua_State *lua) { return choose_integer(lua, 1, &settings(lua)->decode_depth_max, 1, INT32_MAX); }

static int precision(lua_State *lua) { return choose_integer(lua, 1, &settings(lua)->precision, 1, 17); }

static int decode_invalid(lua_State *lua) { return choose_boolean(lua, 1, &settings(lua)->decode_invalid); }

static int encode_invalid(lua_State *lua) {
    int *setting = &settings(lua)->encode_invalid;
    if (lua_type(lua, 1) == LUA_TBOOLEAN) {
        *setting = lua_toboolean(lua, 1);
    } else if (!lua_isnoneornil(lua, 1)) {
        static const char *const words[] = {"off", "on", "null", NULL};
        *setting = luaL_checkoption(lua, 1, NULL, words);
    }
    if (*setting == 2) {
        lua_pushliteral(lua, "null");
    } else {
        lua_pushboolean(lua, *setting);
    }
    return 1;
}

// The buffer is kept either way, as long as it is small.
static int keep_buffer(lua_State *lua) {
    bool keeps = true;
    return choose_boolean(lua, 1, &keeps);
}

// MARK: opening

// A library with settings of its own.
static int make_library(lua_State *lua) {
    static const luaL_Reg functions[] = {
        {"encode", encode},
        {"decode", a2_lua_decode_json},
        {"encode_sparse_array", sparse_array},
        {"encode_max_depth", encode_depth},
        {"decode_max_depth", decode_depth},
        {"encode_number_precision", precision},
        {"encode_keep_buffer", keep_buffer},
        {"encode_invalid_numbers", encode_invalid},
        {"decode_invalid_numbers", decode_invalid},
        {"new", make_library},
        {NULL, NULL},
    };
    lua_newtable(lua);
    *(a2_lua_json_settings *)lua_newuserdata(lua, sizeof(a2_lua_json_settings)) = settings_default;
    for (const luaL_Reg *function = functions; function->name != NULL; function++) {
        lua_pushvalue(lua, -1);
        lua_pushcclosure(lua, function->func, 1);
        lua_setfield(lua, -3, function->name);
    }
    lua_pop(lua, 1);
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
    return 1;
}

void a2_lua_push_json(lua_State *lua) {
    make_library(lua);
    lua_getfield(lua, -1, "encode");
    lua_getupvalue(lua, -1, 1);
    a2_lua_state(lua)->json = lua_touserdata(lua, -1);
    lua_pop(lua, 2);
}

void a2_lua_reset_json(a2_script_state *state) { *state->json = settings_default; }
