// cmsgpack: Lua values as MessagePack, as Redis' library writes and reads them.
#include "state.h"

#include <math.h>
#include <string.h>

// MARK: packing

// Deeper tables are packed as nil, which also terminates cycles.
enum { depth_max = 16 };

static void write_big_endian(lua_State *lua, uint8_t type, uint64_t value, int count) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    uint8_t *place = a2_lua_reserve(lua, text, 9);
    *place++ = type;
    for (int index = count - 1; index >= 0; index--) *place++ = (uint8_t)(value >> (8 * index));
    text->count += (size_t)count + 1;
}

static void pack_integer(lua_State *lua, int64_t value) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    uint64_t bits = (uint64_t)value;
    if (value >= -32 && value <= 127) {
        a2_lua_append_byte(lua, text, (uint8_t)bits);
    } else if (value >= 0) {
        if (bits <= 0xFF) {
            write_big_endian(lua, 0xCC, bits, 1);
        } else if (bits <= 0xFFFF) {
            write_big_endian(lua, 0xCD, bits, 2);
        } else if (bits <= 0xFFFFFFFF) {
            write_big_endian(lua, 0xCE, bits, 4);
        } else {
            write_big_endian(lua, 0xCF, bits, 8);
        }
    } else if (value >= INT8_MIN) {
        write_big_endian(lua, 0xD0, bits, 1);
    } else if (value >= INT16_MIN) {
        write_big_endian(lua, 0xD1, bits, 2);
    } else if (value >= INT32_MIN) {
        write_big_endian(lua, 0xD2, bits, 4);
    } else {
        write_big_endian(lua, 0xD3, bits, 8);
    }
}

static void pack_number(lua_State *lua, lua_Number value) {
    if (value >= -0x1p63 && value < 0x1p63 && value == (lua_Number)(int64_t)value) return pack_integer(lua, (int64_t)value);
    float shorter = fabs(value) <= 3.4028234663852886e38 || isinf(value) ? (float)value : 0;
    if ((lua_Number)shorter == value) {
        uint32_t bits;
        memcpy(&bits, &shorter, 4);
        write_big_endian(lua, 0xCA, bits, 4);
    } else {
        uint64_t bits;
        memcpy(&bits, &value, 8);
        write_big_endian(lua, 0xCB, bits, 8);
    }
}

static void pack_string(lua_State *lua, const char *bytes, size_t count) {
    if (count < 32) {
        a2_lua_append_byte(lua, &a2_lua_state(lua)->text, (uint8_t)(0xA0 | count));
    } else if (count <= 0xFF) {
        write_big_endian(lua, 0xD9, count, 1);
    } else if (count <= 0xFFFF) {
        write_big_endian(lua, 0xDA, count, 2);
    } else {
        write_big_endian(lua, 0xDB, count, 4);
    }
    a2_lua_append(lua, &a2_lua_state(lua)->text, bytes, count);
}

// The length of a table whose keys are 1 to n, else -1; `pairs` is how many it has.
static int64_t array_length(lua_State *lua, int64_t *pairs) {
    lua_Number highest = 0;
    bool is_array = true;
    *pairs = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) {
        a2_lua_step(lua);
        *pairs += 1;
        lua_Number key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        if (!(key > 0) || key != floor(key)) is_array = false;
        if (key > highest) highest = key;
    }
    return is_array && highest == (lua_Number)*pairs ? *pairs : -1;
}

static void pack_value(lua_State *lua, int depth);

static void pack_table(lua_State *lua, int depth) {
    int64_t pairs;
    int64_t length = array_length(lua, &pairs);
    uint64_t count = (uint64_t)pairs;
    bool is_array = length >= 0;
    if (count <= 15) {
        a2_lua_append_byte(lua, &a2_lua_state(lua)->text, (uint8_t)((is_array ? 0x90 : 0x80) | count));
    } else if (count <= 0xFFFF) {
        write_big_endian(lua, is_array ? 0xDC : 0xDE, count, 2);
    } else {
        write_big_endian(lua, is_array ? 0xDD : 0xDF, count, 4);
    }
    if (is_array) {
        for (int64_t index = 1; index <= length; index++) {
            lua_rawgeti(lua, -1, (int)index);
            pack_value(lua, depth + 1);
        }
        return;
    }
    for (lua_pushnil(lua); lua_next(lua, -2);) {
        lua_pushvalue(lua, -2);
        pack_value(lua, depth + 1);
        pack_value(lua, depth + 1);
    }
}

