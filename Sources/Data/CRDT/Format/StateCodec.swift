/// Encoding of one cell's general state (`KeyState`), for snapshots and for transfers between nodes.
///
///     state    = modified(8) parts(1) [cell] [lifetime]     parts: 1 cell · 2 lifetime
///     cell     = bases patches runs resets more(1) [amount] [epochs] [firsts]     more: 1 a settled sum · 2 epochs · 4 firsts
///     firsts   = for each patch the first stamp that is packed into it(8)
///     epochs   = the cell's(8), then each patch's(8)
///     bases    = count, then dot(8) rank(8) flags(1) bytes [deadline(8)]
///                flags: 1 settled · 2 deadline · 4 yields · 8 a score of ZADD GT · 16 of ZADD LT
///     patches  = count, then stamp(8) target(8) operations
///     runs     = count, then start(8) last(8) amount      resets = count, then dot(8) amount
///     lifetime = count, then flags(1: see `LifetimeMark`) dot(8) [deadline(8) life(8)]
///
/// A state is meaningful only with its causal context (version vector and settle cut), which the container carries.
/// Decoding checks order and bounds, so the result is safe to merge into.
import A2Base

extension KeyState {
    public func encode(to out: inout ByteBuffer) {
        out.append(littleEndian: modified.rawValue)
        out.append((cell.isBlank ? 0 : 1) | (lifetime.isBlank ? 0 : 2) as UInt8)
        if !cell.isBlank { cell.encode(to: &out) }
        if !lifetime.isBlank { lifetime.encode(to: &out) }
    }

    /// Decodes the next state. Invalid input returns nil and fails the reader.
    public static func decode(_ reader: inout ByteReader) -> KeyState? {
        var state = KeyState()
        state.modified = reader.stamp()
        let parts = reader.byte()
        guard parts < 4, let cell = parts & 1 == 0 ? Cell() : Cell.decode(&reader),
            let lifetime = parts & 2 == 0 ? Lifetime() : Lifetime.decode(&reader), reader.isValid
        else {
            reader.fail()
            return nil
        }
        state.cell = cell
        state.lifetime = lifetime
        return state
    }
}

extension Cell {
    private var hasEpochs: Bool { !epoch.isZero || patches.contains { !$0.epoch.isZero } }
    private var hasPacks: Bool { patches.contains { $0.first != $0.stamp } }

    fileprivate func encode(to out: inout ByteBuffer) {
        out.append(varint: bases.count)
        for base in bases {
            out.append(littleEndian: base.dot.rawValue)
            out.append(littleEndian: base.rank.rawValue)
            let marks: UInt8 = (base.yields ? 4 : 0) | (base.scoreMark?.rawValue ?? 0) << 3
            out.append(UInt8((base.isSettled ? 1 : 0) | (base.deadline == nil ? 0 : 2)) | marks)
            RecordCodec.append(bytes: base.value, to: &out)
            if let deadline = base.deadline { out.append(littleEndian: deadline) }
        }
        out.append(varint: patches.count)
        for patch in patches {
            out.append(littleEndian: patch.stamp.rawValue)
            out.append(littleEndian: patch.target.rawValue)
            RecordCodec.append(operations: patch.operations, to: &out)
        }
        out.append(varint: runs.count)
        for run in runs {
            out.append(littleEndian: run.start.rawValue)
            out.append(littleEndian: run.last.rawValue)
            RecordCodec.append(run.sum, to: &out)
        }
        out.append(varint: resets.count)
        for reset in resets {
            out.append(littleEndian: reset.dot.rawValue)
            RecordCodec.append(reset.sum, to: &out)
        }
        let more: UInt8 = (settledSum == nil ? 0 : 1) | (hasEpochs ? 2 : 0)
        out.append(more | (hasPacks ? 4 : 0))
        if let settledSum { RecordCodec.append(settledSum, to: &out) }
        if hasEpochs {
            out.append(littleEndian: epoch.rawValue)
            for patch in patches { out.append(littleEndian: patch.epoch.rawValue) }
        }
        if hasPacks { for patch in patches { out.append(littleEndian: patch.first.rawValue) } }
    }

