/// The startup warning for listeners that are reachable without a password.
import A2Options

struct Exposure {
    let warning: (text: String, addresses: [String])?

    /// `addresses` are those of the listeners: "0.0.0.0:6379", "[::1]:6379".
    init(addresses: [String], settings: Settings) {
        let reachable = addresses.filter { !Self.isLoopback($0) }
        guard !reachable.isEmpty, settings.text(.requirepass).isEmpty else {
            warning = nil
            return
        }
        let text =
            settings.flag(.protectedMode)
            ? "no password is set, so protected mode refuses clients on other machines: set password-file, "
                + "or bind to 127.0.0.1, or use --protected-mode no on a trusted network"
            : "no password is set and protected mode is off: any client that reaches these addresses can read and change "
                + "all data; set password-file, or bind to 127.0.0.1"
        warning = (text, reachable)
    }

    static func isLoopback(_ address: String) -> Bool {
        address.hasPrefix("127.") || address.hasPrefix("/") || address.hasPrefix("[::1]:")
            || address.hasPrefix("[::ffff:127.")
    }
}
