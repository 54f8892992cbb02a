/// Helpers for text that this process generates. Not for the hot path.

extension String {
    /// Calls `body` with the UTF-8 bytes.
    public func withBytes<Result>(_ body: (ByteView) -> Result) -> Result {
        var copy = self
        return copy.withUTF8 { utf8 in
            guard let start = utf8.baseAddress else { return body(.empty) }
            return body(ByteView(start: start, count: utf8.count))
        }
    }

    /// A size as every tool, finding and log line of a2 writes it: "512 B", "1.5 KB", "2.0 GB".
    public init(humanBytes bytes: Int) {
        let units: [(Double, String)] = [(0x1p40, "TB"), (0x1p30, "GB"), (0x1p20, "MB"), (0x1p10, "KB")]
        let unit = units.first { Double(bytes) >= $0.0 }
        self = unit.map { String(fixed: Double(bytes) / $0, decimals: 1) + " " + $1 } ?? "\(bytes) B"
    }

    /// A size such as "1.50M", only for output that has to match that of Redis.
    public init(redisBytes bytes: Int) {
        let units: [(Double, String)] = [
            (0x1p50, "P"), (0x1p40, "T"), (0x1p30, "G"), (0x1p20, "M"), (0x1p10, "K"),
        ]
        let value = Double(bytes)
        for (size, name) in units where value >= size {
            self = String(fixed: value / size, decimals: 2) + name
            return
        }
        self = "\(bytes)B"
    }

    /// ISO 8601 in UTC: 2026-10-01T09:30:00.123Z.
    public init(unixMilliseconds milliseconds: Int64) {
        let seconds = milliseconds >= 0 ? milliseconds / 1000 : (milliseconds - 999) / 1000
        let rest = milliseconds - seconds * 1000
        let time = CivilTime(unixSeconds: seconds)
        let second = time.secondOfDay
        func digits(_ number: Int64, _ count: Int) -> String {
            let text = String(number)
            return String(repeating: "0", count: Swift.max(count - text.count, 0)) + text
        }
        self =
            "\(digits(time.year, 4))-\(digits(time.month, 2))-\(digits(time.day, 2))T\(digits(second / 3600, 2)):"
            + "\(digits(second / 60 % 60, 2)):\(digits(second % 60, 2)).\(digits(rest, 3))Z"
    }

    /// A number with a fixed number of decimals, as "%.2f" has it.
    public init(fixed value: Double, decimals: Int) {
        guard value.isFinite else {
            self = value.isNaN ? "nan" : value < 0 ? "-inf" : "inf"
            return
        }
        var scale = 1.0
        for _ in 0..<decimals { scale *= 10 }
        let scaled = (value.magnitude * scale).rounded(.toNearestOrEven)
        guard scaled < 9e18 else {
            self = "\(value)"
            return
        }
        let whole = UInt64(scaled)
        let unit = UInt64(scale)
        let fraction = String(whole % unit)
        let zeros = String(repeating: "0", count: Swift.max(decimals - fraction.count, 0))
        self =
            (value < 0 && whole > 0 ? "-" : "") + String(whole / unit)
            + (decimals > 0 ? "." + zeros + fraction : "")
    }
}