// Pops the value.
static void pack_value(lua_State *lua, int depth) {
    a2_lua_step(lua);
    luaL_checkstack(lua, 5, "too many levels");
    size_t count;
    const char *bytes;
    int type = lua_type(lua, -1);
    if (type == LUA_TTABLE && depth == depth_max) type = LUA_TNIL;
    switch (type) {
    case LUA_TSTRING:
        bytes = lua_tolstring(lua, -1, &count);
        pack_string(lua, bytes, count);
        break;
    case LUA_TBOOLEAN: a2_lua_append_byte(lua, &a2_lua_state(lua)->text, lua_toboolean(lua, -1) ? 0xC3 : 0xC2); break;
    case LUA_TNUMBER: pack_number(lua, lua_tonumber(lua, -1)); break;
    case LUA_TTABLE: pack_table(lua, depth); break;
    default: a2_lua_append_byte(lua, &a2_lua_state(lua)->text, 0xC0);
    }
    lua_pop(lua, 1);
}

static int pack(lua_State *lua) {
    int count = lua_gettop(lua);
    if (count == 0) return luaL_argerror(lua, 0, "MessagePack pack needs input.");
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    text->count = 0;
    for (int index = 1; index <= count; index++) {
        luaL_checkstack(lua, 1, "too many arguments");
        lua_pushvalue(lua, index);
        pack_value(lua, 0);
    }
    lua_pushlstring(lua, (const char *)text->start, text->count);
    return 1;
}

// MARK: unpacking

typedef struct {
    const uint8_t *at;
    size_t left;
    int depth;
} reader;

// Ample for real data, and safe for the thread's stack.
enum { unpacked_depth_max = 1000 };

static int bad_format(lua_State *lua) { return luaL_error(lua, "Bad data format in input."); }

static const uint8_t *take(lua_State *lua, reader *input, size_t count) {
    if (input->left < count) luaL_error(lua, "Missing bytes in input.");
    const uint8_t *bytes = input->at;
    input->at += count;
    input->left -= count;
    return bytes;
}

static uint64_t take_big_endian(lua_State *lua, reader *input, int count) {
    const uint8_t *bytes = take(lua, input, (size_t)count);
    uint64_t value = 0;
    for (int index = 0; index < count; index++) value = value << 8 | bytes[index];
    return value;
}

static void unpack_value(lua_State *lua, reader *input);

static void unpack_string(lua_State *lua, reader *input, uint64_t count) {
    lua_pushlstring(lua, (const char *)take(lua, input, count), count);
}

// Every element takes at least one byte, so a false count cannot cause a large allocation.
static int room(reader *input, uint64_t count) { return (int)(count < input->left ? count : input->left); }

static void unpack_array(lua_State *lua, reader *input, uint64_t count) {
    lua_createtable(lua, room(input, count), 0);
    for (uint64_t index = 1; index <= count; index++) {
        unpack_value(lua, input);
        lua_rawseti(lua, -2, (int)index);
    }
}

static void unpack_map(lua_State *lua, reader *input, uint64_t count) {
    lua_createtable(lua, 0, room(input, count) / 2);
    for (uint64_t index = 0; index < count; index++) {
        unpack_value(lua, input);
        unpack_value(lua, input);
        lua_Number key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        if (lua_isnil(lua, -2) || key != key) bad_format(lua);
        lua_rawset(lua, -3);
    }
}

