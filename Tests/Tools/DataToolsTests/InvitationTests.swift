/// The options that a joiner copies from the node that invites it.
import A2Options
import Testing

@testable import A2Admin

@Suite struct InvitationTests {
    @Test("An invitation passes on no remedy for a crash") func remedies() {
        #expect([Option.skipWrite, .dropKey, .skipKeyspace].filter(\.row.isClusterWide) == [])
        #expect(Option.quotaIsolation.row.isClusterWide)
    }
}
