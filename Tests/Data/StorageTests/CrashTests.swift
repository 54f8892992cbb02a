/// Crashes at every operation, with everything a disk may do to what was not synced.
import A2Base
import A2OS
import A2Simulator
import A2Storage
import A2TestSupport
import Testing

struct CrashTests {
    /// Runs one node `lives` times on the same disk, with a crash or a kill after each. Returns a description of the
    /// first broken promise, or nil if there is none.
    static func failure(seed: UInt64, lives: Int = 6, faults: StorageFaults = [], syncLies: Bool = false) -> String? {
        var random = SeededRandom(seed: seed)
        let disk = SimDisk(seed: random.next())
        var life = StoredLife(disk: disk, model: StorageModel(), random: SeededRandom(seed: random.next()))
        life.faults = faults
        // A stale batch can be read again only after a new batch of the same length, so all batches get one size.
        if faults.contains(.tailKept) { life.sizes = [40] }
        for number in 0..<lives {
            disk.syncLies = syncLies
            disk.writesShort = random.below(3) == 0
            disk.operationsLeft = random.below(3) == 0 ? Int.max : 20 + random.below(300)
            if random.below(3) == 0 {
                let kinds: [SimDisk.Operation] = [.write, .sync, .syncDirectory, .rename, .allocate, .remove]
                disk.failures = [kinds[random.below(kinds.count)]: random.below(2) == 0 ? 5 : 28]
            }
            do {
                try life.run(steps: 20 + random.below(150))
            } catch let error as Broken {
                return "seed \(seed), life \(number): \(error)"
            } catch let error as StorageError {
                // An injected disk error may end the process; any other error is a failure.
                guard error.errno == 5 || error.errno == 28 else { return "seed \(seed), life \(number): \(error)" }
            } catch {
                return "seed \(seed), life \(number): \(error)"
            }
            if random.below(3) == 0 { disk.kill() } else { disk.crash() }
        }
        return nil
    }

    @Test(
        "Synced data survives every crash, nothing else comes back out of order, and no crash is taken for damage",
        .longRunning)
    func crashes() {
        for seed in Search.seeds(count: 600) {
            let failure = Self.failure(seed: seed)
            #expect(failure == nil)
            if failure != nil { return }
        }
    }

    @Test(
        "Rules left out are noticed", .longRunning, .mutation,
        arguments: ["a stale tail is kept", "syncs do nothing"])
    func mutations(_ rule: String) {
        let found = (0..<20_000).contains {
            Self.failure(
                seed: UInt64($0), faults: rule == "a stale tail is kept" ? .tailKept : [],
                syncLies: rule == "syncs do nothing") != nil
        }
        #expect(found, "\(rule), and nothing noticed")
    }
}
