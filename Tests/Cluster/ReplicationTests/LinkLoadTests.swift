/// The parts that regulate a link under load: the throttle, compression, and the order of relayed parts.
import A2Base
import A2Membership
import A2PeerWire
import Testing

@testable import A2Replication

@Suite struct LinkLoadTests {
    private func moment(_ milliseconds: Int64) -> Moment {
        Moment(unixMilliseconds: milliseconds, monotonicMilliseconds: milliseconds)
    }

    private func throttles(_ acknowledgements: [(milliseconds: Int64, share: Double, isSaturated: Bool)]) -> Bool {
        var lag = WriteThrottle.Lag()
        for (milliseconds, share, isSaturated) in acknowledgements {
            lag.note(unsentShare: share, isSaturated: isSaturated, moment(milliseconds))
        }
        return lag.throttles(moment(1000))
    }

    @Test("Only a peer that fell behind by merging slows the writers down") func causes() {
        #expect(throttles([(800, 0, false), (900, 0.2, true), (1000, 0.4, true)]))
        // A slow network or disk, a pause, a catch-up after a new link, and silence.
        #expect(!throttles([(800, 0, false), (900, 0.2, false), (1000, 0.4, true)]))
        #expect(!throttles([(0, 0, true), (900, 0.4, true), (1000, 0.4, true)]))
        #expect(!throttles([(900, 0.9, true), (1000, 0.8, true)]))
        #expect(!throttles([(0, 0, true), (100, 0.4, true)]))
    }

    @Test("Writes keep a quarter of the time, however far the peer is behind") func bounded() {
        for (share, expected) in [(0.2, 0), (0.375, 350), (100, 750 as Int64)] {
            var throttle = WriteThrottle()
            let pauses = (0..<1000).compactMap { throttle.pauseMilliseconds(unsentShare: share, moment($0)) }
            #expect(pauses.reduce(0, +) == expected)
        }
    }

    @Test("A compressed message expands to itself, and not without the padding that bounds its ratio")
    func compression() throws {
        let compression = LinkCompression()
        let zeros = [UInt8](repeating: 0, count: 100_000)
        var output = ByteBuffer()
        zeros.withView { output.append(.frames(position: 7, frames: $0)) }
        withUnsafeMutablePointer(to: &output) {
            compression.add($0, from: 0, isCongested: true)
            compression.compress(moment(0))
        }
        let body = output.view.dropFirst(MessageEnvelope.prefixBytes + 1).array
        #expect(3000..<3300 ~= body.count)
        #expect(
            zeros.withView { zeros in body.withView { compression.expand($0)?.0 == .frames(position: 7, frames: zeros) }
            })
        for length in [0, 3, 20, 1000] { #expect(body.withView { compression.expand($0.slice(0, length)) == nil }) }
    }

    @Test("Relayed parts neither overtake the link nor are overtaken by it") func order() {
        let inbox = RelayInbox()
        func taken() -> [UInt64] { Array(AnyIterator { inbox.takeNext()?.position }) }
        for number: UInt64 in [10, 13] { inbox.insert(ByteView("x"), number: number, position: number) }
        #expect(taken() == [] && !inbox.isBlocked)
        inbox.begin(at: 10)
        inbox.end(before: 12)
        #expect(taken() == [10] && inbox.isBlocked)
        for number: UInt64 in [10, 11] { inbox.insert(ByteView("x"), number: number, position: number) }
        #expect(taken() == [11] && !inbox.isBlocked)
        inbox.begin(at: 13)
        #expect(taken() == [13])
    }
}
