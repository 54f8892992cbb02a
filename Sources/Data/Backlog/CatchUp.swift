/// Chooses how a peer catches up from `position` in this node's backlog.
///
/// Catch-up uses the backlog if possible, then the log, which has the same entries in the same order, then state
/// transfer.
/// Reading the log costs what was written meanwhile, and a state transfer at most the size of the data. So a state is
/// chosen if the log range is larger than both all data and `logBytesAlways`.

public enum CatchUp: Equatable, Sendable {
    case backlog
    /// Read the log from this place to its end.
    case log(LogPlace)
    case state(Reason)

    public enum Reason: Equatable, Sendable, CustomStringConvertible {
        /// The peer's position in this backlog is unknown.
        case placeUnknown
        case noLog
        case logBeginsLater
        case logIsDearer(logBytes: UInt64, dataBytes: UInt64)

        public var description: String {
            switch self {
            case .placeUnknown: "its position in the log is unknown"
            case .noLog: "this node keeps no log"
            case .logBeginsLater: "the log does not reach back that far"
            case .logIsDearer(let logBytes, let dataBytes):
                "the \(logBytes) bytes of log since then are more than the \(dataBytes) bytes of data"
            }
        }
    }

    /// A log range up to this size, one segment, is used regardless of the size of the data.
    public static let logBytesAlways: UInt64 = 64 << 20

    /// `windowRange`: the positions still in the backlog. `dataBytes`: the memory used by all data.
    public static func choose(
        position: UInt64?, windowRange: ClosedRange<UInt64>, places: LogPlaces?, dataBytes: UInt64
    ) -> CatchUp {
        guard let position, position <= windowRange.upperBound else { return .state(.placeUnknown) }
        if position >= windowRange.lowerBound { return .backlog }
        guard let places, let newest = places.newest else { return .state(.noLog) }
        guard let place = places.place(before: position) else { return .state(.logBeginsLater) }
        let logBytes = newest.log - place.log
        guard logBytes <= max(dataBytes, logBytesAlways) else {
            return .state(.logIsDearer(logBytes: logBytes, dataBytes: dataBytes))
        }
        return .log(place)
    }
}
