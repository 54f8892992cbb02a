/// FT.EXPLAIN: the tree of a query, in the layout of Redis.
import A2Base

extension QueryPlan {
    public var explanation: String {
        let lines = lines(of: query.root)
        guard let (vector, count) = query.nearest else { return lines.joined(separator: "\n") + "\n" }
        let title = "K=\(count) nearest vectors in \(name(of: query.vectors[vector].field))"
        return (group("VECTOR ", [query.root]) + ["=> {\(title)}"]).joined(separator: "\n") + "\n"
    }

    private func name(of field: Int) -> String { "@" + layout.schema.fields[field].name.shown }

    private func group(_ title: String, _ nodes: [QueryNode]) -> [String] {
        [title + "{"] + nodes.flatMap(lines(of:)).map { "  " + $0 } + ["}"]
    }

    private func lines(of node: QueryNode) -> [String] {
        func fixed(_ number: Double) -> String { String(fixed: number, decimals: 6) }
        switch node {
        case .nothing: return ["<empty>"]
        case .everything: return ["<WILDCARD>"]
        case .term(let number):
            let term = query.terms[number]
            let texts = layout.schema.fields.indices.filter { layout.schema.fields[$0].textWeight != nil }
            let chosen = texts.filter { term.isInField[$0] }
            let scope = chosen == texts ? "" : chosen.prefix(8).map(name(of:)).joined(separator: "|") + ":"
            return [scope + term.pattern.shown]
        case .tags(let field, let patterns):
            return ["TAG:\(name(of: field)) {"] + patterns.map { "  " + $0.shown } + ["}"]
        case .numbers(let field, let range):
            return ["NUMERIC {\(fixed(range.lowerBound)) <= \(name(of: field)) <= \(fixed(range.upperBound))}"]
        case .circle(let field, let center, let meters):
            let place = "\(fixed(center.longitude)),\(fixed(center.latitude))"
            return ["GEO \(name(of: field).dropFirst()):{\(place) --> \(fixed(meters)) m}"]
        case .vectorRange(let vector, let radius):
            return ["VECTOR {within \(fixed(radius)) in \(name(of: query.vectors[vector].field))}"]
        case .missing(let field): return ["ISMISSING{\(name(of: field).dropFirst())}"]
        case .keys(let keys): return ["IDS {\(keys.map(\.shown).joined(separator: ","))}"]
        case .allOf(let nodes, let proximity):
            return group(proximity.slop == 0 && proximity.isOrdered ? "EXACT " : "INTERSECT ", nodes)
        case .anyOf(let nodes): return group("UNION ", nodes)
        case .not(let inner): return group("NOT", [inner])
        case .optional(let inner): return group("OPTIONAL", [inner])
        case .weighted(let inner, let weight): return group("WEIGHT \(weight) ", [inner])
        }
    }
}

extension TermPattern {
    fileprivate var shown: String {
        switch self {
        case .exact(let word): return word.shown
        case .inflections(let stem): return "+\(stem.shown)(expanded)"
        case .fuzzy(let characters, _):
            let bytes = characters.flatMap { withUnsafeBytes(of: $0.bigEndian) { Array($0.drop { $0 == 0 }) } }
            return "FUZZY{\(bytes.shown)}"
        case .glob(let elements):
            let bytes = elements.map { element in
                if case .byte(let byte) = element { byte } else { UInt8(ascii: element == .anyText ? "*" : "?") }
            }
            return "WILDCARD{\(bytes.shown)}"
        }
    }
}
