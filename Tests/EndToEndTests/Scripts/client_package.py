"""Builds the example of a2-client(7) in a package that depends on A2Client, and runs it: client_package.py BINARY."""
import os, pathlib, re, shutil, subprocess
from nodes import Node, run, write

ROOT = pathlib.Path(__file__).resolve().parents[3]
# SwiftPM requires unique target names among all packages, and an application may well have these.
OWN_TARGETS = ["Server", "Core", "Client", "Base", "Storage"]


def publish():
    """A dependency by version is what users have, and SwiftPM checks it more strictly than one by path."""
    for folder in "Sources", "Tests":
        shutil.copytree(ROOT / folder, f"a2/{folder}")
    shutil.copy(ROOT / "Package.swift", "a2")
    for line in "init -q", "add -A", "-c user.name=test -c user.email=test@localhost commit -q -m test", "tag 1.0.0":
        subprocess.run(["git", "-C", "a2", *line.split()], check=True)


def write_package():
    for name in "Example", *OWN_TARGETS:
        os.makedirs(f"example/Sources/{name}")
    page = (ROOT / "Sources/Tools/Guides/a2-client.md").read_text()
    write("example/Sources/Example/main.swift", re.search(r"^(import A2Client.*?)^```", page, re.M | re.S)[1])
    for name in OWN_TARGETS:
        write(f"example/Sources/{name}/{name}.swift", f"public struct Own{name} {{}}\n")
        write(f"example/Sources/Example/Uses{name}.swift", f"import {name}\n\nfunc use(_: Own{name}) {{}}\n")
    names = ", ".join(f'"{name}"' for name in OWN_TARGETS)
    targets = ", ".join(f'.target(name: "{name}")' for name in OWN_TARGETS)
    write("example/Package.swift", f"""// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "Example", dependencies: [.package(url: "file://{os.getcwd()}/a2", from: "1.0.0")],
    targets: [
        {targets},
        .executableTarget(name: "Example", dependencies: [{names}, .product(name: "A2Client", package: "a2")]),
    ])
""")


def example():
    publish()
    write_package()
    subprocess.run(["swift", "build", "--product", "Example"], cwd="example", check=True)
    program = "example/.build/debug/Example"
    node = Node("--strong 0:stock:", is_plain=True)
    printed = subprocess.check_output([program, f"127.0.0.1:{node.port}"], text=True)
    assert printed == "another write came first\nstock:milk 4\nstock:tea 9\nvisit 1\n", printed
    linked = re.findall("luajit|nghttp2|yaml|edit", subprocess.check_output(["ldd", program], text=True))
    assert not linked, f"the library links {linked}"
    print("the example ran")


run(globals(), "example")
