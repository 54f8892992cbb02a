/// Keeps the login at the source across a restart, if CONFIG SET has given it, as `a2 migrate` does.
///
/// The login has its own file, which only the node's user can read and which exists only while the node follows. In
/// a system database the password would reach the write-ahead log, the peers and every backup.
///
///     the source's address; then one line for each option: its name, a space, its value in hexadecimal digits
import A2Base
import A2NodeState
import A2OS
import A2Options

public final class SourceLogin: Sendable {
    public static let fileName = "source-login"

    private let node: Node
    /// The path of the login's file; nil on a node that keeps nothing on disk.
    private let path: String?
    /// The text that was last written, or whose writing has failed.
    private let saved = Guarded<String?>(nil)

    private static let options: [Option] = [.masteruser, .masterauth, .tlsReplication, .tlsReplicationCACertFile]

    public init(_ node: Node) {
        self.node = node
        let settings = node.settings
        path = settings.flag(.ephemeral) ? nil : "\(settings.text(.dataDir))/\(Self.fileName)"
    }

    /// Restores the saved login at startup. An option that the configuration sets keeps its configured value.
    public func restore() {
        guard let path, let order = node.cluster.source.report.order, let bytes = try? Files.read(path) else {
            return
        }
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        guard lines.first == order.address[...] else { return }
        let settings = node.settings
        let changes = Self.options.compactMap { option -> (name: String, value: String)? in
            guard settings.source(of: option) == .standard,
                let line = lines.first(where: { $0.hasPrefix(option.name + " ") })
            else { return nil }
            let digits = Array(line.dropFirst(option.name.count + 1))
            let value = stride(from: 1, to: digits.count, by: 2).compactMap {
                UInt8(String(digits[$0 - 1...$0]), radix: 16)
            }
            return (option.name, String(decoding: value, as: UTF8.self))
        }
        do { try node.change(changes) } catch {
            node.process.log(3, "\(path) is damaged and was ignored: set masterauth again")
        }
    }

    /// Saves the login options that CONFIG SET has given. Removes the file if `order` is nil, or if there are no such
    /// options.
    public func save(for order: SourceOrder?) {
        guard let path else { return }
        saved.withLock { saved in
            let settings = node.settings
            let given = settings.parameters { name in
                Self.options.contains { $0.name == name && settings.source(of: $0) == .configSet }
            }
            let lines = given.map { "\($0.name) \(Array($0.value.utf8).hexadecimal)\n" }.joined()
            let text = order.flatMap { lines.isEmpty ? nil : "\($0.address)\n\(lines)" } ?? ""
            guard exchange(&saved, with: text) != text else { return }
            guard !text.isEmpty else {
                if Files.permissions(path) != nil { _ = RawFile.remove(path) }
                return
            }
            do throws(SystemError) { try Files.replace(path, with: Array(text.utf8), permissions: 0o600) } catch {
                node.process.log(
                    3,
                    "the login at the source will not survive a restart; put masterauth into the configuration: \(error)"
                )
            }
        }
    }
}
