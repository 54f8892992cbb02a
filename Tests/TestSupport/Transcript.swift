/// The files of Tests/Transcripts, whose README.md describes the format.
import Foundation

public enum Transcript {
    public static let folder = TestEnvironment.packageRoot + "/Tests/Transcripts"

    public static let names = ((try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? [])
        .filter { $0.hasSuffix(".txt") }.sorted()

    public static func words(of request: String) -> [[UInt8]] {
        request.utf8.split(separator: 0x20).map { word in
            var bytes = [UInt8]()
            var rest = word.elementsEqual("''".utf8) ? [] : Array(word)[...]
            while let byte = rest.first {
                let digits = String(decoding: rest.dropFirst(2).prefix(2), as: UTF8.self)
                let escaped = rest.starts(with: #"\x"#.utf8) && digits.count == 2 ? UInt8(digits, radix: 16) : nil
                bytes.append(escaped ?? byte)
                rest = rest.dropFirst(escaped == nil ? 1 : 4)
            }
            return bytes
        }
    }
}
