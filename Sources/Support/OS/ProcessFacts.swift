/// The process and its machine: memory, CPU times, limits, paths, arguments and environment variables.
import A2CLinux
import Glibc

public enum ProcessFacts {
    public struct CPUTimes: Sendable {
        public let userMicroseconds: Int64
        public let systemMicroseconds: Int64
    }

    public static var id: Int32 { simulated == nil ? getpid() : 1 }

    public static var residentBytes: Int { simulated?.residentBytes ?? Int(a2_resident_bytes()) }

    public static var physicalMemoryBytes: Int { simulated == nil ? Int(a2_physical_memory_bytes()) : 1 << 32 }

    /// Physical memory, or the lowest limit of the process' control group and its ancestors.
    public static var usableMemoryBytes: Int { ControlGroup.limited.map(\.limitBytes).reduce(physicalMemoryBytes, min) }

    /// The memory that this process can take before the kernel has to end it, or another one of its control group.
    public static var freeMemoryBytes: Int {
        let machineBytes = ControlGroup.figures(in: "/proc/meminfo")["MemAvailable:"].map { $0 << 10 }
        return ControlGroup.limited.map(\.freeBytes).reduce(machineBytes ?? physicalMemoryBytes, min)
    }

    public static var cpuTimes: CPUTimes {
        let times = readTimes()
        return CPUTimes(userMicroseconds: times.user_microseconds, systemMicroseconds: times.system_microseconds)
    }

    public static var childrenCPUTimes: CPUTimes {
        let times = readTimes()
        return CPUTimes(
            userMicroseconds: times.children_user_microseconds, systemMicroseconds: times.children_system_microseconds)
    }

    /// The CPU times of the calling thread alone.
    public static var threadCPUTimes: CPUTimes {
        let times = readTimes()
        return CPUTimes(
            userMicroseconds: times.thread_user_microseconds, systemMicroseconds: times.thread_system_microseconds)
    }

    private static func readTimes() -> a2_cpu_times {
        var times = a2_cpu_times()
        if simulated == nil { a2_read_cpu_times(&times) }
        return times
    }

    /// Raises the limit of open descriptors to `wanted` or as near as is allowed, and returns it.
    public static func raiseDescriptorLimit(to wanted: Int) -> Int {
        simulated != nil ? wanted : Int(a2_raise_descriptor_limit(Int64(wanted)))
    }

    /// "Linux 6.1.0 x86_64".
    public static var systemName: String {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 256) { text in
            guard let start = text.baseAddress else { return "" }
            a2_system_name(start, text.count)
            return String(cString: start)
        }
    }

    public static var executablePath: String {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 4096) { text in
            guard let start = text.baseAddress, a2_executable_path(start, text.count) > 0 else { return "" }
            return String(cString: start)
        }
    }

    public static var isRoot: Bool { geteuid() == 0 }

    /// Nil if the directory has been removed.
    public static var workingDirectory: String? {
        guard let path = getcwd(nil, 0) else { return nil }
        defer { free(path) }
        return String(cString: path)
    }

    /// The command line, starting with the program name. The Swift runtime looks for it just before the environment,
    /// and fails if an LD_PRELOAD library has moved that.
    public static var arguments: [String] {
        guard let bytes = try? Files.read("/proc/self/cmdline"), !bytes.isEmpty else { return CommandLine.arguments }
        // Each argument is NUL-terminated.
        return bytes.dropLast().split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    /// Gives the C heap's free pages back to the system.
    public static func trimHeap() { a2_trim_heap() }

    /// Makes malloc give each block of this size or more a mapping of its own, which `free` returns to the system.
    public static func mapHeapBlocks(fromBytes bytes: Int) { a2_map_blocks_from(Int32(bytes)) }
}

public enum Environment {
    /// All variables. For a duplicate name the first wins, as with getenv.
    public static var all: [String: String] {
        if let simulated { return simulated.environment }
        var variables: [String: String] = [:]
        var entry = environ
        while let text = entry.pointee {
            let line = String(cString: text)
            if let equals = line.firstIndex(of: "=") {
                let name = String(line[..<equals])
                if variables[name] == nil { variables[name] = String(line[line.index(after: equals)...]) }
            }
            entry += 1
        }
        return variables
    }

    /// No other thread may read the environment meanwhile.
    public static func set(_ name: String, to value: String) { setenv(name, value, 1) }
}
