/// The current command, frame, key and keyspace of the calling thread, for the note of a crash. Each step costs a few stores.
import A2CIntrinsics

public enum Activity {
    /// Notes the command in this `row` of the command table. Returns the enclosing command, to be passed to
    /// `endCommand`, since a script or a transaction runs commands within its own.
    @inline(always)
    public static func beginCommand(row: Int) -> Int {
        exchange(&a2_current_activity().pointee.command, with: row &+ 1)
    }

    @inline(always)
    public static func endCommand(_ outer: Int) { a2_current_activity().pointee.command = outer }

    /// The thread merges or replays a frame.
    @inline(always)
    public static func beginFrame(partition: Int, stamp: Stamp, records: ByteView) {
        let activity = a2_current_activity()
        activity.pointee.frame_partition = partition
        activity.pointee.frame_stamp = stamp.rawValue
        activity.pointee.records = records.start
        activity.pointee.records_count = records.count
    }

    @inline(always)
    public static func endFrame() { a2_current_activity().pointee.frame_stamp = 0 }

    /// The thread loads or settles a key.
    @inline(always)
    public static func beginKey(_ name: ByteView, database: Int) {
        let activity = a2_current_activity()
        activity.pointee.key = name.start
        activity.pointee.key_count = name.count
        activity.pointee.key_database = database
    }

    @inline(always)
    public static func endKey() { a2_current_activity().pointee.key = nil }

    public static func inKeyspace<Failure>(_ name: String, _ body: () throws(Failure) -> Void) throws(Failure) {
        var result = Result<Void, Failure>.success(())
        name.withCString {
            a2_current_activity().pointee.keyspace = $0
            result = Result(catching: body)
            a2_current_activity().pointee.keyspace = nil
        }
        try result.get()
    }

    /// The records of the current frame.
    public static var records: ByteView? {
        let activity = a2_current_activity().pointee
        guard activity.frame_stamp != 0, let start = activity.records else { return nil }
        return ByteView(start: start, count: activity.records_count)
    }

    static func noteViolation(file: StaticString, line: UInt) {
        a2_current_activity().pointee.file = file.utf8Start
        a2_current_activity().pointee.line = Int(line)
    }
}
