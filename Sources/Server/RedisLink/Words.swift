/// A short way to write a command for a Redis server.

extension [[UInt8]] {
    public init(words: String...) { self = words.map { [UInt8]($0.utf8) } }
}