static void unpack_number(lua_State *lua, reader *input, uint8_t type) {
    uint64_t bits = take_big_endian(lua, input, type == 0xCA ? 4 : type == 0xCB ? 8 : 1 << (type & 3));
    float shorter;
    uint32_t low = (uint32_t)bits;
    double value;
    switch (type) {
    case 0xCA:
        memcpy(&shorter, &low, 4);
        value = shorter;
        break;
    case 0xCB: memcpy(&value, &bits, 8); break;
    case 0xD0: value = (int8_t)bits; break;
    case 0xD1: value = (int16_t)bits; break;
    case 0xD2: value = (int32_t)bits; break;
    case 0xD3: value = (double)(int64_t)bits; break;
    default: value = (double)bits;
    }
    lua_pushnumber(lua, value);
}

static void unpack_long(lua_State *lua, reader *input, uint8_t type) {
    switch (type) {
    case 0xC0: lua_pushnil(lua); break;
    case 0xC2: lua_pushboolean(lua, false); break;
    case 0xC3: lua_pushboolean(lua, true); break;
    case 0xC4: case 0xC5: case 0xC6: unpack_string(lua, input, take_big_endian(lua, input, 1 << (type - 0xC4))); break;
    case 0xCA: case 0xCB: case 0xCC: case 0xCD: case 0xCE: case 0xCF:
    case 0xD0: case 0xD1: case 0xD2: case 0xD3: unpack_number(lua, input, type); break;
    case 0xD9: case 0xDA: case 0xDB: unpack_string(lua, input, take_big_endian(lua, input, 1 << (type - 0xD9))); break;
    case 0xDC: case 0xDD: unpack_array(lua, input, take_big_endian(lua, input, type == 0xDC ? 2 : 4)); break;
    case 0xDE: case 0xDF: unpack_map(lua, input, take_big_endian(lua, input, type == 0xDE ? 2 : 4)); break;
    default: bad_format(lua);
    }
}

static void unpack_value(lua_State *lua, reader *input) {
    a2_lua_step(lua);
    luaL_checkstack(lua, 5, "too many levels");
    if (++input->depth > unpacked_depth_max) luaL_error(lua, "too many levels");
    uint8_t type = *take(lua, input, 1);
    if (type < 0x80) {
        lua_pushinteger(lua, type);
    } else if (type < 0x90) {
        unpack_map(lua, input, type & 15);
    } else if (type < 0xA0) {
        unpack_array(lua, input, type & 15);
    } else if (type < 0xC0) {
        unpack_string(lua, input, type & 31);
    } else if (type >= 0xE0) {
        lua_pushinteger(lua, (int8_t)type);
    } else {
        unpack_long(lua, input, type);
    }
    input->depth--;
}

// Returns the next offset (or -1), then at most `limit` values from `offset`; 0 means all.
static int unpack_some(lua_State *lua, lua_Integer limit, lua_Integer offset, bool tells_offset) {
    size_t count;
    const char *bytes = luaL_checklstring(lua, 1, &count);
    if (offset < 0 || limit < 0) {
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset, (int)limit);
    }
    if ((size_t)offset > count) {
        return luaL_error(lua, "Start offset %d greater than input length %d.", (int)offset, (int)count);
    }
    lua_settop(lua, 1);
    reader input = {(const uint8_t *)bytes + offset, count - (size_t)offset, 0};
    int found = 0;
    if (tells_offset) lua_pushnil(lua);
    while (input.left > 0 && (limit == 0 || found < limit)) {
        unpack_value(lua, &input);
        found++;
    }
    if (!tells_offset) return found;
    lua_pushinteger(lua, input.left == 0 ? -1 : (lua_Integer)(count - input.left));
    lua_replace(lua, 2);
    return found + 1;
}

static int unpack(lua_State *lua) { return unpack_some(lua, 0, 0, false); }

static int unpack_one(lua_State *lua) { return unpack_some(lua, 1, luaL_optinteger(lua, 2, 0), true); }

static int unpack_limit(lua_State *lua) {
    return unpack_some(lua, luaL_checkinteger(lua, 2), luaL_optinteger(lua, 3, 0), true);
}

void a2_lua_push_msgpack(lua_State *lua) {
    static const luaL_Reg functions[] = {
        {"pack", pack}, {"unpack", unpack}, {"unpack_one", unpack_one}, {"unpack_limit", unpack_limit}, {NULL, NULL},
    };
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
}
