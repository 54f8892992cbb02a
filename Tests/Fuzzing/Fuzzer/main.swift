/// Fuzzer TARGET CORPUS [OPTION...] passes its arguments on to libFuzzer. Without any, it lists the targets.
import A2Base
import A2FuzzTargets
import A2OS
import Glibc
import Synchronization

@_silgen_name("LLVMFuzzerRunDriver")
func runDriver(
    _ count: UnsafeMutablePointer<Int32>,
    _ arguments: UnsafeMutablePointer<UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>>,
    _ test: @convention(c) (UnsafePointer<UInt8>, Int) -> Int32
) -> Int32

enum Chosen {
    static let target = FuzzTarget(rawValue: ProcessFacts.arguments.dropFirst().first ?? "")
}

guard let target = Chosen.target else {
    print(FuzzTarget.allCases.map(\.rawValue).joined(separator: " "))
    exit(0)
}
// Lowers the limit on values, because a few bytes of input can ask for a string of the largest size.
Limits.valueBytesMaxForTests.store(1 << 16, ordering: .relaxed)
for (number, seed) in target.seeds.enumerated() {
    try? Files.replace("\(ProcessFacts.arguments[2])/seed-\(number)", with: seed)
}
var count = CommandLine.argc - 1
var arguments = CommandLine.unsafeArgv + 1
exit(
    runDriver(&count, &arguments) { bytes, count in
        if let failure = Chosen.target?.run(Array(UnsafeBufferPointer(start: bytes, count: count))) {
            fatalError(failure)
        }
        return 0
    })
