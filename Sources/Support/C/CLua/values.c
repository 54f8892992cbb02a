// Converts command replies to Lua values and script results to replies, by Redis' two conversion tables.
#include "state.h"

#include <stdio.h>
#include <string.h>

// MARK: replies as values

typedef struct {
    const uint8_t *at;
    const uint8_t *end;
} reader;

// The text up to the end of the line, which is skipped.
static a2_script_bytes take_line(reader *reply) {
    const uint8_t *start = reply->at;
    const uint8_t *end = memchr(start, '\r', (size_t)(reply->end - start));
    if (end == NULL) end = reply->end;
    reply->at = reply->end - end < 2 ? reply->end : end + 2;
    return (a2_script_bytes){start, (size_t)(end - start)};
}

static int64_t take_number(reader *reply) {
    a2_script_bytes line = take_line(reply);
    bool is_negative = line.count > 0 && line.start[0] == '-';
    uint64_t value = 0;
    for (size_t index = is_negative; index < line.count; index++) value = value * 10 + (line.start[index] - '0');
    return (int64_t)(is_negative ? 0 - value : value);
}

static a2_script_bytes take_text(reader *reply, int64_t count) {
    a2_script_bytes text = {reply->at, (size_t)count};
    if ((int64_t)(reply->end - reply->at) < count + 2) {
        reply->at = reply->end;
        text.count = 0;
    } else {
        reply->at += count + 2;
    }
    return text;
}

static void push_text(lua_State *lua, a2_script_bytes text) {
    lua_pushlstring(lua, (const char *)text.start, text.count);
}

