/// A test mode that moves all memory blocks of a partition after every command and every frame of a peer. If the tier
/// has `spillsAll` set, all eligible values are spilled at the same points.
import A2Keyspace

public struct CompactionRehearsal {
    #if DEBUG
        public var isOn = false
    #endif

    @inline(__always)
    func run(in partition: UnsafeMutablePointer<Partition>) {
        #if DEBUG
            partition.pointee.rehearseSpilling()
            if isOn { partition.pointee.moveEverything() }
        #endif
    }
}
