/// Disks and clocks that behave badly: the C files in Shims, compiled into libraries for LD_PRELOAD.
import A2TestSupport
import Foundation
import Synchronization

enum Shim: String {
    case clock = "set_clock"
    case full = "full_disk"
    case largePages = "large_pages"
    case lossy = "lossy_disk"
    case moved = "moved_environment"
    case still = "still_disk"

    private static let compiled = Mutex<[String: Data]>([:])

    /// Writes the library into `directory` and returns its path. A test run compiles each shim once.
    func build(in directory: TemporaryDirectory) throws -> String {
        let library = URL(fileURLWithPath: directory.file("\(rawValue).so"))
        try Self.compiled.withLock { compiled in
            if let bytes = compiled[rawValue] { return try bytes.write(to: library, options: .atomic) }
            let built = try ChildProcess.run(
                TestEnvironment.program("gcc"),
                ["-shared", "-fPIC", "-O1", "-o", library.path, helper("Shims/\(rawValue).c"), "-ldl", "-lpthread"])
            guard built.exit == .exited(0) else { throw TestSupportError("\(rawValue):\n\(built.output)") }
            compiled[rawValue] = try Data(contentsOf: library)
        }
        return library.path
    }
}

/// The path of a file in Scripts or Shims.
func helper(_ name: String) -> String {
    URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent(name).path
}
