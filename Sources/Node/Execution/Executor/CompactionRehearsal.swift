/// A test mode in which all blocks of a partition move after every command and every frame of a peer.
import A2Keyspace

public struct CompactionRehearsal {
    #if DEBUG
        public var isOn = false
    #endif

    @inline(__always)
    func run(in partition: UnsafeMutablePointer<Partition>) {
        #if DEBUG
            if isOn { partition.pointee.moveEverything() }
        #endif
    }
}
