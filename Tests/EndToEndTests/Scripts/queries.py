"""Compares the keys that random queries find in a2 and in Redis' search module: queries.py BINARY compare SOCKET.

SOCKET is the Unix socket of a server with that module, whose data is deleted. Debian has no such server, so this is in
neither the gate nor the nightly. Each difference is reduced to a shortest query. The documents and queries avoid the
differences that a2-guide-search(7) describes, and a query that either server refuses does not count."""
import random, sys
import redis
from nodes import Node, run, seeds

UNINFLECTED = "ran dog red read reader blue 7 42 x1 über".split()
CONTENT = UNINFLECTED + "run runs running quick quickly fox foxes lazy".split()
WORDS = CONTENT + ["the", "a", "of"]
TAGS = ["red", "Blue", "green", "dark red", "a", "7", "x1"]
DOCUMENT_COUNT = 120
SCHEMA = "SCHEMA title TEXT WEIGHT 2 body TEXT plain TEXT NOSTEM tags TAG n NUMERIC m NUMERIC SORTABLE"


def document(dice):
    # The last words keep Redis from finding a phrase across two fields.
    fields = {name: " ".join(dice.choices(words, k=dice.randint(1, 6))) + " end end end"
              for name, words in [("title", WORDS), ("body", WORDS), ("plain", UNINFLECTED)]}
    fields |= {"tags": ",".join(dice.sample(TAGS, dice.randint(1, 3))), "n": dice.randint(-5, 20), "m": dice.randint(0, 40) / 4}
    return [word for pair in fields.items() if dice.random() < 0.85 or pair[0] == "title" for word in pair]


def query(dice, depth=0, is_in_text=False):
    """A tree: a text, or a pattern with a place for each of the trees that follow it."""
    word = dice.choice(CONTENT)
    if depth < 3 and dice.random() < 0.9 - 0.2 * depth:
        forms = ["({}) ({})", "({}) ({})", "({})|({})", "-({})", "~({})"]
        form = dice.choice(forms + ([] if is_in_text else ["@title:({})", "@body|plain:({})"]))
        return (form, *(query(dice, depth + 1, is_in_text or form[0] == "@") for _ in range(form.count("{}"))))
    texts = [word] * 4 + [f'"{word}"']
    if not is_in_text:
        texts += ['"{} {}"'.format(*dice.sample(CONTENT, 2))]
    if depth == 0:
        texts += ["({} {})=>{{$slop:1}}".format(*dice.choices(UNINFLECTED, k=2))] * 4
    if len(word) > 2:
        texts += [word[:3] + "*"] + (["*" + word[-3:], f"%{word}%"] if word in UNINFLECTED and word != "ran" else [])
    low = dice.randint(-5, 15)
    others = ["@tags:{" + "|".join(dice.sample(TAGS, 2)) + "}", "@tags:{re*}", f"@n:[{low} {low + 5}]", f"@m:[({low} +inf]"]
    return dice.choice(texts + ([] if is_in_text else others))


def text(tree):
    return tree if isinstance(tree, str) else tree[0].format(*map(text, tree[1:]))


def simpler(tree):
    if isinstance(tree, str):
        return
    yield from tree[1:]
    for place in range(1, len(tree)):
        yield from ((*tree[:place], each, *tree[place + 1:]) for each in simpler(tree[place]))


def compare():
    servers = redis.Redis(port=Node().port), redis.Redis(unix_socket_path=sys.argv[3])

    def found(server, tree, options):
        try:
            return set(server.execute_command("FT.SEARCH", "i", text(tree), "NOCONTENT", "LIMIT", 0, 1000, *options.split())[1:])
        except redis.ResponseError:
            return None

    def combined(tree, options, field="{}"):
        """From Redis' answers for the leaves. Its own answer can lack a key if a negated word is in another field."""
        if isinstance(tree, str):
            return found(servers[1], field.format(tree), options)
        # A negated word is not stemmed.
        options += " VERBATIM" if tree[0][0] == "-" else ""
        parts = [combined(each, options, tree[0] if tree[0][0] == "@" else field) for each in tree[1:]]
        if None in parts:
            return None
        everything = {b"%d" % number for number in range(DOCUMENT_COUNT)}
        return {"({}) ({})": parts[0] & parts[-1], "({})|({})": parts[0] | parts[-1], "-({})": everything - parts[0],
                "~({})": everything}.get(tree[0], parts[0])

    def differs(tree, options):
        ours, theirs = (found(server, tree, options) for server in servers)
        return None not in (ours, theirs) and ours not in (theirs, combined(tree, options))

    count = 0
    for seed in seeds(10):
        dice = random.Random(seed)
        documents = [document(dice) for _ in range(DOCUMENT_COUNT)]
        for server in servers:
            server.flushall(), server.execute_command("FT.CREATE", "i", *SCHEMA.split())
            for number, words in enumerate(documents):
                server.execute_command("HSET", number, *words)
        for _ in range(500):
            tree = query(dice)
            options = f"DIALECT {dice.choice([1, 2])}" + dice.choice(["", "", "", " VERBATIM"])
            if not differs(tree, options):
                continue
            while shorter := next((each for each in simpler(tree) if differs(each, options)), None):
                tree = shorter
            ours, theirs = (found(server, tree, options) for server in servers)
            count += 1
            print(f"seed {seed}, {options}: {text(tree)}   a2 finds {len(ours)}, Redis {len(theirs)}, both {len(ours & theirs)}")
    assert count == 0, f"{count} of {500 * len(seeds(10))} queries differ"


run(globals())
