/// Splits a redis.conf into directives, and reads the files that it includes.
import A2Base
import A2OS
import A2Options
import A2RESP

enum RedisFileReader {
    private static let depthMax = 16

    static func lines(of file: ConfigurationFile, depth: Int = 0) throws(SettingsError) -> [RedisConfiguration.Line] {
        var lines: [RedisConfiguration.Line] = []
        for (index, text) in file.text.utf8.split(separator: 10, omittingEmptySubsequences: false).enumerated() {
            guard let first = text.first(where: { $0 > 32 }), first != UInt8(ascii: "#") else { continue }
            let source = OptionSource.file(file.path, line: index + 1)
            guard let bytes = ArgumentList.words(of: Array(text)) else {
                throw SettingsError(place: source.description, message: "unbalanced quotes")
            }
            let words = bytes.compactMap { String(validating: $0, as: UTF8.self) }
            guard words.count == bytes.count, let name = words.first else {
                throw SettingsError(place: source.description, message: "a value is not UTF-8")
            }
            guard name.lowercased() == "include" else {
                lines.append(RedisConfiguration.Line(name: name, words: Array(words.dropFirst()), source: source))
                continue
            }
            guard words.count == 2, depth < depthMax else {
                throw SettingsError(
                    place: source.description, message: "include needs one path, of a file that does not include itself"
                )
            }
            for path in paths(matching: words[1]) {
                guard let included = try Launch.read(path, mustExist: true) else { continue }
                lines += try self.lines(of: included, depth: depth + 1)
            }
        }
        return lines
    }

    /// The files that an include names. The file name may be a glob pattern, and it is no error if that matches
    /// nothing.
    private static func paths(matching pattern: String) -> [String] {
        let start = pattern.lastIndex(of: "/").map(pattern.index(after:)) ?? pattern.startIndex
        let directory = String(pattern[..<start])
        let name = String(pattern[start...])
        guard name.contains(where: "*?[".contains) else { return [pattern] }
        var error: Int32 = 0
        return (RawFile.list(directory.isEmpty ? "." : directory, error: &error) ?? []).sorted().filter { entry in
            !entry.hasPrefix(".") && name.withBytes { glob in entry.withBytes { GlobPattern(glob).matches($0) } }
        }.map { directory + $0 }
    }
}
