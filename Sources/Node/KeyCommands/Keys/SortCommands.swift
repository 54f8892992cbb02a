/// SORT: sorts the elements of a list, set or sorted set, by their own values or by those of other keys.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let complexity: StaticString =
    "O(N log N) for N elements, also with LIMIT. At most O(N) if a BY pattern without * turns sorting off."

let sortCommands: [Command] = [
    Command(
        name: "SORT", arity: -2, flags: [.write, .copiesElements, .denyOutOfMemory, .movableKeys], reach: .sort,
        spread: .sort,
        keys: [
            .one("RO ACCESS"), KeySpec(patternsFrom: 2, "RO ACCESS"), KeySpec(behind: "STORE", from: 2, "OW UPDATE"),
        ],
        arguments:
            "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA] [STORE destination]",
        summary:
            "Orders a list, set or sorted set numerically or, with ALPHA, by bytes. BY and GET take weights and output from other keys; STORE writes the result as a list.",
        since: "1.0.0", group: "generic", complexity: complexity, conflict: storeConflict,
        categories: "@set @sortedset @list @dangerous",
        handler: { (call) throws(CommandError) in try sort(&call, stores: true) }),
    Command(
        name: "SORT_RO", arity: -2, flags: [.readOnly, .movableKeys], reach: .sort, spread: .sort,
        keys: [.one("RO ACCESS"), KeySpec(patternsFrom: 2, "RO ACCESS")],
        arguments: "key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]",
        summary: "Works like SORT without STORE, and therefore counts as a read.", since: "7.0.0", group: "generic",
        complexity: complexity, categories: "@set @sortedset @list @dangerous",
        handler: { (call) throws(CommandError) in try sort(&call, stores: false) }),
]

private struct SortRequest {
    private(set) var isDescending = false
    /// ALPHA: compare as bytes, not as numbers.
    private(set) var isAlphabetic = false
    private(set) var offset: Int64 = 0
    /// The count of LIMIT; negative means all elements.
    private(set) var limit: Int64 = -1
    private(set) var by: SortPattern?
    /// BY without an asterisk: do not sort.
    private(set) var keepsOrder = false
    private(set) var gets: [SortPattern] = []
    /// The argument index of the destination key.
    private(set) var destination: Int?

    init(_ arguments: Arguments, stores: Bool) throws(CommandError) {
        var index = 2
        while index < arguments.count {
            let following = arguments.count - index - 1
            if arguments.isWord(index, "asc") {
                isDescending = false
            } else if arguments.isWord(index, "desc") {
                isDescending = true
            } else if arguments.isWord(index, "alpha") {
                isAlphabetic = true
            } else if arguments.isWord(index, "limit"), following >= 2 {
                offset = try arguments.integer(index + 1)
                limit = try arguments.integer(index + 2)
                index += 2
            } else if stores, arguments.isWord(index, "store"), following >= 1 {
                destination = index + 1
                index += 1
            } else if arguments.isWord(index, "by"), following >= 1 {
                let pattern = SortPattern(arguments[index + 1])
                by = pattern
                keepsOrder = keepsOrder || pattern.isConstant
                index += 1
            } else if arguments.isWord(index, "get"), following >= 1 {
                gets.append(SortPattern(arguments[index + 1]))
                index += 1
            } else {
                throw .syntax
            }
            index += 1
        }
    }

    /// Forces an ALPHA sort of the elements themselves. Used for sets, which are unordered, when the result must be
    /// deterministic.
    mutating func sortAlphabetically() {
        keepsOrder = false
        isAlphabetic = true
        by = nil
    }

    /// The index range that LIMIT selects from `count` elements.
    func places(of count: Int) -> Range<Int> {
        let first = min(max(offset, 0), Int64(count))
        let wanted = limit < 0 ? Int64(count) - first : min(limit, Int64(count) - first)
        return Int(first)..<Int(first + wanted)
    }
}

/// A pattern such as `weight_*` or `user:*->name`. The element replaces the asterisk; `#` is the element itself.
private struct SortPattern {
    private let text: ByteView
    private let asterisk: Int?
    /// The offset of the hash field name.
    private let field: Int?

    init(_ text: ByteView) {
        self.text = text
        asterisk = text.firstIndex(of: UInt8(ascii: "*"))
        var field: Int?
        if let asterisk {
            var index = asterisk + 1
            while field == nil, index + 2 < text.count {
                if text[index] == UInt8(ascii: "-"), text[index + 1] == UInt8(ascii: ">") { field = index + 2 }
                index += 1
            }
        }
        self.field = field
    }

    var isConstant: Bool { asterisk == nil }

    /// Passes the value that the pattern yields for an element, or nil if there is none.
    func value(_ call: borrowing Invocation, _ element: ByteView, _ body: (ByteView?) -> Void) {
        if text.count == 1, text[0] == UInt8(ascii: "#") { return body(element) }
        guard let asterisk else { return body(nil) }
        var name = ByteBuffer(capacity: text.count + element.count)
        name.append(text.slice(0, asterisk))
        name.append(element)
        name.append(text.slice(asterisk + 1, (field.map { $0 - 2 } ?? text.count) - asterisk - 1))
        let key = call.key(named: name.view)
        guard let field else { return body(key.bytes(of: key.read())) }
        guard case .found(let hash) = key.readCollection(.hash) else { return body(nil) }
        let cell = hash.element(text.dropFirst(field))
        body(cell.bytes(of: cell.peek()))
    }
}

