/// A control group that limits the memory of this process, in version 1 or 2 of the kernel's interface.

public struct ControlGroup: Sendable {
    public let limitBytes: Int
    private let directory: String

    /// The process' own group and its ancestors, as far as they have a limit below the machine's memory.
    public static var limited: [ControlGroup] {
        let groups = lines(of: "/proc/self/cgroup").map {
            $0.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        }
        func all(controller: Substring, file: String) -> [ControlGroup] {
            let group = groups.first { $0.count == 3 && $0[1] == controller }?[2].split(separator: "/") ?? []
            return (0...group.count).compactMap { depth in
                let directory = (["/sys/fs/cgroup", controller] + group.prefix(depth)).joined(separator: "/")
                let limit = lines(of: "\(directory)/\(file)").first.flatMap { Int($0) }
                return limit.map { ControlGroup(limitBytes: $0, directory: directory) }
            }
        }
        return (all(controller: "", file: "memory.max") + all(controller: "memory", file: "memory.limit_in_bytes"))
            .filter { $0.limitBytes < ProcessFacts.physicalMemoryBytes }
    }

    /// The cache of files counts as free, because the kernel reclaims it.
    public var freeBytes: Int {
        let figures = Self.figures(in: "\(directory)/memory.stat")
        let names: [Substring] = figures["anon"] == nil ? ["total_rss", "total_shmem"] : ["anon", "shmem", "sock"]
        return max(names.reduce(limitBytes) { $0 - (figures[$1] ?? 0) }, 0)
    }

    /// Reads a file whose lines begin with a name and a number.
    static func figures(in path: String) -> [Substring: Int] {
        var figures: [Substring: Int] = [:]
        for words in lines(of: path).map({ $0.split(separator: " ") }) where words.count > 1 {
            figures[words[0]] = Int(words[1])
        }
        return figures
    }

    private static func lines(of path: String) -> [Substring] {
        String(decoding: (try? Files.read(path)) ?? [], as: UTF8.self).split(separator: "\n")
    }
}
