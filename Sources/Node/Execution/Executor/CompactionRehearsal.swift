/// A test mode in which all blocks of a partition move after every command and every frame of a peer. A store that
/// `spillsAll` gets all eligible values at the same points.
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
