/// `MigrationCoordinator` against a model of both sides, with a fault at every step. `SwitchTests` has whole nodes.
import A2Base
import A2NodeState
import Testing

@Suite struct MigrationCoordinatorTests {
    enum Fault: CaseIterable {
        case failure, failureAfterEffect, timeout, crash
    }

    private struct Model {
        /// Nil once the cluster serves the data for good.
        var phase: MigrationState.Phase?
        var request: MigrationProgress.Request?
        var isSourceOpen: Bool
        /// Every member has voted for a phase in which it holds its clients.
        var areClientsHeld = false
        var isCopyComplete = false

        mutating func apply(_ action: MigrationCoordinator.Action) {
            switch action {
            case .enter(let next):
                if next == .switched || next == .returned { #expect(areClientsHeld && isCopyComplete) }
                if next == .forwarding { #expect(isSourceOpen) }
                phase = next
            case .awaitVotes, .awaitAdoptions, .awaitLastWrites: areClientsHeld = phase?.stance == .holds
            case .closeSource:
                #expect(areClientsHeld)
                isSourceOpen = false
            case .closeSourceAgain: isSourceOpen = false
            case .openSource, .copyBack: isSourceOpen = true
            case .catchUp: isCopyComplete = !isSourceOpen
            case .finishCopy: isCopyComplete = areClientsHeld && phase == .drained
            case .finishSwitch, .abandonReturn: phase = nil
            case .finishReturn: phase = .forwarding
            case .abandonSwitch: request = nil
            default: break
            }
        }
    }

    @Test("Exactly one side accepts writes after a fault at any step", arguments: [false, true], Fault.allCases)
    func oneSide(goesBack: Bool, fault: Fault) {
        for faultyStep in 0...25 {
            var coordinator = MigrationCoordinator(faults: [])
            var model = Model(phase: goesBack ? .returning : .forwarding, isSourceOpen: !goesBack)
            if !goesBack { model.request = .switchOver(isForced: false, pauseMilliseconds: 1000, comparedKeys: []) }
            var now: MonotonicTime = .zero
            for step in 0..<60 {
                guard let phase = model.phase else { break }
                let action = coordinator.next(
                    in: MigrationState(phase, step: 1), request: model.request, returnPauseMilliseconds: 1000, now: now)
                let strike = step == faultyStep ? fault : nil
                if strike != .failure, strike != .timeout { model.apply(action) }
                now += strike == .timeout ? 200_000 : 1
                switch strike {
                case nil: _ = coordinator.note(.done, now: now)
                case .timeout: _ = coordinator.note(.waiting(obstacle: "late"), now: now)
                case .failure, .failureAfterEffect: _ = coordinator.note(.failed(reason: "broken"), now: now)
                case .crash:
                    coordinator = MigrationCoordinator(faults: [])
                    model.request = nil
                }
            }
            #expect(model.phase == (model.isSourceOpen ? .forwarding : nil), "after a fault at step \(faultyStep)")
            if faultyStep == 25 { #expect(model.isSourceOpen == goesBack && coordinator.outcome.failure.isEmpty) }
        }
    }
}
