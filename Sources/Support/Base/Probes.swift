/// Named marks on rare branches and inside long operations. A simulation can inject a fault at one, and lists those
/// that it has never reached.

/// Does nothing in a release build. Write the call on one line, because tests find the names in the source text.
@inline(always)
public func probe(_ name: StaticString) {
    #if DEBUG
        Probes.record(name)
    #endif
}

#if DEBUG
    public enum Probes {
        /// By the address of the literal, so that a repeated probe builds no string.
        private static let names = Guarded<[UInt: String]>([:])

        /// The probes that any thread of this process has passed.
        public static var reached: Set<String> { names.withLock { Set($0.values) } }

        @usableFromInline
        static func record(_ name: StaticString) {
            let address = UInt(bitPattern: name.utf8Start)
            names.withLock { if $0[address] == nil { $0[address] = name.description } }
            SimulationHooks.current?.onProbe(name)
        }
    }
#endif
