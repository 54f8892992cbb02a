/// Geospatial searches within a circle, a box or a polygon.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let searchComplexity: StaticString =
    "O(log N + C) to check the C of N locations in the grid cells that cover the area, plus O(M log M) to sort M matches."
private let radiusComplexity: StaticString =
    "O(log N + C) to check the C of N locations in the grid cells that cover the circle, plus O(M log M) to sort M matches."

let geoSearchCommands: [Command] = [
    Command(
        name: "GEOSEARCH", arity: -7, flags: .readOnly, keys: [.one("RO ACCESS")],
        arguments:
            "key <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> | BYPOLYGON num-vertices longitude latitude longitude latitude longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        summary:
            "Finds the stored locations within a radius or rectangle, centered on a member or on given coordinates, or within a polygon.",
        since: "6.2.0",
        group: "geo", complexity: searchComplexity,
        handler: { (call) throws(CommandError) in try search(&call, .search) }),
    Command(
        name: "GEOSEARCHSTORE", arity: -8, flags: [.write, .denyOutOfMemory],
        keys: [KeySpec(1, 1, "OW UPDATE"), KeySpec(2, 2, "RO ACCESS")],
        arguments:
            "destination source <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> | BYPOLYGON num-vertices longitude latitude longitude latitude longitude latitude [longitude latitude ...]> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]",
        summary:
            "Replaces the destination with the locations that GEOSEARCH would find. With STOREDIST, their scores are the distances.",
        since: "6.2.0", group: "geo", complexity: searchComplexity, conflict: storeConflict,
        handler: { (call) throws(CommandError) in try search(&call, .searchAndStore) }),
    Command(
        name: "GEORADIUS", arity: -6, flags: [.write, .denyOutOfMemory, .movableKeys], keys: storeKeys(from: 6),
        arguments:
            "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
        summary:
            "Works like GEOSEARCH with FROMLONLAT and BYRADIUS. STORE or STOREDIST writes the matches to a key.",
        since: "3.2.0", group: "geo", complexity: radiusComplexity, conflict: storeConflict,
        handler: { (call) throws(CommandError) in try search(&call, .radius(stores: true)) }),
    Command(
        name: "GEORADIUS_RO", arity: -6, flags: .readOnly, keys: [.one("RO ACCESS")],
        arguments:
            "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]",
        summary: "Works like GEORADIUS without STORE and STOREDIST, and therefore counts as a read.",
        since: "3.2.10", group: "geo", complexity: radiusComplexity,
        handler: { (call) throws(CommandError) in try search(&call, .radius(stores: false)) }),
    Command(
        name: "GEORADIUSBYMEMBER", arity: -5, flags: [.write, .denyOutOfMemory, .movableKeys],
        keys: storeKeys(from: 5),
        arguments:
            "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] [STORE key | STOREDIST key]",
        summary:
            "Works like GEOSEARCH with FROMMEMBER and BYRADIUS. STORE or STOREDIST writes the matches to a key.",
        since: "3.2.0", group: "geo", complexity: radiusComplexity, conflict: storeConflict,
        handler: { (call) throws(CommandError) in try search(&call, .radiusByMember(stores: true)) }),
    Command(
        name: "GEORADIUSBYMEMBER_RO", arity: -5, flags: .readOnly, keys: [.one("RO ACCESS")],
        arguments:
            "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]",
        summary: "Works like GEORADIUSBYMEMBER without STORE and STOREDIST, and therefore counts as a read.",
        since: "3.2.10", group: "geo", complexity: radiusComplexity,
        handler: { (call) throws(CommandError) in try search(&call, .radiusByMember(stores: false)) }),
]

private func storeKeys(from first: Int) -> [KeySpec] {
    [
        .one("RO ACCESS"), KeySpec(behind: "STORE", from: first, "OW UPDATE"),
        KeySpec(behind: "STOREDIST", from: first, "OW UPDATE"),
    ]
}

private struct GeoRequest {
    enum Kind: Equatable {
        case search, searchAndStore
        case radius(stores: Bool)
        case radiusByMember(stores: Bool)

        var namesShape: Bool { self == .search || self == .searchAndStore }
        var takesStore: Bool { self == .radius(stores: true) || self == .radiusByMember(stores: true) }
    }

    enum Order {
        case none, nearestFirst, farthestFirst
    }