private struct SortedElement {
    let bytes: [UInt8]
    var score = 0.0
    /// The sort key, if it is not the element itself.
    var text: [UInt8]?
}

private func sort(_ call: inout Invocation, stores: Bool) throws(CommandError) {
    var request = try SortRequest(call.arguments, stores: stores)
    let source = try call.sortable(1)
    if let destination = request.destination, call.storesPrepared(in: destination, event: "sortstore") { return }
    if request.keepsOrder, source?.type == .set, request.destination != nil || call.isInTransaction {
        request.sortAlphabetically()
    }
    var elements: [SortedElement] = []
    let places = request.places(of: source?.count ?? 0)
    if let source {
        let count = request.keepsOrder && source.type != .set ? places.count : source.count
        try call.requireMemory(toList: count, bytes: source.footprintBytes(ofElements: count))
    }
    if let source, request.keepsOrder, source.type != .set {
        let count = source.count
        let shown = request.isDescending ? count - places.upperBound..<count - places.lowerBound : places
        source.visit(shown, reversed: request.isDescending) { element in
            elements.append(SortedElement(element, of: source.type))
            return true
        }
    } else if let source {
        source.forEach { elements.append(SortedElement($0, of: source.type)) }
        if !request.keepsOrder { try sort(&elements, call, request) }
        elements = Array(elements[places])
    }
    if let destination = request.destination {
        return try store(elements, call: &call, request: request, destination: destination)
    }
    call.reply.array(elements.count * max(request.gets.count, 1))
    for element in elements where !call.reply.hasOverflowed {
        element.bytes.withView { element in
            if request.gets.isEmpty { call.reply.bulk(element) }
            for pattern in request.gets where !call.reply.hasOverflowed {
                pattern.value(call, element) { if let value = $0 { call.reply.bulk(value) } else { call.reply.null() } }
            }
        }
    }
}

extension SortedElement {
    fileprivate init(_ element: CollectionElement, of type: ValueType) {
        guard type == .list else {
            bytes = element.name.array
            return
        }
        var value: [UInt8] = []
        element.withBytes { value = $0.array }
        bytes = value
    }
}

extension Invocation {
    fileprivate func sortable(_ index: Int) throws(CommandError) -> CollectionHandle? {
        let key = key(index)
        guard let type = key.peekCollection()?.type else { return try collection(of: key, .list) }
        return try collection(of: key, type == .set || type == .sortedSet ? type : .list)
    }
}

private func sort(
    _ elements: inout [SortedElement], _ call: borrowing Invocation, _ request: SortRequest
) throws(CommandError) {
    var areNumbers = true
    var textBytes = 0
    for index in elements.indices {
        func take(_ value: ByteView?) {
            guard let value else { return }
            if request.isAlphabetic {
                if request.by != nil { elements[index].text = value.array }
            } else if let number = Double(loosely: value) {
                elements[index].score = number
            } else {
                areNumbers = false
            }
        }
        elements[index].bytes.withView { element in
            if let by = request.by { by.value(call, element, take) } else { take(element) }
        }
        textBytes += elements[index].text?.count ?? 0
        try call.requireMemory(temporaryBytes: textBytes)
    }
    guard areNumbers else { throw .fixed("ERR One or more scores can't be converted into double") }
    let isByOthers = request.by != nil
    elements.sort { left, right in
        let (left, right) = request.isDescending ? (right, left) : (left, right)
        if request.isAlphabetic, isByOthers {
            // Elements without a sort key come first.
            guard let one = left.text, let other = right.text else { return left.text == nil && right.text != nil }
            return one.lexicographicallyPrecedes(other)
        }
        if !request.isAlphabetic, left.score != right.score { return left.score < right.score }
        return left.bytes.lexicographicallyPrecedes(right.bytes)
    }
}

private func store(
    _ elements: [SortedElement], call: inout Invocation, request: SortRequest, destination: Int
) throws(CommandError) {
    var values = call.boundedList()
    for element in elements {
        element.bytes.withView { element in
            if request.gets.isEmpty { values.append(element) }
            for pattern in request.gets { pattern.value(call, element) { values.append($0 ?? .empty) } }
        }
        if values.hasOverflowed { throw RequestMemory(call.node).refusal }
    }
    try call.requireShortName(at: destination, writes: values.count)
    try call.requireMemory(toWrite: elements.count + values.count, bytes: values.view.count)
    let key = call.key(destination)
    if key.delete(), values.count == 0 { key.notify(.generic, "del") }
    if values.count > 0 {
        let list = try call.collectionToFill(of: key, .list)
        values.forEach { list.push(.bytes($0), .right) }
        list.notify("sortstore")
    }
    call.reply.integer(values.count)
}