// The value on top of the stack becomes the only field of a table.
static void wrap(lua_State *lua, const char *name) {
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

static void push_value(lua_State *lua, reader *reply);

static void push_map(lua_State *lua, reader *reply, int64_t count) {
    lua_createtable(lua, 0, (int)count);
    for (int64_t index = 0; index < count; index++) {
        push_value(lua, reply);
        push_value(lua, reply);
        if (lua_isnil(lua, -2)) {
            lua_pop(lua, 2);
        } else {
            lua_rawset(lua, -3);
        }
    }
    wrap(lua, "map");
}

static void push_set(lua_State *lua, reader *reply, int64_t count) {
    lua_createtable(lua, 0, (int)count);
    for (int64_t index = 0; index < count; index++) {
        push_value(lua, reply);
        if (lua_isnil(lua, -1)) {
            lua_pop(lua, 1);
            continue;
        }
        lua_pushboolean(lua, true);
        lua_rawset(lua, -3);
    }
    wrap(lua, "set");
}

static void push_array(lua_State *lua, reader *reply, int64_t count) {
    if (count < 0) {
        lua_pushboolean(lua, false);
        return;
    }
    lua_createtable(lua, (int)count, 0);
    for (int64_t index = 0; index < count; index++) {
        push_value(lua, reply);
        lua_rawseti(lua, -2, (int)index + 1);
    }
}

static void push_verbatim(lua_State *lua, reader *reply) {
    a2_script_bytes text = take_text(reply, take_number(reply));
    if (text.count < 4) text = (a2_script_bytes){(const uint8_t *)"txt:", 4};
    lua_createtable(lua, 0, 2);
    lua_pushlstring(lua, (const char *)text.start, 3);
    lua_setfield(lua, -2, "format");
    lua_pushlstring(lua, (const char *)text.start + 4, text.count - 4);
    lua_setfield(lua, -2, "string");
    wrap(lua, "verbatim_string");
}

static void push_double(lua_State *lua, reader *reply) {
    push_text(lua, take_line(reply));
    lua_pushnumber(lua, lua_tonumber(lua, -1));
    lua_remove(lua, -2);
    wrap(lua, "double");
}

static void push_failure(lua_State *lua, reader *reply) {
    lua_createtable(lua, 0, 2);
    push_text(lua, take_line(reply));
    lua_setfield(lua, -2, "err");
    // The command's failure has already been counted.
    lua_pushboolean(lua, true);
    lua_setfield(lua, -2, "ignore_error_stats_update");
}

static void push_value(lua_State *lua, reader *reply) {
    a2_lua_step(lua);
    luaL_checkstack(lua, 6, "a reply of too many levels");
    uint8_t type = reply->at < reply->end ? *reply->at++ : '_';
    int64_t count;
    switch (type) {
    case ':': lua_pushnumber(lua, (lua_Number)take_number(reply)); break;
    case '$':
        count = take_number(reply);
        if (count < 0) {
            lua_pushboolean(lua, false);
        } else {
            push_text(lua, take_text(reply, count));
        }
        break;
    case '+':
        push_text(lua, take_line(reply));
        wrap(lua, "ok");
        break;
    case '-': push_failure(lua, reply); break;
    case '*': push_array(lua, reply, take_number(reply)); break;
    case '%': push_map(lua, reply, take_number(reply)); break;
    case '~': push_set(lua, reply, take_number(reply)); break;
    case '#': lua_pushboolean(lua, take_line(reply).start[0] == 't'); break;
    case ',': push_double(lua, reply); break;
    case '=': push_verbatim(lua, reply); break;
    case '(':
        push_text(lua, take_line(reply));
        wrap(lua, "big_number");
        break;
    case '|':
        // Scripts do not see attributes.
        for (count = take_number(reply) * 2; count > 0; count--) {
            push_value(lua, reply);
            lua_pop(lua, 1);
        }
        push_value(lua, reply);
        break;
    default:
        take_line(reply);
        lua_pushnil(lua);
    }
}

void a2_lua_push_reply(lua_State *lua, a2_script_bytes reply) {
    reader whole = {reply.start, reply.start + reply.count};
    push_value(lua, &whole);
}

// MARK: values as replies

// Deeper tables are treated as cyclic.
enum { depth_max = 1000 };

static void write_header(lua_State *lua, char type, int64_t count) {
    a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
    char *place = (char *)a2_lua_reserve(lua, reply, 24);
    char digits[20];
    int length = 0, end = 0;
    uint64_t rest = count < 0 ? 0 - (uint64_t)count : (uint64_t)count;
    do digits[length++] = (char)('0' + rest % 10);
    while (rest /= 10);
    place[end++] = type;
    if (count < 0) place[end++] = '-';
    while (length > 0) place[end++] = digits[--length];
    place[end++] = '\r';
    place[end++] = '\n';
    reply->count += (size_t)end;
}

static void write_text(lua_State *lua, const char *text, size_t count) {
    a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
    write_header(lua, '$', (int64_t)count);
    a2_lua_append(lua, reply, text, count);
    a2_lua_append(lua, reply, "\r\n", 2);
}

// With spaces for line ends.
static void append_spaced(lua_State *lua, const char *text, size_t count) {
    a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
    uint8_t *place = a2_lua_reserve(lua, reply, count);
    for (size_t index = 0; index < count; index++) {
        place[index] = text[index] == '\r' || text[index] == '\n' ? ' ' : (uint8_t)text[index];
    }
    reply->count += count;
}

void a2_lua_write_line(lua_State *lua, char type, const char *text, size_t count) {
    a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
    while (count > 0 && (text[count - 1] == '\r' || text[count - 1] == '\n')) count--;
    a2_lua_append_byte(lua, reply, (uint8_t)type);
    append_spaced(lua, text, count);
    a2_lua_append(lua, reply, "\r\n", 2);
}

static void write_null(lua_State *lua, int protocol) {
    a2_lua_append(lua, &a2_lua_state(lua)->reply, protocol >= 3 ? "_\r\n" : "$-1\r\n", protocol >= 3 ? 3 : 5);
}

static void write_boolean(lua_State *lua, int protocol, bool value) {
    if (a2_lua_state(lua)->protocol == 2) {
        if (value) {
            write_header(lua, ':', 1);
        } else {
            write_null(lua, protocol);
        }
    } else if (protocol >= 3) {
        a2_lua_append(lua, &a2_lua_state(lua)->reply, value ? "#t\r\n" : "#f\r\n", 4);
    } else {
        write_header(lua, ':', value);
    }
}

// Out-of-range values become INT64_MIN, as in Redis on x86.
static int64_t truncated(lua_Number value) { return value >= -0x1p63 && value < 0x1p63 ? (int64_t)value : INT64_MIN; }

static void write_value(lua_State *lua, int protocol, int depth);

// Pushes a field of the table on top of the stack, if it has the given type.
static bool take_field(lua_State *lua, const char *name, int type) {
    lua_pushstring(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) return true;
    lua_pop(lua, 1);
    return false;
}

static bool write_verbatim(lua_State *lua, int protocol) {
    if (!take_field(lua, "verbatim_string", LUA_TTABLE)) return false;
    bool is_whole = false;
    if (take_field(lua, "format", LUA_TSTRING)) {
        size_t format_count, count;
        const char *format = lua_tolstring(lua, -1, &format_count);
        lua_pushliteral(lua, "string");
        lua_rawget(lua, -3);
        is_whole = lua_type(lua, -1) == LUA_TSTRING;
        if (is_whole) {
            const char *text = lua_tolstring(lua, -1, &count);
            if (protocol >= 3 && format_count == 3) {
                a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
                write_header(lua, '=', (int64_t)count + 4);
                a2_lua_append(lua, reply, format, 3);
                a2_lua_append_byte(lua, reply, ':');
                a2_lua_append(lua, reply, text, count);
                a2_lua_append(lua, reply, "\r\n", 2);
            } else {
                write_text(lua, text, count);
            }
        }
        lua_pop(lua, 2);
    }
    lua_pop(lua, 1);
    return is_whole;
}

static void write_double(lua_State *lua, int protocol, lua_Number value) {
    char text[40];
    int count = snprintf(text, sizeof text, "%.17g", value);
    if (value != value) count = snprintf(text, sizeof text, "nan");
    if (protocol >= 3) {
        a2_lua_write_line(lua, ',', text, (size_t)count);
    } else {
        write_text(lua, text, (size_t)count);
    }
}

// Whether the table on top of the stack is an error, which it then writes.
static bool write_error(lua_State *lua, int depth) {
    if (!take_field(lua, "err", LUA_TSTRING)) return false;
    size_t count;
    const char *text = lua_tolstring(lua, -1, &count);
    a2_lua_write_line(lua, '-', text, count);
    lua_pop(lua, 1);
    if (depth > 0) return true;
    a2_lua_state(lua)->outcome = a2_script_failed;
    if (take_field(lua, "ignore_error_stats_update", LUA_TBOOLEAN)) {
        if (lua_toboolean(lua, -1)) a2_lua_state(lua)->outcome = a2_script_failed_by_command;
        lua_pop(lua, 1);
    }
    return true;
}

static void write_big_number(lua_State *lua, int protocol, const char *text, size_t count) {
    a2_lua_buffer *reply = &a2_lua_state(lua)->reply;
    if (protocol < 3) write_header(lua, '$', (int64_t)count);
    if (protocol >= 3) a2_lua_append_byte(lua, reply, '(');
    append_spaced(lua, text, count);
    a2_lua_append(lua, reply, "\r\n", 2);
}

// A table with a special field name represents a type that Lua lacks. The caller pops any values left on the stack.
static bool write_special(lua_State *lua, int protocol, int depth) {
    size_t count;
    if (write_error(lua, depth)) return true;
    if (take_field(lua, "ok", LUA_TSTRING)) {
        const char *text = lua_tolstring(lua, -1, &count);
        a2_lua_write_line(lua, '+', text, count);
        return true;
    }
    if (take_field(lua, "double", LUA_TNUMBER)) {
        write_double(lua, protocol, lua_tonumber(lua, -1));
        return true;
    }
    if (take_field(lua, "big_number", LUA_TSTRING)) {
        const char *text = lua_tolstring(lua, -1, &count);
        write_big_number(lua, protocol, text, count);
        return true;
    }
    return write_verbatim(lua, protocol);
}

static int64_t count_pairs(lua_State *lua) {
    int64_t count = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), count++) a2_lua_step(lua);
    return count;
}

