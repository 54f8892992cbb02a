/// Finds the nodes that a path selects. An ancestor always precedes its descendants in the result.
///
/// A short path can demand work that grows with a high power of the document's size, so the work and the memory are bounded.
import A2Base
import A2NodeParts

public struct PathEvaluator {
    private typealias Segment = DocumentPath.Segment

    private let root: DocumentNode
    private let memory: RequestMemory
    private let grant: CommandGrant?
    /// The remaining budget, shared by all paths that this evaluator is given. A step visits one node.
    private var stepsLeft = Self.stepsMin
    private var hasMeasuredDocument = false
    private let mayTakeLong: Bool
    /// The nodes that the results so far keep alive.
    private var keptCount = 0

    /// The budget for any document: a few milliseconds of work. A large one also gets enough to read it a few times.
    private static var stepsMin: Int { 1 << 14 }
    /// The most steps that run on an event loop; they take about a millisecond.
    private static var briefSteps: Int { workLimit(1 << 12, small: 4) }
    private static var stepsPerByte: Int { 4 }
    private static var stepsMax: Int { 1 << 23 }
    static var nodeBytes: Int { 256 }
    /// Skipping or comparing packed bytes is much cheaper than visiting a node.
    private static var childrenPerStep: Int { 16 }
    private static var bytesPerStep: Int { 64 }

    /// Without `mayTakeLong`, an evaluation throws `CommandError.takesLong` after `briefSteps` steps.
    public init(root: DocumentNode, memory: RequestMemory, grant: CommandGrant? = nil, mayTakeLong: Bool = true) {
        self.grant = grant
        self.mayTakeLong = mayTakeLong
        self.root = root
        self.memory = memory
    }

    public mutating func matches(of path: DocumentPath) throws(CommandError) -> [DocumentNode] {
        try matches(of: path.segments[...], from: root)
    }

    /// For a path that ends in a member name: that name, and the matching parent objects that lack it. Nil for a path
    /// that ends otherwise. Throws unless the path `isStatic`.
    public mutating func vacancies(of path: DocumentPath) throws(CommandError) -> (name: [UInt8], in: [DocumentNode])? {
        guard path.isStatic else { throw .fixed("Err wrong static path") }
        guard case .name(let name) = path.segments.last?.selectors.first else { return nil }
        let parents = try matches(of: path.segments.dropLast(), from: root)
        return (name, parents.filter { parent in parent.kind == .object && name.withView(parent.member) == nil })
    }

    private mutating func matches(of segments: ArraySlice<Segment>, from start: DocumentNode) throws(CommandError)
        -> [DocumentNode]
    {
        var nodes = [start]
        for segment in segments where !nodes.isEmpty {
            var found: [DocumentNode] = []
            for node in nodes { try apply(segment, to: node, &found) }
            nodes = found
        }
        return nodes
    }

    private mutating func spend(steps: Int) throws(CommandError) {
        stepsLeft -= steps
        guard mayTakeLong || Self.stepsMin - stepsLeft <= Self.briefSteps else { throw .takesLong }
        if stepsLeft < 0, !exchange(&hasMeasuredDocument, with: true) {
            let cells = root.cells
            let bytes = (0..<cells.count).reduce(root.packed.bytes.count) { $0 + cells.content(at: $1).count }
            stepsLeft += min(Self.stepsPerByte * bytes, Self.stepsMax)
        }
        guard stepsLeft >= 0 else { throw .fixed("ERR the path needs too many steps in this document") }
    }

    private mutating func keepNode() throws(CommandError) {
        keptCount += 1
        let bytes = keptCount * Self.nodeBytes
        if bytes > RequestMemory.bytesMin, bytes > memory.temporaryBytesMax { throw memory.refusal }
        try grant?.grow(to: bytes)
    }

    private mutating func keep(_ node: DocumentNode?, in found: inout [DocumentNode]) throws(CommandError) {
        guard let node else { return }
        try keepNode()
        found.append(node)
    }

    // MARK: selectors

    private mutating func apply(_ segment: Segment, to node: DocumentNode, _ found: inout [DocumentNode])
        throws(CommandError)
    {
        let countBefore = found.count
        for selector in segment.selectors { try apply(selector, to: node, &found) }
        // Charge for each match's size: such matches may overlap, so the document's size does not bound the work on
        // them.
        for match in found[countBefore...] where segment.descends || segment.selectors.count > 1 {
            try spend(steps: match.packed.bytes.count / Self.bytesPerStep + match.edits.count)
        }
        guard segment.descends else { return }
        try node.forEachChild { (child) throws(CommandError) in
            try spend(steps: 1)
            if child.kind.isContainer { try apply(segment, to: child, &found) }
        }
        // A match keeps its ancestors in memory, so count this node too.
        if found.count > countBefore { try keepNode() }
    }

