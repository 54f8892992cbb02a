// string.find, match, gmatch and gsub, with step counting.
//
// A pattern can backtrack almost forever and no hook fires in a C function, so these check the time limit themselves.
#include "state.h"

#include <ctype.h>
#include <string.h>

enum { captures_max = 32, depth_max = 200, steps_between_looks = 65536 };
// Special values of an offset or a capture's end.
enum { no_match = -1, still_open = -2, position_only = -3 };

typedef struct {
    lua_State *lua;
    const uint8_t *text, *pattern;
    long text_count, pattern_count, steps;
    int capture_count;
    struct {
        long from, to;
    } captures[captures_max];
} search;

static void spend(search *in, long steps) {
    if ((in->steps += steps) < steps_between_looks) return;
    in->steps = 0;
    a2_lua_check_limits(in->lua);
}

// MARK: single-byte items

// `letter` follows a percent sign.
static bool is_of_class(int byte, int letter) {
    static const char letters[] = "acdglpsuwx";
    static int (*const tests[])(int) = {isalpha, iscntrl, isdigit, isgraph, islower,
                                        ispunct, isspace, isupper, isalnum, isxdigit};
    if (letter == 'z' || letter == 'Z') return (byte == 0) == (letter == 'z');
    const char *known = isalpha(letter) ? strchr(letters, tolower(letter)) : NULL;
    if (known == NULL) return byte == letter;
    return (tests[known - letters](byte) != 0) == (letter >= 'a');
}

// The end of a single-byte item: a literal, a class, or a set in brackets.
static long item_end(search *in, long item) {
    if (in->pattern[item] == '%') {
        if (item + 1 == in->pattern_count) luaL_error(in->lua, "malformed pattern (ends with '%%')");
        return item + 2;
    }
    if (in->pattern[item] != '[') return item + 1;
    long first = item + 1 + (in->pattern[item + 1] == '^');
    for (long at = first; at < in->pattern_count; at += in->pattern[at] == '%' ? 2 : 1) {
        if (at > first && in->pattern[at] == ']') return at + 1;
    }
    return luaL_error(in->lua, "malformed pattern (missing ']')");
}

static bool admits(search *in, long item, long end, int byte) {
    const uint8_t *pattern = in->pattern;
    spend(in, end - item);
    if (pattern[item] == '%') return is_of_class(byte, pattern[item + 1]);
    if (pattern[item] != '[') return pattern[item] == '.' || pattern[item] == byte;
    bool is_inverted = pattern[item + 1] == '^', is_listed = false;
    for (long at = item + 1 + is_inverted; at < end - 1 && !is_listed;) {
        long width = pattern[at] == '%' ? 2 : at + 3 < end && pattern[at + 1] == '-' ? 3 : 1;
        is_listed = width == 2 ? is_of_class(byte, pattern[at + 1]) : pattern[at] <= byte && byte <= pattern[at + width - 1];
        at += width;
    }
    return is_listed != is_inverted;
}

// MARK: matching

static long match_from(search *in, long at, long item, int depth);

static long match_capture(search *in, long at, long item, int depth) {
    if (in->pattern[item] == '(') {
        if (in->capture_count == captures_max) luaL_error(in->lua, "too many captures");
        bool is_position = in->pattern[item + 1] == ')';
        in->captures[in->capture_count].from = at;
        in->captures[in->capture_count++].to = is_position ? position_only : still_open;
        long end = match_from(in, at, item + 1 + is_position, depth + 1);
        if (end == no_match) in->capture_count--;
        return end;
    }
    int open = in->capture_count - 1;
    while (open >= 0 && in->captures[open].to != still_open) open--;
    if (open < 0) luaL_error(in->lua, "invalid pattern capture");
    in->captures[open].to = at;
    long end = match_from(in, at, item + 1, depth + 1);
    if (end == no_match) in->captures[open].to = still_open;
    return end;
}

