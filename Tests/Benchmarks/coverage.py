#!/usr/bin/python3 -B
"""Measures which lines of Sources the tests run, with the toolchain's llvm-cov.

    Tests/Benchmarks/coverage.py FOLDER [OPTION...]     options go to `swift test`

Builds in FOLDER, and writes two files there: summary.md, which figures.py adds to Figures.md, and uncovered.txt with the
lines that no test has run.
"""
import collections, os, pathlib, shutil, subprocess, sys, textwrap

ROOT = pathlib.Path(__file__).resolve().parents[2]
# A server that a test starts is killed, or exits without writing its counters, so these tests would add nothing.
OF_PROCESSES = r"^(EndToEndTests|SmokeTests|ClientTests|TidyTests)\."


def llvm(tool, *words):
    path = pathlib.Path(shutil.which("swift")).resolve().with_name(tool)
    return subprocess.run([path if path.exists() else tool, *words], check=True, stdout=subprocess.PIPE).stdout


def measure(folder, options):
    """Returns whether the tests have passed, and for each file of Sources how often each line has run."""
    environment = {**os.environ, "A2_TESTS": "all", "A2_BUILD": "optimized"}
    command = ["swift", "test", "--enable-code-coverage", "--scratch-path", folder, "--skip", OF_PROCESSES, *options]
    has_passed = subprocess.run(command, cwd=ROOT, env=environment).returncode == 0
    profile = folder / "all.profdata"
    llvm("llvm-profdata", "merge", "-sparse", "-o", profile, *(folder / "debug/codecov").glob("*.profraw"))
    report = llvm("llvm-cov", "export", "-format=lcov", "-skip-functions", f"-instr-profile={profile}",
                  folder / "debug/a2PackageTests.xctest", ROOT / "Sources")
    counts = {}
    for line in report.decode().splitlines():
        if line.startswith("SF:"):
            lines = counts.setdefault(pathlib.Path(line[3:]).relative_to(ROOT), {})
        elif line.startswith("DA:"):
            number, count = line[3:].split(",")
            lines[int(number)] = int(count)
    return has_passed, {path: lines for path, lines in counts.items() if path.suffix == ".swift"}


def summary(counts):
    groups = collections.defaultdict(list)
    for path, lines in counts.items():
        for name in [path.parts[1]] + ["Data: CRDT alone"] * (path.parts[2] == "CRDT"):
            groups[name] += [count > 0 for count in lines.values()]
    text = textwrap.fill(
        "The share of the lines of Swift that run in the tests' own process, which includes the simulations. It leaves out "
        "the C sources, and what only the end-to-end tests run in the processes that they start: most of Tools, and TLS, "
        "HTTP, gRPC and S3. The nightly step `coverage` measures again.", 120)
    rows = [f"| {name} | {len(runs):,} | {100 * sum(runs) / len(runs):.1f}% |" for name, runs in sorted(groups.items()) if runs]
    return "\n".join(["## Test coverage", "", text, "", "| group | lines | run by a test |", "|---|---|---|", *rows, ""])


def uncovered(counts):
    for path, lines in sorted(counts.items()):
        source = (ROOT / path).read_text().split("\n")
        for number in sorted(number for number, count in lines.items() if count == 0):
            yield f"{path}:{number}: {source[number - 1].strip()}\n"


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    folder = pathlib.Path(sys.argv[1]).resolve()
    has_passed, counts = measure(folder, sys.argv[2:])
    (folder / "summary.md").write_text(summary(counts))
    (folder / "uncovered.txt").write_text("".join(uncovered(counts)))
    print(summary(counts))
    sys.exit(0 if has_passed else 1)
