/// Recognizes voting messages that no correct node sends, however late they arrive and whatever it has lost.
///
/// These checks need no state. `Participant` also compares a message with its log, before it changes anything.

/// The limit for counters in messages. No process counts this far, and a node that continues from this value still
/// writes numbers that it can read back.
private let counterMax = 1 << 59

extension VotingMessage {
    /// Why no correct node can have sent this message, whatever the receiver's state; nil if one can.
    var defect: String? {
        switch self {
        case .probe, .application, .change, .changeRefused, .survey, .entryRequest: nil
        case .handOver(let last, _, _): last.ballot.defect(ofLogAt: last)
        case .probeReply(_, let promised): promised == .zero ? nil : promised.defect
        case .prepare(let ballot), .refuse(let ballot), .snapshotRequest(let ballot, _, _):
            ballot.defect
        case .accepted(let answer): answer.ballot.defect
        case .owner(let report): report.ballot.defect
        case .promise(let ballot, let promise): ballot.defect(ofLogAt: promise.last)
        case .fetch(let ballot, let previous, _), .repair(let ballot, let previous, _),
            .logEnd(let ballot, let previous):
            ballot.defect(ofLogAt: previous)
        case .entries(let ballot, let previous, let items): ballot.defect(ofLogAt: previous, followedBy: items)
        case .accept(let accept): accept.ballot.defect(ofLogAt: accept.previous, followedBy: accept.items)
        case .snapshotOffer(let ballot, let mark):
            mark.first.index == 0 || mark.lastIndex < mark.first.index
                ? "a snapshot from entry \(mark.first.index) to \(mark.lastIndex)" : ballot.defect(ofLogAt: mark.first)
        case .snapshotPiece(let ballot, let piece):
            (piece.nextOffset ?? .max) <= piece.offset
                ? "a piece of a snapshot that ends before it begins" : ballot.defect
        }
    }
}

extension Ballot {
    fileprivate var defect: String? { counter > 0 && number <= counterMax ? nil : "the ballot \(self)" }

    /// Why a log is impossible for a voter that has promised this ballot; nil if it is possible. The ballots of a log
    /// ascend, and none is above the promise.
    fileprivate func defect(ofLogAt position: LogPosition, followedBy items: [LogItem] = []) -> String? {
        if let defect { return defect }
        guard position == .start || (1...counterMax).contains(position.index) && position.ballot.counter > 0 else {
            return "entry \(position.index) with the ballot \(position.ballot)"
        }
        var latest = position.ballot
        for item in items {
            guard item.ballot >= latest, item.ballot.counter > 0 else {
                return "an entry of ballot \(item.ballot) after one of \(latest)"
            }
            latest = item.ballot
        }
        return latest <= self ? nil : "an entry of ballot \(latest) under the lower ballot \(self)"
    }
}
