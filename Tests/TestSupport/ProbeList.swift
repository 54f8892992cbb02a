/// The named probes in Sources, and those that this process has not reached.
import A2Base
import Foundation

public enum ProbeList {
    /// The names of all probes in Sources, sorted. A name that is used twice is listed twice.
    public static func all() -> [String] {
        let root = TestEnvironment.packageRoot + "/Sources/"
        let paths = FileManager.default.subpaths(atPath: root) ?? []
        return paths.filter { $0.hasSuffix(".swift") }.flatMap { path in
            names(in: FileManager.default.contents(atPath: root + path) ?? Data())
        }.sorted()
    }

    /// The probes that this process has reached. Empty in a release build, which has no probes.
    public static var reached: Set<String> {
        #if DEBUG
            Probes.reached
        #else
            []
        #endif
    }

    /// The probes that neither this process nor an earlier run has reached, sorted. Earlier runs note theirs in the
    /// file A2_REACHED_PROBES. Empty in a release build.
    public static func unreached() -> [String] {
        #if DEBUG
            let noted = TestEnvironment.variable("A2_REACHED_PROBES").flatMap(FileManager.default.contents) ?? Data()
            let earlier = String(decoding: noted, as: UTF8.self).split(separator: "\n").map(String.init)
            return Set(all()).subtracting(reached).subtracting(earlier).sorted()
        #else
            return []
        #endif
    }

    private static func names(in source: Data) -> [String] {
        let opening = Data(" probe(\"".utf8)
        var names: [String] = []
        var start = source.startIndex
        while let call = source.range(of: opening, in: start..<source.endIndex) {
            start = call.upperBound
            names.append(String(decoding: source[start...].prefix { $0 != UInt8(ascii: "\"") }, as: UTF8.self))
        }
        return names
    }
}
