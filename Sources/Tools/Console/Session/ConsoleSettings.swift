/// User settings from flags, `:set` and the rc file.
import A2Options

struct ConsoleSettings {
    var format: ReplyFormat?
    var delimiters = ReplyDelimiters()
    var showsHints = true
    var showsMenu = true
    var completesKeys = true
    var usesPager = false
    var showsStatus = true
    var showsTiming = false
    var isReadOnly = false
    /// Skip confirmations.
    var isSure = false
    var usesColor = false
    var isUnicode = true
    /// The terminal supports cursor movement.
    var hasCursor = true
    /// Whether a script continues after a line has failed (--no-fail).
    var goesOnAfterErrors = false
    var isQuiet = false
    /// The connection flags of the command line, without passwords, each preceded by a space.
    var connectionFlags = ""

    static let names = [
        "hints", "nohints", "menu", "nomenu", "keys", "nokeys", "pager", "nopager", "status", "nostatus", "timing",
        "notiming", "color",
        "nocolor", "readonly", "noreadonly", "ask", "noask", "pretty", "typed", "raw", "json", "csv", "table",
    ]

    /// Applies one word of `:set`. Returns false if the word names no setting.
    mutating func set(_ word: String) -> Bool {
        if let format = ReplyFormat(rawValue: word) {
            self.format = format
            return true
        }
        let isOn = !word.hasPrefix("no")
        switch isOn ? word : String(word.dropFirst(2)) {
        case "hints": showsHints = isOn
        case "menu": showsMenu = isOn
        case "keys": completesKeys = isOn
        case "pager": usesPager = isOn
        case "status": showsStatus = isOn
        case "timing": showsTiming = isOn
        case "color": usesColor = isOn
        case "readonly": isReadOnly = isOn
        case "ask": isSure = !isOn
        default: return false
        }
        return true
    }

    var summary: String {
        func word(_ isOn: Bool, _ name: String) -> String { isOn ? name : "no" + name }
        return [
            word(showsHints, "hints"), word(showsMenu, "menu"), word(completesKeys, "keys"), word(usesPager, "pager"),
            word(showsStatus, "status"), word(showsTiming, "timing"), word(usesColor, "color"),
            word(isReadOnly, "readonly"), word(!isSure, "ask"), (format ?? .pretty).rawValue,
        ].joined(separator: " ")
    }
}
