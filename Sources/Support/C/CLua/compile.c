// Compiling under the time limit. No hook fires in the parser, and some inputs take quadratic time, so it gets pieces.
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "state.h"

enum { piece_bytes = 1024 };

// Stack indices in `load`.
enum { at_source = 1, at_name };

typedef struct {
    const char *rest;
    size_t count;
} source;

static const char *read_piece(lua_State *lua, void *context, size_t *count) {
    source *text = context;
    a2_lua_check_limits(lua);
    *count = text->count < piece_bytes ? text->count : piece_bytes;
    if (*count == 0) return NULL;
    text->rest += *count;
    text->count -= *count;
    return text->rest - *count;
}

// The length of the long bracket, such as [==[ or ]==], that begins at `at`; 0 if there is none.
static size_t bracket_length(const char *at, const char *end, char bracket) {
    if (at == end || *at != bracket) return 0;
    const char *next = at + 1;
    while (next < end && *next == '=') next++;
    return next < end && *next == bracket ? (size_t)(next + 1 - at) : 0;
}

static bool is_word(char byte) { return isalnum((unsigned char)byte) || byte == '_' || byte & 0x80; }

static bool continues_number(const char *at) {
    return *at == '.' || ((*at == '+' || *at == '-') && tolower((unsigned char)at[-1]) == 'e');
}

// The end of the comment, string, word or other token that begins at `at`.
static const char *token_end(const char *at, const char *end) {
    bool is_comment = end - at > 1 && at[0] == '-' && at[1] == '-';
    if (is_comment) at += 2;
    size_t length = bracket_length(at, end, '[');
    if (length > 0) {
        for (at += length; at < end; at++) {
            if (bracket_length(at, end, ']') == length) return at + length;
        }
    } else if (is_comment) {
        while (at < end && *at != '\n' && *at != '\r') at++;
    } else if (*at == '"' || *at == '\'') {
        for (char quote = *at++; at < end; at++) {
            if (*at == quote) return at + 1;
            if (*at == '\\' && at + 1 < end) at++;
        }
    } else if (is_word(*at)) {
        bool is_number = isdigit((unsigned char)*at);
        do at++;
        while (at < end && (is_word(*at) || (is_number && continues_number(at))));
    } else {
        at++;
    }
    return at;
}

// Finds the first numeral that only LuaJIT accepts: 1LL, 1ULL, 1i or 0b1. Most of them would be values of its FFI.
static source find_foreign_numeral(source text) {
    const char *end = text.rest + text.count;
    for (const char *at = text.rest, *next; at < end; at = next) {
        next = token_end(at, end);
        if (!isdigit((unsigned char)*at)) continue;
        bool is_binary = next - at > 1 && at[0] == '0' && tolower((unsigned char)at[1]) == 'b';
        if (is_binary || strchr("lLuUiI", next[-1])) return (source){at, (size_t)(next - at)};
    }
    return (source){NULL, 0};
}

// Bytecode is refused: a client that writes it by hand can write anywhere in memory.
static int compile(lua_State *lua, source text, const char *name) {
    source numeral = find_foreign_numeral(text);
    if (numeral.count == 0) return lua_loadx(lua, read_piece, &text, name, "t");
    int line = 1;
    for (const char *at = text.rest; at < numeral.rest; at++) line += *at == '\n';
    char message[200];
    snprintf(
        message, sizeof message, "%.60s:%d: malformed number near '%.*s'",
        *name == '@' || *name == '=' ? name + 1 : "[string]", line, (int)(numeral.count < 80 ? numeral.count : 80),
        numeral.rest);
    lua_pushstring(lua, message);
    return LUA_ERRSYNTAX;
}

int a2_lua_compile(lua_State *lua, a2_script_bytes text, const char *name) {
    return compile(lua, (source){(const char *)text.start, text.count}, name);
}

// Returns all the text that its argument, a function, supplies.
static int gather_text(lua_State *lua) {
    luaL_Buffer text;
    luaL_buffinit(lua, &text);
    while (true) {
        a2_lua_check_limits(lua);
        lua_pushvalue(lua, 1);
        lua_call(lua, 0, 1);
        if (!lua_isnil(lua, -1) && !lua_isstring(lua, -1)) luaL_error(lua, "reader function must return a string");
        size_t count = 0;
        lua_tolstring(lua, -1, &count);
        if (count == 0) break;
        luaL_addvalue(&text);
    }
    lua_pop(lua, 1);
    luaL_pushresult(&text);
    return 1;
}

int a2_lua_load(lua_State *lua) {
    lua_settop(lua, at_name);
    bool is_supplied = !lua_isstring(lua, at_source);
    const char *name = luaL_optstring(lua, at_name, is_supplied ? "=(load)" : lua_tostring(lua, at_source));
    int status = 0;
    if (is_supplied) {
        luaL_checktype(lua, at_source, LUA_TFUNCTION);
        lua_pushcfunction(lua, gather_text);
        lua_pushvalue(lua, at_source);
        status = lua_pcall(lua, 1, 1, 0);
    }
    if (status == 0) {
        source text;
        text.rest = lua_tolstring(lua, is_supplied ? -1 : at_source, &text.count);
        status = compile(lua, text, name);
    }
    if (a2_lua_state(lua)->outcome == a2_script_ended) return a2_lua_end(lua);
    if (status == 0) return 1;
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}
