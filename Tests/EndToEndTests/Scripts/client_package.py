#!/bin/bash
# Builds the example of a2-client(7) as a package of its own that depends on A2Client, and runs it against a node.
#
#   .ci/client-package BINARY
set -euo pipefail
a2=$(realpath "$1")
root=$(realpath "$(dirname "$0")/..")
work=$(mktemp -d)
node=
trap '[ -z "$node" ] || kill "$node"; rm -rf "$work"' EXIT

# A dependency by version is what users have, and SwiftPM checks it more strictly than one by path.
mkdir -p "$work/a2" "$work/example/Sources/Example"
cp -r "$root/Package.swift" "$root/Sources" "$root/Tests" "$work/a2"
git -C "$work/a2" init -q
git -C "$work/a2" add -A
git -C "$work/a2" -c user.name=test -c user.email=test@localhost commit -q -m test
git -C "$work/a2" tag 1.0.0

cd "$work/example"
sed -n '/^import A2Client/,/^\.Ed/p' "$root/man/a2-client.7" | sed '$d' >Sources/Example/main.swift
cat >Package.swift <<MANIFEST
// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "Example", dependencies: [.package(url: "file://$work/a2", from: "1.0.0")],
    targets: [.executableTarget(name: "Example", dependencies: [.product(name: "A2Client", package: "a2")])])
MANIFEST
swift build --product Example

"$a2" serve --port 0 --bind 127.0.0.1 --strong 0:stock: --data-dir "$work/data" 2>"$work/log" &
node=$!
until address=$(grep serving "$work/log" | grep -o -m 1 '127\.0\.0\.1:[0-9]*'); do kill -0 "$node" && sleep 0.1; done
diff <(.build/debug/Example "$address") - <<EXPECTED
another write came first
stock:milk 4
stock:tea 9
visit 1
EXPECTED
if ldd .build/debug/Example | grep -E 'luajit|nghttp2|yaml|edit'; then echo "error: the library links these" && exit 1; fi
echo "the example ran"
