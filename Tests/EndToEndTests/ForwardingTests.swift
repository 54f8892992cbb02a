/// Commands on spread data, through a node that is not their home. The steps are in forwarding.py.
import Testing

extension EndToEnd {
    @Suite struct Forwarding {
        @Test("Any node answers every kind of command, or refuses it by name")
        func commands() throws { try runSteps("commands", of: "forwarding.py") }

        @Test("Another region serves the keys of a lost holder, but not with the consistency quorum")
        func regionalQuorum() throws { try runSteps("regional_quorum", of: "forwarding.py") }

        @Test("A write for a home that has just been shut down runs at another holder")
        func stoppedHome() throws { try runSteps("stopped_home", of: "forwarding.py") }

        @Test("An acknowledged A2.LEAVE or A2.EXPEL survives kill -9")
        func durableRemoval() throws { try runSteps("durable_removal", of: "forwarding.py") }

        @Test("The transcripts get the same replies locally, forwarded and in a strong keyspace")
        func transcripts() throws { try runSteps("transcripts", of: "forwarding.py") }

        @Test("A client that tracks by prefix keeps hearing of all writes when the data becomes spread")
        func becomingSpread() throws { try runSteps("becoming_spread", of: "forwarding.py") }

        @Test("The rest of a pipeline runs on the CRDT keys once its keyspace has released them")
        func releaseDuringPipeline() throws { try runSteps("release_during_pipeline", of: "forwarding.py") }

        @Test("With cluster-enabled, the nodes' answers to SCAN, KEYS and DBSIZE add up")
        func ownSlots() throws { try runSteps("own_slots", of: "forwarding.py") }
    }
}