// %b, %f and %1 to %9. Advances `item` past it.
static long match_escape(search *in, long at, long *item) {
    int letter = in->pattern[*item + 1];
    long rest = *item += 2;
    if (letter == 'f') {
        if (in->pattern[rest] != '[') luaL_error(in->lua, "missing '[' after '%%f' in pattern");
        *item = item_end(in, rest);
        return !admits(in, rest, *item, at > 0 ? in->text[at - 1] : 0) && admits(in, rest, *item, in->text[at]) ? at : no_match;
    }
    if (letter == 'b') {
        if ((*item += 2) > in->pattern_count) luaL_error(in->lua, "unbalanced pattern");
        if (at == in->text_count || in->text[at] != in->pattern[rest]) return no_match;
        for (long open = 1; ++at < in->text_count; spend(in, 1)) {
            open += in->text[at] == in->pattern[rest + 1] ? -1 : in->text[at] == in->pattern[rest];
            if (open == 0) return at + 1;
        }
        return no_match;
    }
    int number = letter - '1';
    if (number < 0 || number >= in->capture_count || in->captures[number].to == still_open) {
        luaL_error(in->lua, "invalid capture index");
    }
    long count = in->captures[number].to - in->captures[number].from;
    if (count < 0 || count > in->text_count - at) return no_match;
    spend(in, count);
    return memcmp(in->text + in->captures[number].from, in->text + at, (size_t)count) == 0 ? at + count : no_match;
}

// The end of the match of the pattern from `item` at text offset `at`. Lua NUL-terminates both strings.
static long match_from(search *in, long at, long item, int depth) {
    if (depth > depth_max) luaL_error(in->lua, "pattern too complex");
    while (at != no_match && item < in->pattern_count) {
        int head = in->pattern[item], next = in->pattern[item + 1];
        spend(in, 1);
        if (head == '(' || head == ')') return match_capture(in, at, item, depth);
        if (head == '$' && item + 1 == in->pattern_count) return at == in->text_count ? at : no_match;
        if (head == '%' && (next == 'b' || next == 'f' || isdigit(next))) {
            at = match_escape(in, at, &item);
            continue;
        }
        long end = item_end(in, item), found;
        int repeat = in->pattern[end];
        if (repeat == '-') {
            while ((found = match_from(in, at, end + 1, depth + 1)) == no_match && at < in->text_count &&
                   admits(in, item, end, in->text[at])) {
                at++;
            }
            return found;
        }
        bool is_many = repeat == '*' || repeat == '+';
        long least = repeat != '*' && repeat != '?', count = 0;
        while ((is_many || count == 0) && at + count < in->text_count && admits(in, item, end, in->text[at + count])) count++;
        for (; count > least; count--) {
            if ((found = match_from(in, at + count, end + 1, depth + 1)) != no_match) return found;
        }
        at = count == least ? at + count : no_match;
        item = end + (is_many || repeat == '?');
    }
    return at;
}

// The end of the first match from `*at` on, which moves to its start.
static long scan(search *in, long *at, bool is_anchored) {
    for (; *at <= in->text_count; ++*at) {
        in->capture_count = 0;
        long end = match_from(in, *at, is_anchored, 0);
        if (end != no_match || is_anchored) return end;
    }
    return no_match;
}

// MARK: the functions

static void begin(search *in, lua_State *lua, int text, int pattern) {
    size_t count;
    in->lua = lua;
    in->text = (const uint8_t *)luaL_checklstring(lua, text, &count);
    in->text_count = (long)count;
    in->pattern = (const uint8_t *)luaL_checklstring(lua, pattern, &count);
    in->pattern_count = (long)count;
    in->steps = in->capture_count = 0;
}

// Without captures the whole match is the first.
static void push_capture(search *in, int number, long from, long to) {
    if (number < in->capture_count) {
        from = in->captures[number].from;
        to = in->captures[number].to;
    } else if (number > 0) {
        luaL_error(in->lua, "invalid capture index");
    }
    if (to == still_open) luaL_error(in->lua, "unfinished capture");
    if (to == position_only) return lua_pushinteger(in->lua, from + 1);
    lua_pushlstring(in->lua, (const char *)in->text + from, (size_t)(to - from));
}

static int push_captures(search *in, int least, long from, long to) {
    int count = in->capture_count > least ? in->capture_count : least;
    luaL_checkstack(in->lua, count, "too many captures");
    for (int number = 0; number < count; number++) push_capture(in, number, from, to);
    return count;
}

static long scan_plainly(search *in, long *at) {
    for (; *at + in->pattern_count <= in->text_count; ++*at) {
        if (in->pattern_count > 0 && in->text[*at] != in->pattern[0]) continue;
        spend(in, in->pattern_count);
        if (memcmp(in->text + *at, in->pattern, (size_t)in->pattern_count) == 0) return *at + in->pattern_count;
    }
    return no_match;
}

