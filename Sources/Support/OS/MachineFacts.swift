/// System resources available to the process: disk space and open files.
import Glibc

public enum MachineFacts {
    /// The space available to this user on the file system of `path`; nil if statvfs fails.
    public static func diskSpace(_ path: String) -> (freeBytes: Int, totalBytes: Int)? {
        if let simulated { return simulated.diskSpace }
        var facts = statvfs()
        guard statvfs(path, &facts) == 0 else { return nil }
        return (Int(facts.f_bavail) * Int(facts.f_frsize), Int(facts.f_blocks) * Int(facts.f_frsize))
    }

    /// The fault of a directory: it has lost its file `marker`, or it is not writable. Nil if neither is the
    /// case.
    public static func fault(ofDirectory path: String, marker: String) -> String? {
        if simulated != nil { return nil }
        if access(path + "/" + marker, F_OK) != 0, errno == ENOENT { return "was deleted, emptied or unmounted" }
        return access(path, W_OK) == 0 ? nil : "is not writable"
    }

    /// As df prints it: blocks that are reserved for other users count as neither used nor free.
    public static func diskUsedPercent(_ path: String) -> Int? {
        if let (free, total) = simulated?.diskSpace { return 100 - free * 100 / total }
        var facts = statvfs()
        guard statvfs(path, &facts) == 0 else { return nil }
        let used = Int(facts.f_blocks) - Int(facts.f_bfree)
        return used * 100 / max(used + Int(facts.f_bavail), 1)
    }

    public static var descriptorLimit: Int { simulated != nil ? .max : limit(RLIMIT_NOFILE) }

    /// Why the process can open no further file; nil if it can.
    public static var descriptorShortage: String? {
        do throws(SystemError) { _ = try WakeUp() } catch {
            if error.errno == ENFILE { return "its machine has reached the limit of open files, fs.file-max" }
            if error.errno == EMFILE { return "it has reached its limit of \(descriptorLimit) open files" }
        }
        return nil
    }

    /// `.max` without a limit.
    public static var fileSizeLimit: Int { limit(RLIMIT_FSIZE) }

    private static func limit(_ resource: __rlimit_resource) -> Int {
        var limits = rlimit()
        guard getrlimit(__rlimit_resource_t(resource.rawValue), &limits) == 0 else { return .max }
        return Int(clamping: limits.rlim_cur)
    }

    /// Blocks the calling thread, for tools and background threads that poll or retry.
    public static func pause(milliseconds: UInt32) {
        if let simulated {
            simulated.sleep(microseconds: Int(milliseconds) * 1000)
        } else {
            usleep(milliseconds * 1000)
        }
    }
}