    private mutating func apply(_ selector: DocumentPath.Selector, to node: DocumentNode, _ found: inout [DocumentNode])
        throws(CommandError)
    {
        try spend(
            steps: 1 + (ChildLookup.isWorthwhile(for: node.packed) ? 0 : node.packed.count / Self.childrenPerStep))
        switch selector {
        case .name(let name): try keep(name.withView(node.member), in: &found)
        case .index(let index) where node.kind == .array:
            try keep(node.element(at: index < 0 ? index + node.count : index), in: &found)
        case .slice(let start, let end, let step) where node.kind == .array && step != 0:
            try slice(node, start: start, end: end, step: step, &found)
        case .index, .slice: break
        case .wildcard:
            try node.forEachChild { (child) throws(CommandError) in
                try spend(steps: 1)
                try keep(child, in: &found)
            }
        case .filter(let filter):
            // Unlike the RFC, Redis applies a filter to a scalar itself, not only to the children of containers.
            if !node.kind.isContainer, try holds(filter, for: node) { try keep(node, in: &found) }
            try node.forEachChild { (child) throws(CommandError) in
                if try holds(filter, for: child) { try keep(child, in: &found) }
            }
        }
    }

    private mutating func slice(_ array: DocumentNode, start: Int?, end: Int?, step: Int, _ found: inout [DocumentNode])
        throws(CommandError)
    {
        let count = array.count
        let bounds = step > 0 ? 0...count : -1...count - 1
        func bound(_ index: Int) -> Int {
            min(max(index < 0 ? index + count : index, bounds.lowerBound), bounds.upperBound)
        }
        let first = start.map(bound) ?? (step > 0 ? bounds.lowerBound : bounds.upperBound)
        let limit = end.map(bound) ?? (step > 0 ? bounds.upperBound : bounds.lowerBound)
        let countBefore = found.count
        var index = 0
        try array.forEachChild { (child) throws(CommandError) in
            try spend(steps: 1)
            let isInside = step > 0 ? first <= index && index < limit : limit < index && index <= first
            if isInside, (index - first).isMultiple(of: step) { try keep(child, in: &found) }
            index += 1
        }
        if step < 0 { found[countBefore...].reverse() }
    }

    // MARK: filters

    private mutating func holds(_ filter: DocumentPath.Filter, for node: DocumentNode) throws(CommandError) -> Bool {
        try spend(steps: 1)
        switch filter {
        case .anyOf(let alternatives):
            for alternative in alternatives where try holds(alternative, for: node) { return true }
            return false
        case .allOf(let conditions):
            for condition in conditions where try !holds(condition, for: node) { return false }
            return true
        case .not(let condition): return try !holds(condition, for: node)
        case .exists(.literal): return true
        case .exists(let operand): return try !matches(of: operand, for: node).isEmpty
        case .comparison(let left, let comparison, let right):
            guard let left = try value(of: left, for: node), let right = try value(of: right, for: node) else {
                return comparison == .notEqual
            }
            try spend(steps: (left.count + right.count) / Self.bytesPerStep)
            return left.withView { left in right.withView { comparison.holds(PackedValue(left), PackedValue($0)) } }
        }
    }

    private mutating func matches(of operand: DocumentPath.Operand, for node: DocumentNode) throws(CommandError)
        -> [DocumentNode]
    {
        let keptBefore = keptCount
        defer { keptCount = keptBefore }
        return switch operand {
        case .literal: []
        case .current(let segments): try matches(of: segments[...], from: node)
        case .root(let segments): try matches(of: segments[...], from: root)
        }
    }

    /// The operand's value in packed form. Nil unless the operand has exactly one value.
    private mutating func value(of operand: DocumentPath.Operand, for node: DocumentNode) throws(CommandError)
        -> [UInt8]?
    {
        if case .literal(let packed) = operand { return packed }
        let found = try matches(of: operand, for: node)
        guard found.count == 1 else { return nil }
        let packed = found[0].withValue(\.bytes.array)
        try spend(steps: packed.count / (found[0].hasEdits ? 1 : Self.bytesPerStep))
        return packed
    }
}

extension DocumentPath.Comparison {
    fileprivate func holds(_ left: PackedValue, _ right: PackedValue) -> Bool {
        switch self {
        case .equal: Self.areEqual(left, right)
        case .notEqual: !Self.areEqual(left, right)
        case .less: Self.precedes(left, right)
        case .lessOrEqual: Self.precedes(left, right) || Self.areEqual(left, right)
        case .greater: Self.precedes(right, left)
        case .greaterOrEqual: Self.precedes(right, left) || Self.areEqual(left, right)
        }
    }

    private static func areEqual(_ left: PackedValue, _ right: PackedValue) -> Bool {
        switch (left.number, right.number) {
        case (.integer(let left), .integer(let right)): left == right
        case (let left?, let right?): left.asDouble == right.asDouble
        default: left.equals(right)
        }
    }

    private static func precedes(_ left: PackedValue, _ right: PackedValue) -> Bool {
        switch (left.number, right.number) {
        case (.integer(let left), .integer(let right)): left < right
        case (let left?, let right?): left.asDouble < right.asDouble
        case _ where left.kind == .string && right.kind == .string: left.body < right.body
        default: left.kind == .false && right.kind == .true
        }
    }
}
