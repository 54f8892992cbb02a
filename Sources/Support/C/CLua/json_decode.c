// cjson.decode: JSON as Lua values, with the errors of Redis' library.
#include "state.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef struct {
    lua_State *lua;
    const a2_lua_json_settings *settings;
    const char *start;
    const char *at;
    const char *end;
    int depth;
} reader;

static int fail(reader *json, const char *expected, const char *found, const char *place) {
    return luaL_error(json->lua, "Expected %s but found %s at character %d", expected, found, (int)(place - json->start) + 1);
}

static void skip_spaces(reader *json) {
    while (json->at < json->end && memchr(" \t\r\n", *json->at, 4) != NULL) json->at++;
}

// The name of the next token, as in the error texts of Redis' cjson.
static const char *name_of_next(const reader *json) {
    if (json->at == json->end) return "T_END";
    switch (*json->at) {
    case '{': return "T_OBJ_BEGIN";
    case '}': return "T_OBJ_END";
    case '[': return "T_ARR_BEGIN";
    case ']': return "T_ARR_END";
    case ':': return "T_COLON";
    case ',': return "T_COMMA";
    case '"': return "T_STRING";
    case 't': case 'f': return "T_BOOLEAN";
    case 'n': return "T_NULL";
    case '-': case '0': case '1': case '2': case '3': case '4': case '5': case '6': case '7': case '8': case '9': return "T_NUMBER";
    default: return "invalid token";
    }
}

static int fail_here(reader *json, const char *expected) { return fail(json, expected, name_of_next(json), json->at); }

static bool take(reader *json, char sign) {
    skip_spaces(json);
    if (json->at == json->end || *json->at != sign) return false;
    json->at++;
    return true;
}

// MARK: strings

// Four hexadecimal digits, or -1.
static int32_t take_unit(reader *json) {
    if (json->end - json->at < 4) return -1;
    int32_t unit = 0;
    for (int index = 0; index < 4; index++) {
        char digit = json->at[index];
        int value = digit >= '0' && digit <= '9'   ? digit - '0'
                    : digit >= 'a' && digit <= 'f' ? digit - 'a' + 10
                    : digit >= 'A' && digit <= 'F' ? digit - 'A' + 10
                                                   : -1;
        if (value < 0) return -1;
        unit = unit << 4 | value;
    }
    json->at += 4;
    return unit;
}

static void append_code_point(lua_State *lua, int32_t code) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    if (code < 0x80) return a2_lua_append_byte(lua, text, (uint8_t)code);
    int following = code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    static const uint8_t leads[] = {0, 0xC0, 0xE0, 0xF0};
    a2_lua_append_byte(lua, text, (uint8_t)(leads[following] | code >> (6 * following)));
    while (following-- > 0) a2_lua_append_byte(lua, text, (uint8_t)(0x80 | (code >> (6 * following) & 0x3F)));
}

// Called after "\u". False for an invalid code point.
static bool take_code_point(reader *json) {
    int32_t code = take_unit(json);
    if (code < 0 || (code >= 0xDC00 && code < 0xE000)) return false;
    if (code >= 0xD800 && code < 0xDC00) {
        if (json->end - json->at < 6 || json->at[0] != '\\' || json->at[1] != 'u') return false;
        json->at += 2;
        int32_t low = take_unit(json);
        if (low < 0xDC00 || low >= 0xE000) return false;
        code = 0x10000 + ((code - 0xD800) << 10) + (low - 0xDC00);
    }
    append_code_point(json->lua, code);
    return true;
}

