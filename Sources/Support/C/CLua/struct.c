// struct: packs values in C binary layouts, with the formats of Redis' struct library.
#include "state.h"

#include <limits.h>
#include <string.h>

enum { integer_bytes_max = 32, alignment_native = 8 };

typedef struct {
    const char *rest;
    bool is_little;
    size_t alignment;
    // Bytes written or read so far.
    size_t position;
} format;

typedef struct {
    char option;
    size_t size;
} item;

static size_t take_size(lua_State *lua, format *wanted, size_t size_default) {
    if (*wanted->rest < '0' || *wanted->rest > '9') return size_default;
    size_t size = 0;
    for (; *wanted->rest >= '0' && *wanted->rest <= '9'; wanted->rest++) {
        size = size * 10 + (size_t)(*wanted->rest - '0');
        if (size > INT_MAX) luaL_error(lua, "integral size overflow");
    }
    return size;
}

// Applies an endianness, alignment or blank option. False for any other.
static bool obey(lua_State *lua, format *wanted, char option) {
    switch (option) {
    case ' ': return true;
    case '>': wanted->is_little = false; return true;
    case '<': wanted->is_little = true; return true;
    case '!':
        wanted->alignment = take_size(lua, wanted, alignment_native);
        if (wanted->alignment == 0 || (wanted->alignment & (wanted->alignment - 1)) != 0) {
            luaL_error(lua, "alignment %d is not a power of 2", (int)wanted->alignment);
        }
        return true;
    default: return false;
    }
}

static size_t size_of(lua_State *lua, format *wanted, char option) {
    switch (option) {
    case 'b': case 'B': case 'x': return 1;
    case 'h': case 'H': return 2;
    case 'l': case 'L': case 'T': case 'd': return 8;
    case 'f': return 4;
    case 's': return 0;
    case 'c': return take_size(lua, wanted, 1);
    case 'i': case 'I': {
        size_t size = take_size(lua, wanted, 4);
        if (size > integer_bytes_max) {
            luaL_error(lua, "integral size %d is larger than limit of %d", (int)size, integer_bytes_max);
        }
        return size;
    }
    default: return (size_t)luaL_argerror(lua, 1, lua_pushfstring(lua, "invalid format option '%c'", option));
    }
}

// The next data item, and the padding that aligns it. False at the end.
static bool next(lua_State *lua, format *wanted, item *found, size_t *padding) {
    while (*wanted->rest != '\0') {
        a2_lua_step(lua);
        found->option = *wanted->rest++;
        if (obey(lua, wanted, found->option)) continue;
        found->size = size_of(lua, wanted, found->option);
        size_t alignment = found->size < wanted->alignment ? found->size : wanted->alignment;
        // A size that is no power of two has no alignment of its own.
        bool is_aligned = alignment > 1 && found->option != 'c' && (alignment & (alignment - 1)) == 0;
        *padding = is_aligned ? (alignment - wanted->position % alignment) % alignment : 0;
        wanted->position += *padding;
        return true;
    }
    return false;
}

static format start(lua_State *lua) { return (format){luaL_checkstring(lua, 1), true, 1, 0}; }

// MARK: packing

static void append_ordered(lua_State *lua, const uint8_t *little, size_t count, bool is_little) {
    uint8_t *place = a2_lua_reserve(lua, &a2_lua_state(lua)->text, count);
    for (size_t index = 0; index < count; index++) place[index] = little[is_little ? index : count - 1 - index];
    a2_lua_state(lua)->text.count += count;
}

static void pack_integer(lua_State *lua, lua_Number value, size_t count, bool is_little) {
    uint64_t bits;
    if (value < 0) {
        bits = value >= -0x1p63 ? (uint64_t)(int64_t)value : (uint64_t)1 << 63;
    } else {
        bits = value < 0x1p64 ? (uint64_t)value : value == value ? UINT64_MAX : 0;
    }
    uint8_t little[integer_bytes_max] = {0};
    for (int index = 0; index < 8; index++) little[index] = (uint8_t)(bits >> (8 * index));
    append_ordered(lua, little, count, is_little);
}

static void pack_item(lua_State *lua, format *wanted, item *packed, int argument) {
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    size_t length;
    const char *string;
    float shorter;
    double value;
    switch (packed->option) {
    case 'x': a2_lua_append_byte(lua, text, 0); break;
    case 'f':
        shorter = (float)luaL_checknumber(lua, argument);
        append_ordered(lua, (const uint8_t *)&shorter, 4, wanted->is_little);
        break;
    case 'd':
        value = luaL_checknumber(lua, argument);
        append_ordered(lua, (const uint8_t *)&value, 8, wanted->is_little);
        break;
    case 'c': case 's':
        string = luaL_checklstring(lua, argument, &length);
        if (packed->size == 0) packed->size = length;
        luaL_argcheck(lua, length >= packed->size, argument, "string too short");
        a2_lua_append(lua, text, string, packed->size);
        if (packed->option == 's') {
            a2_lua_append_byte(lua, text, 0);
            packed->size++;
        }
        break;
    default: pack_integer(lua, luaL_checknumber(lua, argument), packed->size, wanted->is_little);
    }
    wanted->position += packed->size;
}

