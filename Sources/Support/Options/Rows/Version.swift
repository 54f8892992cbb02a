/// The version of this build.
public enum Version {
    public static let number = "0.12.0"
    /// The level of Redis whose commands and replies clients may expect.
    public static let redisLevel = "7.4.2"

    /// Nil in a release build. It has no comma or colon, so that it can be a value of INFO.
    public static var slowBuildNotice: String? {
        #if DEBUG
            "unoptimized and many times slower than the product; build that with swift build -c release --product a2"
        #else
            nil
        #endif
    }
}

/// Exit statuses, for scripts.
public enum ExitStatus {
    public static let success: Int32 = 0
    /// A negative result, or an error reply.
    public static let negative: Int32 = 1
    public static let usage: Int32 = 2
    /// Cannot connect, listen or finish in time.
    public static let network: Int32 = 3
    public static let authentication: Int32 = 4
    public static let corruptData: Int32 = 5
    public static let configuration: Int32 = 6
    public static let internalError: Int32 = 70
    public static let restart: Int32 = 75
}

extension ExitStatus {
    /// For the manual; a tool may override a description.
    public static let meanings: [(status: Int32, meaning: String)] = [
        (success, "Success."),
        (negative, "A check failed, or the server replied with an error."),
        (usage, "Invalid arguments."),
        (network, "Cannot connect or listen, or an operation timed out."),
        (authentication, "Authentication failed."),
        (corruptData, "Data is corrupt."),
        (configuration, "Invalid configuration."),
        (internalError, "Internal error. Please report it."),
        (restart, "The node has stopped in order to be started again."),
    ]
}
