// Built-ins that convert any number of arguments. A string that is used as a number is read in full, and one call can pass the
// same long string thousands of times. LuaJIT's versions cannot be interrupted; these count the conversions as steps.
#include "state.h"

#include <string.h>

// The first two arguments cost no more than the operands of any other instruction.
static lua_Number number_at(lua_State *lua, int index) {
    if (index > 2) a2_lua_step(lua);
    return luaL_checknumber(lua, index);
}

static int extreme(lua_State *lua, bool is_highest) {
    lua_Number found = number_at(lua, 1);
    for (int index = 2, count = lua_gettop(lua); index <= count; index++) {
        lua_Number next = number_at(lua, index);
        if (is_highest ? next > found : next < found) found = next;
    }
    lua_pushnumber(lua, found);
    return 1;
}

static int highest(lua_State *lua) { return extreme(lua, true); }

static int lowest(lua_State *lua) { return extreme(lua, false); }

// MARK: bit

// Rounded and modulo 2^32, as in bit.tobit: the sum has the integer in the low bits of its mantissa.
uint32_t a2_lua_check_bits(lua_State *lua, int index) {
    lua_Number shifted = number_at(lua, index) + 0x1.8p52;
    uint64_t bits;
    memcpy(&bits, &shifted, sizeof bits);
    return (uint32_t)bits;
}

static inline int combine(lua_State *lua, char operation) {
    uint32_t result = a2_lua_check_bits(lua, 1);
    for (int index = 2, count = lua_gettop(lua); index <= count; index++) {
        uint32_t next = a2_lua_check_bits(lua, index);
        result = operation == '&' ? result & next : operation == '|' ? result | next : result ^ next;
    }
    lua_pushnumber(lua, (int32_t)result);
    return 1;
}

static int and_bits(lua_State *lua) { return combine(lua, '&'); }

static int or_bits(lua_State *lua) { return combine(lua, '|'); }

static int xor_bits(lua_State *lua) { return combine(lua, '^'); }

// MARK: string

static int from_codes(lua_State *lua) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    int count = lua_gettop(lua);
    text->count = 0;
    uint8_t *place = a2_lua_reserve(lua, text, (size_t)count + 1);
    for (int index = 1; index <= count; index++) {
        lua_Number code = number_at(lua, index);
        luaL_argcheck(lua, code > -1 && code < 256, index, "invalid value");
        place[index - 1] = (uint8_t)code;
    }
    lua_pushlstring(lua, (const char *)place, (size_t)count);
    return 1;
}

static void convert_argument(lua_State *lua, int index, char conversion) {
    if (conversion == 's' || conversion == 'q') {
        if (!lua_istable(lua, index)) return;
        a2_lua_step(lua);
        a2_lua_check_stack(lua);
        if (!luaL_callmeta(lua, index, "__tostring")) return;
        if (!lua_isstring(lua, -1)) luaL_error(lua, "'__tostring' must return a string");
        lua_replace(lua, index);
    } else if (conversion != 'p' && lua_type(lua, index) == LUA_TSTRING) {
        lua_pushnumber(lua, number_at(lua, index));
        lua_replace(lua, index);
    }
}

// Converts the arguments for LuaJIT's string.format, the upvalue. That runs in this frame, so its errors keep their name and line.
static int format(lua_State *lua) {
    size_t count;
    const char *at = luaL_checklstring(lua, 1, &count), *end = at + count;
    for (int index = 2, last = lua_gettop(lua); index <= last && at < end; at++) {
        if (*at != '%' || *++at == '%') continue;
        while (at < end && (*at < 'A' || *at > 'z')) at++;
        convert_argument(lua, index++, *at);
    }
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

void a2_lua_replace_variadics(lua_State *lua) {
    lua_getglobal(lua, "math");
    luaL_register(lua, NULL, (const luaL_Reg[]){{"max", highest}, {"min", lowest}, {NULL, NULL}});
    lua_getglobal(lua, "bit");
    luaL_register(lua, NULL, (const luaL_Reg[]){{"band", and_bits}, {"bor", or_bits}, {"bxor", xor_bits}, {NULL, NULL}});
    lua_getglobal(lua, "string");
    luaL_register(lua, NULL, (const luaL_Reg[]){{"char", from_codes}, {NULL, NULL}});
    lua_getfield(lua, -1, "format");
    if (lua_tocfunction(lua, -1) == NULL) luaL_error(lua, "string.format is not a C function");
    lua_pushcclosure(lua, format, 1);
    lua_setfield(lua, -2, "format");
    lua_pop(lua, 3);
}
