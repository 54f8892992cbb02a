/// A failing sequence made short: steps are dropped while the mismatch persists.
import A2TestSupport

struct Shrinker {
    let run: DifferenceRun
    let deadline: Deadline

    /// Returns the shortest sequence found that still ends in a mismatch of the same command, and that mismatch; nil if
    /// a replay does not reproduce it.
    func shrink(_ steps: [Step], _ mismatch: Mismatch) throws -> (steps: [Step], mismatch: Mismatch)? {
        var best = units(Array(steps.prefix(mismatch.index + 1)))
        guard var found = try replay(best, like: mismatch) else { return nil }
        // Most sequences need only what touched the same keys.
        let keys = Set(mismatch.step.keys)
        let related = best.enumerated().filter { index, unit in
            index == best.count - 1 || unit.contains { !keys.isDisjoint(with: $0.keys) || isContext($0) }
        }.map(\.element)
        if let still = try replay(related, like: mismatch) {
            best = Array(related)
            found = still
        }
        var size = max(1, best.count / 2)
        while !deadline.hasPassed {
            var dropped = false
            var start = 0
            // The last unit is the one that fails.
            while start < best.count - 1, !deadline.hasPassed {
                let end = min(start + size, best.count - 1)
                let candidate = Array(best[..<start] + best[end...])
                if let still = try replay(candidate, like: mismatch) {
                    best = candidate
                    found = still
                    dropped = true
                } else {
                    start = end
                }
            }
            if size > 1 { size = max(1, size / 2) } else if !dropped { break }
        }
        while let smaller = try withoutPair(best, like: mismatch) {
            best = smaller.units
            found = smaller.found
        }
        return (best.flatMap { $0 }, found)
    }

    /// Some steps can only go together, such as MULTI and its EXEC, or the SELECT of each connection.
    private func withoutPair(_ units: [[Step]], like mismatch: Mismatch) throws
        -> (units: [[Step]], found: Mismatch)?
    {
        for second in units.indices.dropLast() {
            for first in 0..<second where !deadline.hasPassed {
                var candidate = units
                candidate.remove(at: second)
                candidate.remove(at: first)
                if let found = try replay(candidate, like: mismatch) { return (candidate, found) }
            }
        }
        return nil
    }

    private func isContext(_ step: Step) -> Bool {
        ["SELECT", "MULTI", "EXEC", "WATCH", "DISCARD"].contains(step.name)
    }

    private func units(_ steps: [Step]) -> [[Step]] {
        var units: [[Step]] = []
        for step in steps {
            if step.isTiedToPrevious, !units.isEmpty {
                units[units.count - 1].append(step)
            } else {
                units.append([step])
            }
        }
        return units
    }

    private func replay(_ units: [[Step]], like mismatch: Mismatch) throws -> Mismatch? {
        try run.reset()
        guard let found = try run.play(units.flatMap { $0 }), found.step.name == mismatch.step.name else { return nil }
        return found
    }
}
