/// A TLS error, with OpenSSL's reason.
import A2COpenSSL
import A2OS

public struct TLSFailure: Error, Equatable, CustomStringConvertible {
    public let description: String

    public init(_ description: String) { self.description = description }

    /// Also clears the thread's error queue, so that other calls need not clear it first.
    static func takeReason() -> String? {
        let error = ERR_get_error()
        ERR_clear_error()
        if a2_tls_errno(error) != 0 { return SystemError(operation: "", errno: a2_tls_errno(error)).reason }
        return error == 0 ? nil : ERR_reason_error_string(error).map { String(cString: $0) }
    }
}

/// OpenSSL reports success as a positive number.
func require(_ result: Int32, _ subject: @autoclosure () -> String) throws(TLSFailure) {
    _ = try require(result > 0 ? () : nil, subject())
}

func require<Made>(_ made: Made?, _ subject: @autoclosure () -> String) throws(TLSFailure) -> Made {
    guard let made else { throw TLSFailure("\(subject()): \(TLSFailure.takeReason() ?? "not usable")") }
    return made
}