    let members: CollectionHandle?
    private(set) var shape = GeoShape()
    private(set) var order = Order.none
    /// The value of COUNT; 0 means no limit.
    private(set) var count = 0
    /// ANY: stop at the first `count` matches.
    private(set) var takesAny = false
    private(set) var withDistance = false
    private(set) var withHash = false
    private(set) var withPoint = false
    /// The argument index of the destination key.
    private(set) var destination: Int?
    private(set) var storesDistance = false

    private var center = Center.none
    private var outline = Outline.none

    private enum Center {
        case none, member, point, polygon
    }

    private enum Outline {
        case none, circle, box, polygon
    }

    init(_ call: borrowing Invocation, _ kind: Kind) throws(CommandError) {
        let arguments = call.arguments
        members = try call.collection(kind == .searchAndStore ? 2 : 1, .sortedSet)
        var index = 2
        switch kind {
        case .search: break
        case .searchAndStore:
            destination = 1
            index = 3
        case .radius:
            shape.center = try arguments.point(2)
            try readCircle(arguments, 4)
            index = 6
        case .radiusByMember:
            if members != nil {
                shape.center = try place(of: arguments[2])
                try readCircle(arguments, 3)
            }
            index = 5
        }
        while index < arguments.count {
            var length = try readReplyOption(arguments, index, kind)
            if length == 0, kind.namesShape { length = try readShapeOption(arguments, index) }
            if length == 0 { throw .syntax }
            index += length
        }
        if destination != nil, withDistance || withHash || withPoint {
            let name = kind == .searchAndStore ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS"
            throw .built("ERR \(name) is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        }
        if kind.namesShape, center == .none {
            throw .quoting("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ", arguments[0], "")
        }
        if kind.namesShape, outline == .none {
            throw .quoting("ERR exactly one of BYRADIUS and BYBOX can be specified for ", arguments[0], "")
        }
        if takesAny, count == 0 { throw .fixed("ERR the ANY argument requires COUNT argument") }
        if count > 0, order == .none, !takesAny { order = .nearestFirst }
    }

    /// Returns the number of arguments consumed; 0 if this is not a reply option.
    private mutating func readReplyOption(
        _ arguments: borrowing Arguments, _ index: Int, _ kind: Kind
    ) throws(CommandError) -> Int {
        let hasMore = index + 1 < arguments.count
        let isStoreDistance = arguments.isWord(index, "storedist")
        let isStore = isStoreDistance ? true : arguments.isWord(index, "store")
        if arguments.isWord(index, "withdist") {
            withDistance = true
        } else if arguments.isWord(index, "withhash") {
            withHash = true
        } else if arguments.isWord(index, "withcoord") {
            withPoint = true
        } else if arguments.isWord(index, "any") {
            takesAny = true
        } else if arguments.isWord(index, "asc") {
            order = .nearestFirst
        } else if arguments.isWord(index, "desc") {
            order = .farthestFirst
        } else if arguments.isWord(index, "count"), hasMore {
            count = Int(try arguments.integer(index + 1))
            if count <= 0 { throw .fixed("ERR COUNT must be > 0") }
            return 2
        } else if kind.takesStore, hasMore, isStore {
            destination = index + 1
            storesDistance = isStoreDistance
            return 2
        } else if kind == .searchAndStore, isStoreDistance {
            storesDistance = true
        } else {
            return 0
        }
        return 1
    }

    /// Parses one of GEOSEARCH's centre and shape options. Returns the number of arguments consumed; 0 if there is no
    /// such option here. An option may be repeated, but its alternatives are exclusive.
    private mutating func readShapeOption(
        _ arguments: borrowing Arguments, _ index: Int
    ) throws(CommandError) -> Int {
        let following = arguments.count - index - 1
        if outline == .polygon { return 0 }
        if arguments.isWord(index, "bypolygon"), following >= 1, center == .none, outline == .none {
            return 2 + 2 * (try readPolygon(arguments, index + 1))
        }
        if arguments.isWord(index, "frommember"), following >= 1, center != .point {
            if members != nil { shape.center = try place(of: arguments[index + 1]) }
            center = .member
            return 2
        }
        if arguments.isWord(index, "fromlonlat"), following >= 2, center != .member {
            shape.center = try arguments.point(index + 1)
            center = .point
            return 3
        }
        if arguments.isWord(index, "byradius"), following >= 2, outline != .box {
            try readCircle(arguments, index + 1)
            outline = .circle
            return 3
        }
        if arguments.isWord(index, "bybox"), following >= 3, outline != .circle {
            try readBox(arguments, index + 1)
            outline = .box
            return 4
        }
        return 0
    }

    private func place(of name: ByteView) throws(CommandError) -> GeoPoint {
        guard let score = members?.score(of: name) else {
            throw .fixed("ERR could not decode requested zset member")
        }
        return GeoCell(score: score).center
    }

    private mutating func readCircle(_ arguments: Arguments, _ index: Int) throws(CommandError) {
        guard let radius = Double(text: arguments[index]) else { throw .fixed("ERR need numeric radius") }
        if radius < 0 { throw .fixed("ERR radius cannot be negative") }
        shape.outline = .circle(radius: radius)
        shape.unitMetres = try arguments.unitMetres(index + 1)
    }

    private mutating func readBox(_ arguments: Arguments, _ index: Int) throws(CommandError) {
        guard let width = Double(text: arguments[index]) else { throw .fixed("ERR need numeric width") }
        guard let height = Double(text: arguments[index + 1]) else { throw .fixed("ERR need numeric height") }
        if width < 0 || height < 0 { throw .fixed("ERR height or width cannot be negative") }
        shape.outline = .box(width: width, height: height)
        shape.unitMetres = try arguments.unitMetres(index + 2)
    }

    /// Parses the vertices of BYPOLYGON, sets the shape and its centre, and returns the number of vertices.
    private mutating func readPolygon(_ arguments: Arguments, _ index: Int) throws(CommandError) -> Int {
        guard let count = arguments[index].canonicalInteger else { throw .fixed("ERR invalid number of vertices") }
        guard count >= 3, count <= (arguments.count - index - 1) / 2 else {
            throw .fixed("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")
        }
        let vertices = try (0..<Int(count)).map { (at) throws(CommandError) in try arguments.point(index + 1 + 2 * at) }
        let polygon = GeoPolygon(vertices: vertices)
        shape.center = polygon.center
        shape.outline = .polygon(polygon)
        center = .polygon
        outline = .polygon
        return vertices.count
    }

    struct Match {
        let name: [UInt8]
        let score: Double
        let point: GeoPoint
        /// In the unit of the request.
        let distance: Double
    }

    func matches(for call: borrowing Invocation) throws(CommandError) -> [Match] {
        guard let members else { return [] }
        var matches: [Match] = []
        var nameBytes = 0
        var failure: CommandError?
        for cell in shape.cells where !takesAny || matches.count < count {
            let (low, high) = cell.scores
            let first = members.count(below: low, includingEqual: false)
            let places = first..<max(first, members.count(below: high, includingEqual: false))
            members.visit(places) { member in
                let point = GeoCell(score: member.score).center
                if let distance = shape.distance(to: point) {
                    nameBytes += member.name.count
                    do throws(CommandError) { try call.requireMemory(toList: matches.count, bytes: nameBytes) } catch {
                        failure = error
                        return false
                    }
                    matches.append(
                        Match(
                            name: member.name.array, score: member.score, point: point,
                            distance: distance / shape.unitMetres))
                }
                return !takesAny || matches.count < count
            }
            if let failure { throw failure }
        }
        switch order {
        case .none: break
        case .nearestFirst: matches.sort { $0.distance < $1.distance }
        case .farthestFirst: matches.sort { $0.distance > $1.distance }
        }
        if count > 0, matches.count > count { matches.removeSubrange(count...) }
        return matches
    }
}

private func search(_ call: inout Invocation, _ kind: GeoRequest.Kind) throws(CommandError) {
    let request = try GeoRequest(call, kind)
    let matches = try request.matches(for: call)
    if let destination = request.destination {
        try call.requireMemory(toWrite: 2 * matches.count, bytes: matches.reduce(0) { $0 + $1.name.count })
        var stored = ScoredNames()
        for match in matches {
            match.name.withView { stored.append($0, request.storesDistance ? match.distance : match.score) }
        }
        return call.reply.integer(
            try call.store(stored, in: destination, event: destination == 1 ? nil : "georadiusstore"))
    }
    let extras = (request.withDistance ? 1 : 0) + (request.withHash ? 1 : 0) + (request.withPoint ? 1 : 0)
    call.reply.array(matches.count)
    for match in matches {
        if extras > 0 { call.reply.array(extras + 1) }
        match.name.withView { call.reply.bulk($0) }
        if request.withDistance { call.reply.distance(match.distance) }
        if request.withHash { call.reply.integer(Int64(match.score)) }
        if request.withPoint { call.reply.point(match.point) }
    }
}
