#!/usr/bin/env python3
"""record.py SERVER FILE...: starts redis-server or valkey-server, and adds the missing replies to transcripts."""
import os, re, socket, subprocess, sys, tempfile, time


def encoded(request):
    words = [b"" if word == b"''" else word for word in request.encode().split(b" ") if word]
    words = [re.sub(rb"\\x([0-9a-fA-F]{2})", lambda match: bytes([int(match[1], 16)]), word) for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def read_reply(stream):
    line = stream.readline()
    if not line:
        sys.exit("the server closed the connection")
    kind = line[:1]
    if kind not in b"$=!*~>%" or (count := int(line[1:])) < 0:
        return line
    if kind in b"$=!":
        return line + stream.read(count + 2)
    return line + b"".join(read_reply(stream) for _ in range(count * (2 if kind == b"%" else 1)))


def shown(reply):
    spell = lambda byte: chr(byte) if 32 <= byte < 127 and byte not in b"|\\" else f"\\x{byte:02x}"
    return "|".join("".join(map(spell, line)) for line in reply[:-2].split(b"\r\n"))


def record(path, stream):
    """Returns the number of recorded replies that the server gives differently."""
    with open(path) as file:
        lines, differences = file.read().splitlines(), 0
    for index, line in enumerate(lines):
        if not line or line.startswith("#"):
            continue
        request, arrow, recorded = line.partition(" => ")
        stream.write(encoded(request))
        stream.flush()
        reply = shown(read_reply(stream))
        if arrow and reply != recorded:
            print(f"{path}:{index + 1}: {line}\n    but this server gives {reply}")
            differences += 1
        elif line != "HELLO 3":
            lines[index] = f"{request} => {reply}"
    with open(path, "w") as file:
        file.write("\n".join(lines) + "\n")
    return differences


def record_from_new_server(program, path):
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as wire:
        address = os.path.join(folder, "socket")
        server = subprocess.Popen([program, "--port", "0", "--unixsocket", address, "--dir", folder, "--save", ""], stdout=subprocess.DEVNULL)
        try:
            while wire.connect_ex(address):
                if server.poll() is not None:
                    sys.exit(f"{program} did not start")
                time.sleep(0.01)
            return record(path, wire.makefile("rwb"))
        finally:
            server.kill()
            server.wait()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    sys.exit(1 if sum(record_from_new_server(sys.argv[1], path) for path in sys.argv[2:]) else 0)
