// Compiling under the time limit. No hook fires in the parser, and some inputs take quadratic time, so it gets pieces.
#include "state.h"

enum { piece_bytes = 1024 };

// Stack indices in `load`.
enum { at_source = 1, at_name, at_supplied };

typedef struct {
    const char *rest;
    size_t count;
    // The function at `at_source` supplies more text.
    bool is_supplied;
} source;

static void ask_for_text(lua_State *lua, source *text) {
    luaL_checkstack(lua, 2, "too many nested functions");
    lua_pushvalue(lua, at_source);
    lua_call(lua, 0, 1);
    if (!lua_isnil(lua, -1) && !lua_isstring(lua, -1)) luaL_error(lua, "reader function must return a string");
    lua_replace(lua, at_supplied);
    text->rest = lua_tolstring(lua, at_supplied, &text->count);
}

static const char *read_piece(lua_State *lua, void *context, size_t *count) {
    source *text = context;
    a2_lua_check_limits(lua);
    if (text->count == 0 && text->is_supplied) ask_for_text(lua, text);
    *count = text->count < piece_bytes ? text->count : piece_bytes;
    if (*count == 0) return NULL;
    text->rest += *count;
    text->count -= *count;
    return text->rest - *count;
}

// Bytecode is refused: a client that writes it by hand can write anywhere in memory.
static int compile(lua_State *lua, source text, const char *name) { return lua_loadx(lua, read_piece, &text, name, "t"); }

int a2_lua_compile(lua_State *lua, a2_script_bytes text, const char *name) {
    return compile(lua, (source){(const char *)text.start, text.count, false}, name);
}

int a2_lua_load(lua_State *lua) {
    lua_settop(lua, at_name);
    lua_pushnil(lua);
    source text = {NULL, 0, !lua_isstring(lua, at_source)};
    if (text.is_supplied) {
        luaL_checktype(lua, at_source, LUA_TFUNCTION);
    } else {
        text.rest = lua_tolstring(lua, at_source, &text.count);
    }
    int status = compile(lua, text, luaL_optstring(lua, at_name, text.is_supplied ? "=(load)" : text.rest));
    if (a2_lua_state(lua)->outcome == a2_script_ended) return a2_lua_end(lua);
    if (status == 0) return 1;
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}