static int pack(lua_State *lua) {
    format wanted = start(lua);
    a2_lua_buffer *text = &a2_lua_state(lua)->text;
    text->count = 0;
    item packed;
    size_t padding;
    for (int argument = 2; next(lua, &wanted, &packed, &padding);) {
        for (; padding > 0; padding--) a2_lua_append_byte(lua, text, 0);
        pack_item(lua, &wanted, &packed, argument);
        if (packed.option != 'x') argument++;
    }
    lua_pushlstring(lua, (const char *)text->start, text->count);
    return 1;
}

// MARK: unpacking

static lua_Number unpack_integer(const uint8_t *bytes, size_t count, bool is_little, bool is_signed) {
    uint64_t bits = 0;
    // Wider integers keep their low 8 bytes.
    for (size_t index = count < 8 ? count : 8; index > 0; index--) {
        bits = bits << 8 | bytes[is_little ? index - 1 : count - index];
    }
    if (!is_signed || count == 0) return (lua_Number)bits;
    if (count < 8 && (bits >> (count * 8 - 1) & 1) != 0) bits |= UINT64_MAX << (count * 8);
    return (lua_Number)(int64_t)bits;
}

static void reorder(void *value, const uint8_t *bytes, size_t count, bool is_little) {
    for (size_t index = 0; index < count; index++) ((uint8_t *)value)[index] = bytes[is_little ? index : count - 1 - index];
}

static void check_length(lua_State *lua, size_t position, size_t size, size_t length) {
    luaL_argcheck(lua, size <= length && position <= length - size, 2, "data string too short");
}

// Pushes the item's value, after the `found` values already on the stack.
static void unpack_item(lua_State *lua, format *wanted, item *read, const uint8_t *data, size_t length, int found) {
    const uint8_t *bytes = data + wanted->position;
    const uint8_t *end;
    float shorter;
    double value;
    switch (read->option) {
    case 'f':
        reorder(&shorter, bytes, 4, wanted->is_little);
        lua_pushnumber(lua, shorter);
        break;
    case 'd':
        reorder(&value, bytes, 8, wanted->is_little);
        lua_pushnumber(lua, value);
        break;
    case 'c':
        if (read->size == 0) {
            if (found == 0 || !lua_isnumber(lua, -1)) luaL_error(lua, "format 'c0' needs a previous size");
            lua_Number size = lua_tonumber(lua, -1);
            luaL_argcheck(lua, size >= 0 && size <= (lua_Number)length, 2, "data string too short");
            read->size = (size_t)size;
            lua_pop(lua, 1);
            check_length(lua, wanted->position, read->size, length);
        }
        lua_pushlstring(lua, (const char *)bytes, read->size);
        break;
    case 's':
        end = memchr(bytes, 0, length - wanted->position);
        if (end == NULL) luaL_error(lua, "unfinished string in data");
        read->size = (size_t)(end - bytes) + 1;
        lua_pushlstring(lua, (const char *)bytes, read->size - 1);
        break;
    default:
        lua_pushnumber(lua, unpack_integer(bytes, read->size, wanted->is_little, read->option >= 'a'));
    }
}

static int unpack(lua_State *lua) {
    format wanted = start(lua);
    size_t length;
    const uint8_t *data = (const uint8_t *)luaL_checklstring(lua, 2, &length);
    lua_Integer from = luaL_optinteger(lua, 3, 1);
    luaL_argcheck(lua, from > 0, 3, "offset must be 1 or greater");
    wanted.position = (size_t)from - 1;
    lua_settop(lua, 2);
    item read;
    size_t padding;
    while (next(lua, &wanted, &read, &padding)) {
        check_length(lua, wanted.position, read.size, length);
        luaL_checkstack(lua, 2, "too many results");
        if (read.option != 'x') unpack_item(lua, &wanted, &read, data, length, lua_gettop(lua) - 2);
        wanted.position += read.size;
    }
    lua_pushnumber(lua, (lua_Number)wanted.position + 1);
    return lua_gettop(lua) - 2;
}

static int size(lua_State *lua) {
    format wanted = start(lua);
    item found;
    size_t padding;
    while (next(lua, &wanted, &found, &padding)) {
        if (found.option == 's') return luaL_argerror(lua, 1, "option 's' has no fixed size");
        if (found.option == 'c' && found.size == 0) return luaL_argerror(lua, 1, "option 'c0' has no fixed size");
        wanted.position += found.size;
    }
    lua_pushnumber(lua, (lua_Number)wanted.position);
    return 1;
}

void a2_lua_push_struct(lua_State *lua) {
    static const luaL_Reg functions[] = {{"pack", pack}, {"unpack", unpack}, {"size", size}, {NULL, NULL}};
    lua_newtable(lua);
    luaL_register(lua, NULL, functions);
}
