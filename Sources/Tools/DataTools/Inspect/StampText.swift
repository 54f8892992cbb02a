/// Formats and parses stamps, version vectors and amounts.
import A2Base
import A2CRDT
import A2ToolSupport

public enum StampText {
    /// Parses a replica id such as "259", also in the spelling of release 0.9, "3.1".
    static func replica(_ text: String, mayBeNobody: Bool = false) -> Replica? {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count <= 2, var number = UInt16(parts[0]) else { return nil }
        if parts.count == 2 {
            guard number < 256, let high = UInt8(parts[1]) else { return nil }
            number |= UInt16(high) << 8
        }
        return mayBeNobody && number < Replica.countMax ? Replica(rawValue: number) : Replica(exactly: number)
    }

    /// Parses a value of --from or --to: a stamp or Unix milliseconds.
    static func bound(_ text: String, isUpper: Bool) -> Stamp? {
        if let milliseconds = Int64(text) {
            let since = milliseconds - Stamp.epochMilliseconds
            guard since >= 0, since < 1 << 42 else { return nil }
            let first = UInt64(since) << (Stamp.counterBits + Stamp.replicaBits)
            return Stamp(rawValue: isUpper ? first | (1 << (Stamp.counterBits + Stamp.replicaBits) - 1) : first)
        }
        return Stamp(text: text)
    }

    static func amount(_ amount: Amount) -> String {
        let text = amount.text
        if text.withView({ Amount(decimal: $0) }) == amount { return String(decoding: text, as: UTF8.self) }
        // At the extremes of the range, a decimal does not round-trip.
        return "units:\(amount.units)"
    }

    static func amount(_ text: String) -> Amount? {
        if text.hasPrefix("units:") { return Int128(text.dropFirst(6)).map { Amount(units: $0) } }
        return Array(text.utf8).withView { Amount(decimal: $0) }
    }
}

extension JSONWriter {
    public mutating func field(_ name: String, _ stamp: Stamp) { field(name, stamp.description) }

    public mutating func field(_ name: String, _ versions: VersionVector) {
        array(name) { json in for stamp in versions.stamps { json.value(stamp.description) } }
    }

    public mutating func field(_ name: String, _ amount: Amount) { field(name, StampText.amount(amount)) }
}

extension JSONObject {
    func stamp(_ name: String) throws(ToolFailure) -> Stamp {
        guard let stamp = Stamp(text: try text(name)) else { throw wrong(name, "a stamp") }
        return stamp
    }

    func versions(_ name: String) throws(ToolFailure) -> VersionVector {
        var versions = VersionVector()
        for text in try texts(name) {
            guard let stamp = Stamp(text: text), versions[stamp.replica].isZero else {
                throw wrong(name, "a list of stamps, one of each replica")
            }
            versions.advance(to: stamp)
        }
        return versions
    }

    func amount(_ name: String) throws(ToolFailure) -> Amount {
        guard let amount = StampText.amount(try text(name)) else { throw wrong(name, "a decimal number") }
        return amount
    }

    func replica(_ name: String) throws(ToolFailure) -> Replica {
        guard let replica = StampText.replica(try text(name), mayBeNobody: true) else {
            throw wrong(name, "a replica such as 1 or 1.2")
        }
        return replica
    }
}
