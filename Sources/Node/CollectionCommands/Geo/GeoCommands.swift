/// Geospatial commands other than searches. Locations are members of a sorted set, with geohashes as scores.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let geoCommands: [Command] = [
    Command(
        name: "GEOADD", arity: -5, flags: [.write, .denyOutOfMemory], keys: [.one("RW UPDATE")],
        arguments: "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
        summary: "Stores named locations in a sorted set, encoding each pair of coordinates as a 52-bit score.",
        since: "3.2.0", group: "geo",
        complexity: "O(log N) per location, for a sorted set of N members.",
        conflict: "the later position of a member wins; an addition wins over a removal", handler: add),
    Command(
        name: "GEOPOS", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key [member [member ...]]",
        summary: "Decodes the coordinates of stored locations. A missing member yields null.", since: "3.2.0",
        group: "geo", complexity: "O(1) per member.", handler: positions),
    Command(
        name: "GEODIST", arity: -4, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key member1 member2 [M | KM | FT | MI]",
        summary: "Measures the great-circle distance from one stored location to another, in meters by default.",
        since: "3.2.0", group: "geo",
        handler: distance),
    Command(
        name: "GEOHASH", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key [member [member ...]]",
        summary: "Encodes stored locations as standard geohashes of 11 characters.", since: "3.2.0", group: "geo",
        complexity: "O(1) per member.", handler: hashes),
]

extension Arguments {
    /// Parses a longitude and a latitude starting at `index`.
    func point(_ index: Int) throws(CommandError) -> GeoPoint {
        guard let longitude = Double(text: self[index]), let latitude = Double(text: self[index + 1]) else {
            throw .notFloat
        }
        let point = GeoPoint(longitude: longitude, latitude: latitude)
        guard point.isValid else {
            var text = ByteBuffer(capacity: 64)
            text.append("ERR invalid longitude,latitude pair ")
            text.append(longitude, fractionDigits: 6)
            text.append(",")
            text.append(latitude, fractionDigits: 6)
            throw .bytes(text.array)
        }
        return point
    }

    /// Parses a unit and returns its length in metres.
    func unitMetres(_ index: Int) throws(CommandError) -> Double {
        if isWord(index, "m") { return 1 }
        if isWord(index, "km") { return 1000 }
        if isWord(index, "ft") { return 0.3048 }
        if isWord(index, "mi") { return 1609.34 }
        throw .fixed("ERR unsupported unit provided. please use M, KM, FT, MI")
    }
}

extension ReplyWriter {
    mutating func distance(_ value: Double) {
        var text = ByteBuffer(capacity: 32)
        text.append(value, fractionDigits: 4)
        bulk(text.view)
    }

    mutating func point(_ point: GeoPoint) {
        array(2)
        for coordinate in [point.longitude, point.latitude] {
            (LongDouble(coordinate).humanText ?? []).withView { double(text: $0) }
        }
    }
}

@Sendable
private func add(_ call: inout Invocation) throws(CommandError) {
    var options = ScoreOptions()
    var isNew = false
    var isThere = false
    var first = 2
    while first < call.arguments.count {
        if call.arguments.isWord(first, "nx") {
            isNew = true
        } else if call.arguments.isWord(first, "xx") {
            isThere = true
        } else if call.arguments.isWord(first, "ch") {
            options.countsChanges = true
        } else {
            break
        }
        first += 1
    }
    let rest = call.arguments.count - first
    guard rest > 0, rest.isMultiple(of: 3), !isNew || !isThere else { throw .syntax }
    options.condition = isNew ? .isNew : isThere ? .isThere : .none
    var pairs: [(score: Double, name: ByteView)] = []
    for index in stride(from: first, to: call.arguments.count, by: 3) {
        let cell = GeoCell(try call.arguments.point(index), step: GeoCell.stepMax)
        pairs.append((Double(cell.bits), call.arguments[index + 2]))
    }
    call.reply.integer(try call.setScores(pairs, options))
}

@Sendable
private func positions(_ call: inout Invocation) throws(CommandError) {
    let members = try call.collection(1, .sortedSet)
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        if let score = members?.score(of: call.arguments[index]) {
            call.reply.point(GeoCell(score: score).center)
        } else {
            call.reply.nullArray()
        }
    }
}

@Sendable
private func distance(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 5 else { throw .syntax }
    let unitMetres = call.arguments.count == 5 ? try call.arguments.unitMetres(4) : 1
    guard let members = try call.collection(1, .sortedSet), let one = members.score(of: call.arguments[2]),
        let other = members.score(of: call.arguments[3])
    else { return call.reply.null() }
    call.reply.distance(GeoCell(score: one).center.distance(to: GeoCell(score: other).center) / unitMetres)
}

@Sendable
private func hashes(_ call: inout Invocation) throws(CommandError) {
    let members = try call.collection(1, .sortedSet)
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        if let score = members?.score(of: call.arguments[index]) {
            call.reply.bulk(GeoCell(score: score).center.hashText)
        } else {
            call.reply.null()
        }
    }
}

extension GeoPoint {
    /// The geohash.org form, whose latitudes extend to the poles. 52 bits fill ten characters; the eleventh is "0".
    fileprivate var hashText: String {
        let letters = Array("0123456789bcdefghjkmnpqrstuvwxyz")
        let bits = GeoCell(self, step: GeoCell.stepMax, latitudeMax: 90).bits
        return String((1...10).map { letters[Int(bits >> UInt64(52 - 5 * $0) & 31)] }) + "0"
    }
}
