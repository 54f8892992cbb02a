/// One value of the option `strong`: a database number and a key prefix, as in `0:jobs:`.
import A2Base

public struct StrongDeclaration: Equatable, Sendable {
    public let database: Int
    public let prefix: [UInt8]

    public init(_ text: String) throws(ValueError) {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let database = Int(parts[0]), 0..<Limits.databasesMax ~= database else {
            throw ValueError("'\(text)' is not DB:PREFIX with a database from 0 to \(Limits.databasesMax - 1)")
        }
        self.database = database
        prefix = Array(parts[1].utf8)
    }
}