// The table on top of the stack holds pairs, or in its keys the members of a set.
static void write_pairs(lua_State *lua, int protocol, int depth, bool is_set) {
    int64_t count = count_pairs(lua);
    if (protocol >= 3) {
        write_header(lua, is_set ? '~' : '%', count);
    } else {
        write_header(lua, '*', is_set ? count : count * 2);
    }
    for (lua_pushnil(lua); lua_next(lua, -2);) {
        lua_pushvalue(lua, -2);
        write_value(lua, protocol, depth + 1);
        if (is_set) {
            lua_pop(lua, 1);
        } else {
            write_value(lua, protocol, depth + 1);
        }
    }
}

static void write_array(lua_State *lua, int protocol, int depth) {
    int count = 0;
    for (;; count++) {
        a2_lua_step(lua);
        lua_rawgeti(lua, -1, count + 1);
        bool is_end = lua_isnil(lua, -1);
        lua_pop(lua, 1);
        if (is_end) break;
    }
    write_header(lua, '*', count);
    for (int index = 1; index <= count; index++) {
        lua_rawgeti(lua, -1, index);
        write_value(lua, protocol, depth + 1);
    }
}

static void write_table(lua_State *lua, int protocol, int depth) {
    int top = lua_gettop(lua);
    if (write_special(lua, protocol, depth)) {
        lua_settop(lua, top);
    } else if (take_field(lua, "map", LUA_TTABLE)) {
        write_pairs(lua, protocol, depth, false);
        lua_pop(lua, 1);
    } else if (take_field(lua, "set", LUA_TTABLE)) {
        write_pairs(lua, protocol, depth, true);
        lua_pop(lua, 1);
    } else {
        write_array(lua, protocol, depth);
    }
}

// Pops the value. Metatables are ignored.
static void write_value(lua_State *lua, int protocol, int depth) {
    a2_lua_step(lua);
    if (depth > depth_max || !lua_checkstack(lua, 8)) {
        static const char text[] = "ERR reached lua stack limit";
        a2_lua_write_line(lua, '-', text, sizeof text - 1);
        lua_pop(lua, 1);
        return;
    }
    size_t count;
    const char *text;
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        text = lua_tolstring(lua, -1, &count);
        write_text(lua, text, count);
        break;
    case LUA_TBOOLEAN: write_boolean(lua, protocol, lua_toboolean(lua, -1)); break;
    case LUA_TNUMBER: write_header(lua, ':', truncated(lua_tonumber(lua, -1))); break;
    case LUA_TTABLE: write_table(lua, protocol, depth); break;
    default: write_null(lua, protocol);
    }
    lua_pop(lua, 1);
}

void a2_lua_write_reply(lua_State *lua) { write_value(lua, a2_lua_state(lua)->run->protocol, 0); }