static int find_or_match(lua_State *lua, bool tells_place) {
    search in;
    begin(&in, lua, 1, 2);
    long at = luaL_optinteger(lua, 3, 1);
    at = at < 0 ? at + in.text_count : at - 1;
    at = at < 0 ? 0 : at > in.text_count ? in.text_count : at;
    bool is_plain = tells_place && (lua_toboolean(lua, 4) || !strpbrk((const char *)in.pattern, "%.[(*+-?^$"));
    long end = is_plain ? scan_plainly(&in, &at) : scan(&in, &at, in.pattern[0] == '^');
    if (end == no_match) return lua_pushnil(lua), 1;
    if (!tells_place) return push_captures(&in, 1, at, end);
    lua_pushinteger(lua, at + 1);
    lua_pushinteger(lua, end);
    return 2 + push_captures(&in, 0, at, end);
}

static int find(lua_State *lua) { return find_or_match(lua, true); }

static int match(lua_State *lua) { return find_or_match(lua, false); }

// Its upvalues are text, pattern and position.
static int next_match(lua_State *lua) {
    search in;
    begin(&in, lua, lua_upvalueindex(1), lua_upvalueindex(2));
    long at = lua_tointeger(lua, lua_upvalueindex(3)), end = scan(&in, &at, false);
    if (end == no_match) return 0;
    lua_pushinteger(lua, end + (end == at));
    lua_replace(lua, lua_upvalueindex(3));
    return push_captures(&in, 1, at, end);
}

static int each_match(lua_State *lua) {
    search in;
    begin(&in, lua, 1, 2);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 0);
    lua_pushcclosure(lua, next_match, 3);
    return 1;
}

static void add_replacement(search *in, luaL_Buffer *out, long from, long to) {
    lua_State *lua = in->lua;
    size_t count = 0;
    const char *whole = (const char *)in->text + from, *form = lua_tolstring(lua, 3, &count);
    spend(in, (long)count + 1);
    for (size_t at = 0; at < count; at++) {
        if (form[at] != '%' || !isdigit((uint8_t)form[++at])) {
            luaL_addchar(out, form[at]);
        } else if (form[at] == '0') {
            luaL_addlstring(out, whole, (size_t)(to - from));
        } else {
            push_capture(in, form[at] - '1', from, to);
            luaL_addvalue(out);
        }
    }
    if (form != NULL) return;
    a2_lua_step(lua);
    if (lua_istable(lua, 3)) {
        push_capture(in, 0, from, to);
        lua_gettable(lua, 3);
    } else {
        lua_pushvalue(lua, 3);
        lua_call(lua, push_captures(in, 1, from, to), 1);
    }
    if (lua_isstring(lua, -1)) return luaL_addvalue(out);
    if (lua_toboolean(lua, -1)) luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
    lua_pop(lua, 1);
    luaL_addlstring(out, whole, (size_t)(to - from));
}

static int substitute(lua_State *lua) {
    search in;
    begin(&in, lua, 1, 2);
    a2_lua_check_stack(lua);
    luaL_argcheck(lua, lua_isstring(lua, 3) || lua_istable(lua, 3) || lua_isfunction(lua, 3), 3,
                  "string/function/table expected");
    bool is_anchored = in.pattern[0] == '^';
    long most = luaL_optinteger(lua, 4, in.text_count + 1), count = 0, copied = 0, end;
    if (is_anchored && most > 1) most = 1;
    luaL_Buffer out;
    luaL_buffinit(lua, &out);
    for (long at = 0; count < most && (end = scan(&in, &at, is_anchored)) != no_match; count++) {
        luaL_addlstring(&out, (const char *)in.text + copied, (size_t)(at - copied));
        add_replacement(&in, &out, at, end);
        copied = end;
        at = end + (end == at);
    }
    luaL_addlstring(&out, (const char *)in.text + copied, (size_t)(in.text_count - copied));
    luaL_pushresult(&out);
    lua_pushinteger(lua, count);
    return 2;
}

void a2_lua_add_patterns(lua_State *lua) {
    static const luaL_Reg functions[] = {
        {"find", find}, {"match", match}, {"gmatch", each_match}, {"gsub", substitute}, {NULL, NULL}};
    luaL_register(lua, NULL, functions);
}
