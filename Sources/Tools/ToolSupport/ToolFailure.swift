/// A fatal tool error: a message for standard error and an exit status.
import A2OS
import A2Options
import A2RESPClient

public struct ToolFailure: Error, Equatable, CustomStringConvertible {
    public let status: Int32
    public let description: String

    public init(_ status: Int32, _ description: String) {
        self.status = status
        self.description = description
    }

    public static func usage(_ text: String) -> ToolFailure { ToolFailure(ExitStatus.usage, text) }
    public static func corrupt(_ text: String) -> ToolFailure { ToolFailure(ExitStatus.corruptData, text) }
    /// Refused by a server, or a check that did not pass.
    public static func refused(_ text: String) -> ToolFailure { ToolFailure(ExitStatus.negative, text) }
    public static func unreachable(_ text: String) -> ToolFailure { ToolFailure(ExitStatus.network, text) }
    public static func client(_ error: ClientError) -> ToolFailure { ToolFailure(error.exitStatus, error.description) }
    public static func system(_ error: SystemError) -> ToolFailure { ToolFailure(error.exitStatus, error.description) }
}
