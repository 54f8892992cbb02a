/// The connection state shown in the prompt, derived from replies rather than from input.
import A2CEdit
import A2RESP
import A2RESPClient

/// Columns on a terminal.
func displayWidth(_ text: String) -> Int {
    text.unicodeScalars.reduce(0) { $0 + displayWidth($1) }
}

func displayWidth(_ scalar: Unicode.Scalar) -> Int {
    scalar.isASCII ? 1 : max(Int(a2_character_width(scalar.value)), 0)
}

struct PromptState: Equatable {
    var label: String
    private(set) var database: Int
    private(set) var isInTransaction = false
    /// Commands that EXEC would run.
    private var queuedCount = 0
    /// Whether the server has refused a command of the current MULTI, so that EXEC will fail.
    private var hasRefusedCommand = false
    private(set) var isWatching = false
    var isConnected = false
    var isSubscribed = false
    var isMonitoring = false

    init(label: String, database: Int = 0) {
        self.label = label
        self.database = database
    }

    /// Resets the state for a new connection.
    mutating func connected(label: String, database: Int) {
        self = PromptState(label: label, database: database)
        isConnected = true
    }

    mutating func disconnected() {
        self = PromptState(label: label, database: database)
    }

    /// Whether the prompt can follow MOVED to another node without losing state. An empty MULTI is sent again there.
    var mayMove: Bool { queuedCount == 0 && !hasRefusedCommand && !isWatching && !isSubscribed && !isMonitoring }

    /// The console can send its own commands and get normal replies.
    var isPlain: Bool { !isInTransaction && !isSubscribed && !isMonitoring }

    /// A message about the state that is lost if the connection drops while `words` await their reply; nil if none is.
    func loss(during words: [[UInt8]] = []) -> String? {
        if isInTransaction {
            let commands = "\(queuedCount) queued command" + (queuedCount == 1 ? "" : "s")
            let isExecuting = words.first.map { String(decoding: $0, as: UTF8.self).uppercased() } == "EXEC"
            if isExecuting { return "whether EXEC ran its \(commands) is not known" }
            return queuedCount == 0 ? "MULTI is gone" : "MULTI and \(commands) are gone"
        }
        if isWatching { return "WATCH is gone" }
        if isSubscribed { return "the subscriptions are gone" }
        return isMonitoring ? "MONITOR has ended" : nil
    }

    /// Updates the state from a reply. Queued commands take effect at EXEC.
    mutating func answered(_ words: [[UInt8]], _ reply: ReplyValue) {
        guard let name = words.first.map({ String(decoding: $0, as: UTF8.self).uppercased() }) else { return }
        if let error = reply.errorText {
            hasRefusedCommand = isInTransaction
            // EXEC is over even when it was refused.
            if name == "EXEC",
                ["EXECABORT", "MOVED", "ASK", "CROSSSLOT", "TRYAGAIN", "CLUSTERDOWN"].contains(where: error.hasPrefix)
            {
                endTransaction(applying: false)
            }
            return
        }
        if reply.text == "QUEUED", isInTransaction {
            queuedCount += 1
            if name == "SELECT", words.count == 2 { queuedDatabase = Self.number(words[1]) }
            return
        }
        switch name {
        case "SELECT" where words.count == 2: database = Self.number(words[1]) ?? database
        case "MULTI": isInTransaction = true
        case "WATCH": isWatching = true
        case "UNWATCH": isWatching = false
        case "EXEC": endTransaction(applying: !reply.isNull)
        case "DISCARD": endTransaction(applying: false)
        case "RESET":
            endTransaction(applying: false)
            database = 0
        default: break
        }
    }

    private var queuedDatabase: Int?

    private mutating func endTransaction(applying: Bool) {
        if applying, let queuedDatabase { database = queuedDatabase }
        queuedDatabase = nil
        isInTransaction = false
        isWatching = false
        hasRefusedCommand = false
        queuedCount = 0
    }

    private static func number(_ word: [UInt8]) -> Int? { Int(String(decoding: word, as: UTF8.self)) }

    /// The prompt in the format of redis-cli.
    var text: String {
        guard isConnected else { return "not connected> " }
        var text = label
        if database != 0 { text += "[\(database)]" }
        if isInTransaction { text += "(TX)" }
        if isSubscribed { text += "(subscribed mode)" }
        if isMonitoring { text += "(monitor)" }
        return text + "> "
    }
}
