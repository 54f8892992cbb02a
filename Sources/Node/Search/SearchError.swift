/// The text of an error reply. Where Redis has the same error, clients get its text.
import A2Base

public struct SearchError: Error {
    public let text: String

    public init(_ text: String) { self.text = text }

    /// For a feature of Redis that a2 lacks.
    public static func declined(_ feature: String) -> SearchError {
        SearchError("ERR a2's search does not support \(feature)")
    }

    public static let unexpectedFindings = SearchError("ERR The node that holds this data sent an unexpected reply")
    public static let tooLarge = SearchError("OOM the query's rows need more memory than a request may take")
}

extension [UInt8] {
    /// The start of a client's word, for an error.
    var shown: String { String(decoding: prefix(128), as: UTF8.self) }

    /// The first 32 bytes in upper case, for comparing with the names of options. No option has a longer name.
    var keyword: String { String(decoding: prefix(32).map { 97...122 ~= $0 ? $0 - 32 : $0 }, as: UTF8.self) }

    @inline(__always)
    func precedes(_ other: [UInt8]) -> Bool { withView { own in other.withView { own < $0 } } }
}
