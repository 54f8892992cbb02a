/// Kernel randomness for keys, passwords, tokens and unique ids, and for seeding other generators.
import A2CLinux

public enum Entropy {
    /// Traps on failure, because a predictable seed or identity would be worse.
    public static func bytes(_ count: Int) -> [UInt8] {
        if let simulated { return simulated.randomBytes(count) }
        return [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            if let base = buffer.baseAddress {
                let result = a2_random(base, count)
                precondition(result == 0, "getrandom failed with errno \(-result)")
            }
            initialized = count
        }
    }

    public static var seed: UInt64 {
        bytes(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}
