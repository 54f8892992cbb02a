// Feeds damaged input to the C that scripts reach: JSON, MessagePack, struct, patterns, and the bridge in both directions.
#include "CLua.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static const char script[] =
    "local R = math.random\n"
    "local function any(list) return list[R(#list)] end\n"
    "local function text(parts) local made = '' for _ = 1, R(0, 9) do made = made .. any(parts) end return made end\n"
    "local numbers = {0, 1, -1, 255, 1.5, 2^31, -2^31, 2^53, 2^63, -2^63, 1e308, 1/0, 0/0}\n"
    "local names = {'ok', 'err', 'map', 'set', 'double', 'big_number', 'verbatim_string', 'format', 'string', 1, 2, 3, 99}\n"
    "local function value(depth)\n"
    "  local kind = R(depth > 3 and 3 or 5)\n"
    "  if kind < 4 then return ({any(numbers), text{'a', '\\0', '\\r\\n', '\\255', '\"'}, R(2) == 1})[kind] end\n"
    "  local made = {} for _ = 1, R(0, 4) do made[any(names)] = value(depth + 1) end return made\n"
    "end\n"
    "local function damaged(_, made)\n"
    "  for _ = 1, R(0, 3) do\n"
    "    local at = R(0, #made)\n"
    "    made = made:sub(1, at) .. any{string.char(R(0, 255)), '\\\\ud800', '\\\\u', ''} .. made:sub(at + any{1, 2, 999})\n"
    "  end\n"
    "  return made\n"
    "end\n"
    "pcall(cjson.decode, damaged(pcall(cjson.encode, value(0))))\n"
    "pcall(cmsgpack.unpack, damaged(pcall(cmsgpack.pack, value(0))))\n"
    "pcall(cmsgpack.unpack_limit, damaged(pcall(cmsgpack.pack, value(0))), any(numbers), any(numbers))\n"
    "local format = text{'>', '<', '!', 'x', 'b', 'H', 'l', 'T', 'i', 'I', 'c', 's', 'f', 'd', '0', '3', '16', '2147483647'}\n"
    "pcall(struct.unpack, format, damaged(pcall(struct.pack, format, value(9), value(9), value(9))), any(numbers))\n"
    "local pattern = text{'a', '.', '%', '%b', '%f', '%1', '[', ']', '^', '$', '(', ')', '*', '-', '?', '+'}\n"
    "pcall(string.gsub, text{'a', '(', ')'}, pattern, text{'%', '1', '0'})\n"
    "pcall(string.find, text{'a', '('}, pattern, any(numbers))\n"
    "redis.setresp(R(2, 3))\n"
    "local reply = redis.pcall(value(9), value(9))\n"
    "return R(2) == 1 and reply or value(0)\n";

// A command's reply is what the last run has replied.
static uint8_t *last;
static size_t last_count;

static bool run(void *context, const a2_script_call *call, a2_script_bytes *reply) {
    *reply = last ? (a2_script_bytes){last, last_count} : (a2_script_bytes){(const uint8_t *)":1\r\n", 4};
    return true;
}

static bool goes_on(void *context) { return true; }

int main(int count, char **arguments) {
    a2_script_state *state = a2_script_open((a2_script_host){.run = run, .goes_on = goes_on}, 16 << 20);
    a2_script_bytes reply;
    a2_script_run next = {.seed = strtoull(arguments[2], NULL, 10), .name = {(const uint8_t *)"fuzz", 4}};
    next.function = a2_script_compile(state, (a2_script_bytes){(const uint8_t *)script, sizeof script - 1}, &reply);
    if (next.function < 0) return printf("%.*s\n", (int)reply.count, reply.start), 1;
    long runs = 0, replied = 0;
    for (time_t end = time(NULL) + atol(arguments[1]); time(NULL) < end; runs++, next.seed++) {
        next.protocol = 2 + runs % 2;
        replied += a2_script_execute(state, &next, &reply) == a2_script_replied;
        last = memcpy(realloc(last, last_count = reply.count), reply.start, reply.count);
    }
    a2_script_close(state);
    printf("%ld runs, %ld with a reply that is no error\n", runs, replied);
    return replied == 0;
}
