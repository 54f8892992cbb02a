#!/usr/bin/python3 -B
"""Draws the two pictures of the README.

    Sources/Tools/Benchmarks/pictures.py console A2 > man/console.svg     runs a2 demo in tmux, and copies its screen
    Sources/Tools/Benchmarks/pictures.py deployed > man/deployed.svg      charts the table "As deployed" of Figures.md
"""
import html, os, pathlib, re, subprocess, sys, tempfile, time

BACKGROUND, INK, FAINT = "#16181d", "#d7dae0", "#8b929e"
# In the order of a terminal's colours.
COLOURS = [BACKGROUND, "#f07178", "#8fd17f", "#e9c46a", "#6cb0f5", "#c792ea", "#5fcfd6", INK]


def text(x, y, words, fill=INK, more=""):
    return f'<text x="{x}" y="{y}" fill="{fill}"{more}>{html.escape(words)}</text>'


def box(x, y, width, height, fill):
    return f'<rect x="{x}" y="{y}" width="{width}" height="{height}" fill="{fill}"/>'


def print_picture(width, height, font, shapes):
    print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"',
          f'font-family="{font}" font-size="13.3">')
    print(f'<rect width="{width}" height="{height}" rx="8" fill="{BACKGROUND}"/>', *shapes, "</svg>", sep="\n")


# MARK: The console

COLUMNS, ROWS, CELL_WIDTH, CELL_HEIGHT, MARGIN = 96, 24, 8, 17, 16
# Each line, and the seconds to wait after it.
STORY = [(":cut ap", 2), ("INCRBY sold 3", 1), ("@ap INCRBY sold 5", 3), (":heal", 5), ("GET sold", 1)]


def capture_screens(a2):
    with tempfile.TemporaryDirectory() as home:
        def tmux(*words):
            variables = {"PATH": os.environ["PATH"], "HOME": home, "LANG": "C.UTF-8"}
            return subprocess.check_output(["tmux", "-u", "-S", f"{home}/socket", *map(str, words)], text=True, env=variables)

        def press(*keys, seconds):
            tmux("send-keys", *keys)
            time.sleep(seconds)
            return tmux("capture-pane", "-e", "-p").rstrip().splitlines()

        tmux("new-session", "-d", "-x", COLUMNS, "-y", ROWS, a2, "demo")
        try:
            while "eu>" not in tmux("capture-pane", "-p"):
                time.sleep(0.5)
            tmux("send-keys", "C-l")
            for line, seconds in STORY:
                press(line, "Enter", seconds=seconds)
            # The charts take a while to fill.
            return press(":top", seconds=1) + [""] + press("Enter", seconds=40)
        finally:
            tmux("kill-server")


def palette_colour(number):
    """The 256 colours of a terminal are sixteen named ones, a cube of six levels, and greys."""
    if number < 16:
        return COLOURS[number % 8]
    levels = [[0, 95, 135, 175, 215, 255][(number - 16) // step % 6] for step in (36, 6, 1)]
    return "#" + bytes(levels if number < 232 else [8 + 10 * (number - 232)] * 3).hex()


def screen_shapes(lines):
    """Each word is placed at its column, so that the picture does not depend on the reader's font."""
    colour, is_bold, is_faint = INK, False, False
    for row, line in enumerate(lines):
        column, y = 0, MARGIN + (row + 1) * CELL_HEIGHT - 4
        for codes, word in re.findall(r"\x1b\[([\d;]*)m|( +|[▁-█]|[^ \x1b▁-█]+)", line):
            numbers = map(int, [] if word else (codes or "0").split(";"))
            for code in numbers:
                if code == 38 and next(numbers) == 5:
                    colour = palette_colour(next(numbers))
                elif code in (0, 39) or code // 10 in (3, 9):
                    colour = INK if code in (0, 39) else COLOURS[code % 10]
                if code in (0, 1, 2, 22):
                    is_bold, is_faint = code == 1, code == 2
            x, fill = MARGIN + column * CELL_WIDTH, FAINT if is_faint else colour
            if "▁" <= word <= "█":
                height = (ord(word) - ord("▀")) * 1.75
                yield box(x, y + 2 - height, CELL_WIDTH, height, fill)
            elif word.strip():
                yield text(x, y, word, fill, ' font-weight="bold"' * is_bold)
            column += len(word)


def console(a2):
    lines = capture_screens(os.path.abspath(a2))
    print_picture(COLUMNS * CELL_WIDTH + 2 * MARGIN, len(lines) * CELL_HEIGHT + 2 * MARGIN,
                  "DejaVu Sans Mono, Menlo, Consolas, monospace", screen_shapes(lines))


# MARK: The deployed comparison


def deployed():
    page = (pathlib.Path(__file__).resolve().parent / "Figures.md").read_text()
    rows = re.findall(r"^\| (.+) \| (\d+) \| \S+ \| \S+ \| (\S+) \|$", page.split("\n## As deployed")[1].split("\n## ")[0], re.M)
    names, pipelines = (list(dict.fromkeys(row[column] for row in rows)) for column in (0, 1))
    unit = round(215 / max(1, *(float(row[2]) for row in rows)))
    top, step = 84, 24
    bottom = top + step * len(names)
    left = {pipeline: 290 + 275 * place for place, pipeline in enumerate(pipelines)}
    shapes = [text(MARGIN, 26, "CPU time of three durable a2 nodes, against a Valkey primary with two replicas", more=' font-weight="bold"'),
              text(MARGIN, 46, "Shorter is better. In the red rows a2 takes more.", FAINT)]
    shapes += [text(MARGIN, top + step * place + 15, name) for place, name in enumerate(names)]
    for name, pipeline, ratio in rows:
        y = top + step * names.index(name)
        shapes += [box(left[pipeline], y + 2, round(unit * float(ratio)), 17, COLOURS[1 if float(ratio) > 1 else 4]),
                   text(left[pipeline] - 36, y + 15, ratio)]
    for pipeline, x in left.items():
        shapes += [text(x, top - 8, "no pipelining" if pipeline == "1" else f"pipeline of {pipeline}"),
                   box(x + unit, top, 1, bottom - top + 2, INK), text(x + unit, bottom + 18, "Valkey", FAINT, ' text-anchor="middle"')]
    print_picture(800, bottom + 32, "Helvetica, Arial, sans-serif", shapes)


match sys.argv[1:]:
    case ["console", a2]:
        console(a2)
    case ["deployed"]:
        deployed()
    case _:
        sys.exit(__doc__)
