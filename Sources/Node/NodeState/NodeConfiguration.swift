/// The current settings of a node, and their atomic replacement by CONFIG SET or by reloading the file.
import A2Base
import A2Options

public struct NodeConfiguration: ~Copyable, Sendable {
    private let current: Guarded<Settings>
    /// How many databases the clients of this node may select.
    public let selectableCount: Int
    public let streams = StreamSettings()

    init(_ settings: Settings, databaseCount: Int) {
        current = Guarded(settings)
        selectableCount = min(databaseCount, settings.integer(.databases))
    }

    var settings: Settings { current.withLock { $0 } }

    /// Whether a client may use protected commands such as DEBUG.
    public func allowsDebugging(_ session: borrowing Session) -> Bool {
        switch current.withLock({ $0.text(.enableDebugCommand) }) {
        case "yes": true
        case "local": session.isLocal
        default: false
        }
    }

    /// Replaces the settings unless `edit` fails or the process objects. Returns the options that have changed.
    /// `adopt` runs under the lock, so that concurrent changes reach the copies of the settings in order.
    func update(
        _ process: ProcessInterface, adopt: (Settings) -> Void,
        _ edit: (Settings) throws(ChangeError) -> (settings: Settings, options: [Option])
    ) throws(ChangeError) -> [Option] {
        let result = try current.withLock { (settings) throws(ChangeError) in
            let result = try edit(settings)
            if let objection = process.objection(result.settings, result.options) { throw objection }
            settings = result.settings
            adopt(result.settings)
            return result
        }
        if !result.options.isEmpty { process.onConfigurationChange(result.settings, result.options) }
        return result.options
    }
}
