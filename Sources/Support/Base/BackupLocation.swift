/// Where backups are kept.

public enum BackupLocation: Equatable, Sendable {
    case directory(String)
    /// `prefix` is empty, or ends with a slash.
    case bucket(String, prefix: String)

    public static let syntax = "an absolute path, or s3://BUCKET/PREFIX of letters, digits, '-', '_', '.' and '/'"

    public init?(_ text: String) {
        if text.hasPrefix("/"), !text.utf8.contains(where: { $0 < 0x20 }) {
            self = .directory(text)
            return
        }
        let parts = text.dropFirst("s3://".count).split(separator: "/")
        guard text.hasPrefix("s3://"), let bucket = parts.first, !parts.contains("."), !parts.contains(".."),
            parts.joined().allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) })
        else { return nil }
        self = .bucket(String(bucket), prefix: parts.dropFirst().map { $0 + "/" }.joined())
    }
}