    fileprivate static func decode(_ reader: inout ByteReader) -> Cell? {
        var cell = Cell()
        for _ in 0..<reader.count() {
            let dot = reader.stamp()
            var base = CellBase(dot: dot, value: [])
            base.rank = reader.stamp()
            let flags = reader.byte()
            base.isSettled = flags & 1 != 0
            base.yields = flags & 4 != 0
            base.scoreMark = ScoreMark(rawValue: flags >> 3)
            if (flags >> 2).nonzeroBitCount > 1 { return nil }
            base.value = reader.boundedString().array
            if flags & 2 != 0 { base.deadline = reader.littleEndian(Int64.self) }
            guard reader.isValid, flags < 32, base.rank >= dot, cell.bases.last.map({ $0.dot < dot }) ?? true,
                !base.isSettled || !cell.bases.contains(where: \.isSettled)
            else { return nil }
            cell.bases.append(base)
        }
        for _ in 0..<reader.count() {
            let patch = Patch(
                stamp: reader.stamp(), target: reader.stamp(), operations: RecordCodec.decodeOperations(&reader) ?? [])
            guard reader.isValid, !patch.operations.isEmpty, cell.patches.last.map({ $0.stamp < patch.stamp }) ?? true
            else { return nil }
            if patch.needsBase, patch.target.isZero { return nil }
            cell.patches.append(patch)
        }
        return cell.decodeCounters(&reader) && cell.decodeSumAndEpochs(&reader) ? cell : nil
    }

    private mutating func decodeCounters(_ reader: inout ByteReader) -> Bool {
        for _ in 0..<reader.count() {
            let start = reader.stamp()
            let last = reader.stamp()
            guard let sum = RecordCodec.decodeAmount(&reader), reader.isValid, start <= last,
                runs.last.map({ $0.last < last }) ?? true
            else { return false }
            runs.append(Run(start: start, last: last, sum: sum))
        }
        for _ in 0..<reader.count() {
            let dot = reader.stamp()
            guard let sum = RecordCodec.decodeAmount(&reader), reader.isValid, reset(of: dot.replica) == nil,
                resets.last.map({ $0.dot < dot }) ?? true
            else { return false }
            resets.append(Reset(dot: dot, sum: sum))
        }
        // A valid state has only live runs: each must end after its replica's reset.
        return runs.allSatisfy { run in reset(of: run.last.replica).map { run.last > $0.dot } ?? true }
    }

    private mutating func decodeSumAndEpochs(_ reader: inout ByteReader) -> Bool {
        let more = reader.byte()
        if more & 1 != 0 {
            guard let sum = RecordCodec.decodeAmount(&reader) else { return false }
            settledSum = sum
        }
        if more & 2 != 0 {
            epoch = reader.stamp()
            for index in patches.indices { patches[index].epoch = reader.stamp() }
            guard hasEpochs else { return false }
        }
        if more & 4 != 0, !decodeFirsts(&reader) { return false }
        return reader.isValid && more < 8
    }

    private mutating func decodeFirsts(_ reader: inout ByteReader) -> Bool {
        for index in patches.indices { patches[index].first = reader.stamp() }
        return hasPacks && patches.allSatisfy { $0.first <= $0.stamp && $0.first.replica == $0.stamp.replica }
            && patches.withoutPacked.count == patches.count
    }
}

extension Lifetime {
    fileprivate func encode(to out: inout ByteBuffer) {
        out.append(varint: count)
        for mark in marks {
            out.append(mark.flags.rawValue)
            out.append(littleEndian: mark.dot.rawValue)
            guard mark.hasDeadline else { continue }
            out.append(littleEndian: mark.deadline)
            out.append(littleEndian: mark.life.rawValue)
        }
    }

    fileprivate static func decode(_ reader: inout ByteReader) -> Lifetime? {
        var marks: [LifetimeMark] = []
        for _ in 0..<reader.count() {
            let flags = LifetimeMark.Flags(rawValue: reader.byte())
            let dot = reader.stamp()
            var mark = LifetimeMark(dot: dot, flags: flags)
            if mark.hasDeadline {
                mark = LifetimeMark(
                    dot: dot, flags: flags, deadline: reader.littleEndian(Int64.self), life: reader.stamp())
            }
            guard reader.isValid, mark.flags == flags, !flags.isEmpty, flags.isSubset(of: .all), mark.deadline >= 0,
                (marks.last?.dot ?? .zero) < dot
            else { return nil }
            marks.append(mark)
        }
        return reader.isValid ? Lifetime(marks: marks) : nil
    }
}