// Called after the opening quote. Pushes the string; `expected` is for error texts.
static void push_string(reader *json, const char *expected) {
    lua_State *lua = json->lua;
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    text->count = 0;
    const char *opening = json->at - 1;
    for (;;) {
        a2_lua_step(lua);
        const char *plain = json->at;
        while (json->at < json->end && *json->at != '"' && *json->at != '\\') json->at++;
        a2_lua_append(lua, text, plain, (size_t)(json->at - plain));
        if (json->at == json->end) fail(json, expected, "unexpected end of string", json->at);
        if (*json->at++ == '"') break;
        char escape = json->at < json->end ? *json->at++ : '\0';
        if (escape == 'u') {
            if (!take_code_point(json)) fail(json, expected, "invalid unicode escape code", opening);
            continue;
        }
        static const char names[] = "btnfr\"\\/", meanings[] = "\b\t\n\f\r\"\\/";
        const char *name = escape == '\0' ? NULL : strchr(names, escape);
        if (name == NULL) fail(json, expected, "invalid escape code", json->at - 2);
        a2_lua_append_byte(lua, text, (uint8_t)meanings[name - names]);
    }
    lua_pushlstring(lua, (const char *)text->start, text->count);
}

// MARK: other values

static bool take_word(reader *json, const char *word) {
    size_t count = strlen(word);
    if ((size_t)(json->end - json->at) < count || memcmp(json->at, word, count) != 0) return false;
    json->at += count;
    return true;
}

// Whether the number is invalid in JSON: infinity, hexadecimal, leading zeros.
static bool is_invalid_number(const char *at) {
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return (at[1] | 0x20) == 'x' || (at[1] >= '0' && at[1] <= '9');
    return *at < '0' || *at > '9';
}

static void push_number(reader *json) {
    // The text of a Lua string ends in a NUL.
    bool is_invalid = is_invalid_number(json->at);
    char *end = NULL;
    double value = is_invalid && !json->settings->decode_invalid ? 0 : strtod(json->at, &end);
    if (end == NULL || end == json->at) fail(json, "value", "invalid number", json->at);
    json->at = end;
    lua_pushnumber(json->lua, value);
}

static void push_value(reader *json);

static void descend(reader *json) {
    if (++json->depth <= json->settings->decode_depth_max && json->depth <= 4000 && lua_checkstack(json->lua, 5)) return;
    luaL_error(
        json->lua, "Found too many nested data structures (%d) at character %d", json->depth, (int)(json->at - json->start));
}

static void push_object(reader *json) {
    descend(json);
    lua_newtable(json->lua);
    if (!take(json, '}')) {
        do {
            if (!take(json, '"')) fail_here(json, "object key string");
            push_string(json, "object key string");
            if (!take(json, ':')) fail_here(json, "colon");
            push_value(json);
            lua_rawset(json->lua, -3);
        } while (take(json, ','));
        if (!take(json, '}')) fail_here(json, "comma or object end");
    }
    json->depth--;
}

static void push_array(reader *json) {
    descend(json);
    lua_newtable(json->lua);
    if (!take(json, ']')) {
        int count = 0;
        do {
            push_value(json);
            lua_rawseti(json->lua, -2, ++count);
        } while (take(json, ','));
        if (!take(json, ']')) fail_here(json, "comma or array end");
    }
    json->depth--;
}

static void push_value(reader *json) {
    a2_lua_step(json->lua);
    skip_spaces(json);
    if (json->at == json->end) fail_here(json, "value");
    switch (*json->at) {
    case '{':
        json->at++;
        return push_object(json);
    case '[':
        json->at++;
        return push_array(json);
    case '"':
        json->at++;
        return push_string(json, "value");
    case '}': case ']': case ':': case ',': fail_here(json, "value");
    }
    if (take_word(json, "null")) return lua_pushlightuserdata(json->lua, NULL);
    if (take_word(json, "true")) return lua_pushboolean(json->lua, true);
    if (take_word(json, "false")) return lua_pushboolean(json->lua, false);
    if (memchr("+-0123456789iInN", *json->at, 16) == NULL) fail(json, "value", "invalid token", json->at);
    push_number(json);
}

int a2_lua_decode_json(lua_State *lua) {
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    size_t count;
    const char *text = luaL_checklstring(lua, 1, &count);
    if (count >= 2 && (text[0] == '\0' || text[1] == '\0')) {
        return luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32");
    }
    reader json = {lua, lua_touserdata(lua, lua_upvalueindex(1)), text, text, text + count, 0};
    push_value(&json);
    skip_spaces(&json);
    if (json.at != json.end) fail_here(&json, "the end");
    return 1;
}
