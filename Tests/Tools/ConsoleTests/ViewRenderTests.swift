/// The exact output of each view, at several widths.
///
/// To change what a view prints on purpose, look at the difference and copy it here.
import A2Base
import Testing

@testable import A2Console

@Suite struct ViewRenderTests {
    @Test("Nodes at 120") func nodes120() {
        let text = shown(ViewStatus(reading: ViewFixtures.hurt), width: 120)
        expect(
            text,
            #"""

            NAME            ID  REGION  ADDRESS         STATE   PEERS    LAG  KEYS  CLIENTS    MEMORY  VERSION
            node-1           1  eu      127.0.0.1:7001  up      1 of 2  1 ms  1200       12    2.1 MB  a2 0.1.0
            node-2           2  us      127.0.0.1:7002  up      1 of 2  2 ms  1200       12    2.1 MB  a2 0.1.0
            node-3           3          127.0.0.1:7003  down
            127.0.0.1:6379              127.0.0.1:6379  not a2                   5        1  878.9 KB  Redis 7.0.15

            node-3 (127.0.0.1:7003): cannot connect: Connection refused
            node 9 (node-9) is known at 127.0.0.1:17009 only, its peer port: name its client address with --node

            """#)
    }

    @Test("Nodes at 80") func nodes80() {
        let text = shown(ViewStatus(reading: ViewFixtures.hurt), width: 80)
        expect(
            text,
            #"""

            NAME            ID  REGION  ADDRESS         STATE   PEERS    LAG  KEYS  CLIENTS
            node-1           1  eu      127.0.0.1:7001  up      1 of 2  1 ms  1200       12
            node-2           2  us      127.0.0.1:7002  up      1 of 2  2 ms  1200       12
            node-3           3          127.0.0.1:7003  down
            127.0.0.1:6379              127.0.0.1:6379  not a2                   5        1

            node-3 (127.0.0.1:7003): cannot connect: Connection refused
            node 9 (node-9) is known at 127.0.0.1:17009 only, its peer port: name its client
              address with --node

            """#)
    }

    @Test("Nodes at 40") func nodes40() {
        let text = shown(ViewStatus(reading: ViewFixtures.hurt), width: 40)
        expect(
            text,
            #"""

            NAME            ADDRESS         STATE
            node-1          127.0.0.1:7001  up
            node-2          127.0.0.1:7002  up
            node-3          127.0.0.1:7003  down
            127.0.0.1:6379  127.0.0.1:6379  not a2

            node-3 (127.0.0.1:7003): cannot connect:
              Connection refused
            node 9 (node-9) is known at
              127.0.0.1:17009 only, its peer port:
              name its client address with --node

            """#)
    }

    @Test("Lag as a matrix") func lagMatrix() {
        let text = shown(ViewLag(reading: ViewFixtures.cut), width: 80)
        expect(
            text,
            #"""

            node-3 is missing writes of node-2; node-2 is missing writes of node-3.

            NODE    behind node-1            behind node-2  behind node-3
            node-1              ·           1 ms, 3 writes         210 ms
            node-2           2 ms                        ·    down 12.3 s
            node-3         212 ms  down 12.3 s, 840 writes              ·
            node-2 has no link with node-3 for 12.3 s

            """#)
    }

    @Test("Lag as a matrix of ASCII") func lagASCII() {
        let text = shown(ViewLag(reading: ViewFixtures.hurt), width: 80, isUnicode: false)
        expect(
            text,
            #"""

            node-1 and node-2 are up to date; node-3 is down.

            NODE             behind node-1            behind node-2  behind node-3
            node-1                       .           1 ms, 3 writes   down 1 m 5 s
            node-2                    2 ms                        .    down 12.3 s
            node-3  down 1 m 5 s, 4 writes  down 12.3 s, 840 writes              .
            node-3 (127.0.0.1:7003): cannot connect: Connection refused
            127.0.0.1:6379 is Redis 7.0.15, not an a2 node: it has no peers
            node 9 (node-9) is known at 127.0.0.1:17009 only, its peer port: name its client
              address with --node

            """#)
    }

    @Test("Lag as a list where the matrix is too wide") func lagList() {
        let text = shown(ViewLag(reading: ViewFixtures.cut), width: 40)
        expect(
            text,
            #"""

            node-3 is missing writes of node-2;
              node-2 is missing writes of node-3.

            NODE    BEHIND                       BY
            node-2  node-3              down 12.3 s
            node-3  node-2  down 12.3 s, 840 writes
            node-3  node-1                   212 ms
            node-1  node-3                   210 ms
            node-2  node-1                     2 ms
            node-1  node-2           1 ms, 3 writes
            node-2 has no link with node-3 for
              12.3 s

            """#)
    }

    @Test("Digest with its partitions") func digest80() {
        let text = shown(ViewDigest(reading: ViewFixtures.diverged, showsPartitions: true), width: 80)
        expect(
            text,
            #"""

            node-1 and node-2 agree; node-3 has diverged in 1 key.

            KEY          DB  STATE      DIFFERS ON  PARTITION
            cart:17       0  diverged   node-3              7
            "\xff\x00A"   3  in-flight  node-3            130
            and 4 more keys
            1 more partition not looked into: --all does

              0 ·······#························································
             64 ································································
            128 ··~·····························································
            192 ·······························································~
                · equal   ~ in flight   # diverged

            NODE    DIGEST                            STATE
            node-1  a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1
            node-2  a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1
            node-3  b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2b2  differs
            partitions: 1 diverged, 2 in flight, 253 equal; compared twice within 520 ms
            node-3 lacks writes of node-2: 2 partitions, for 12.3 s at least
            node-2 has no link with node-3 for 12.3 s

            """#)
    }

    @Test("Keys in flight do not hide the ones that have diverged") func digestOfMany() {
        var reading = ViewFixtures.diverged
        let inFlight = reading.keys[1]
        for number in 0..<14 {
            var key = inFlight
            key.key = Array("late:\(number)".utf8)
            reading.keys.append(key)
        }
        let text = shown(ViewDigest(reading: reading), width: 100)
        #expect(text.contains("cart:17") && text.contains("late:8") && !text.contains("late:9"), "\(text)")
        #expect(text.contains("and 5 more keys in flight: --all lists them"), "\(text)")
        #expect(shown(ViewDigest(reading: reading, showsAll: true), width: 100).contains("late:13"))
        #expect(ViewDigest(reading: reading).json.text.contains("late:13"))
    }

    @Test("Digest at 40") func digest40() {
        let text = shown(ViewDigest(reading: ViewFixtures.diverged), width: 40)
        expect(
            text,
            #"""

            node-1 and node-2 agree; node-3 has
              diverged in 1 key.

            KEY          DB  STATE      DIFFERS ON
            cart:17       0  diverged   node-3
            "\xff\x00A"   3  in-flight  node-3
            and 4 more keys
            1 more partition not looked into: --all
              does

            NODE    DIGEST                   STATE
            node-1  a1a1a1a1a1a1a1a1a1a1a1…
            node-2  a1a1a1a1a1a1a1a1a1a1a1…
            node-3  b2b2b2b2b2b2b2b2b2b2b2…  differs
            partitions: 1 diverged, 2 in flight, 253
              equal; compared twice within 520 ms
            node-3 lacks writes of node-2: 2
              partitions, for 12.3 s at least
            node-2 has no link with node-3 for
              12.3 s

            """#)
    }

    @Test("A key side by side") func sides80() {
        let text = shown(ViewFixtures.sides(.diverged), width: 80)
        expect(
            text,
            #"""

            key cart:17
                    node-1           node-2           node-3
            type    string           string           string
            value   "three apples"   "three apples"  !"four apples"
            form    bytes            history          bytes
            DIVERGED: still different after 520 ms, and no write is on its way

            """#)
    }

    @Test("A key is stacked where columns would cut off the difference") func sidesUncut() {
        var sides = ViewFixtures.sides(.diverged)
        sides.rows = [
            SideRow(name: "written", cells: ["647", "647", "912"].map { SideCell("2026-03-01 07:27:35.\($0) UTC") })
        ]
        #expect(shown(sides, width: 80).contains("node-3  !2026-03-01 07:27:35.912 UTC"))
    }

    @Test("A key stacked") func sides40() {
        let text = shown(ViewFixtures.sides(.inFlight), width: 40)
        expect(
            text,
            #"""

            key cart:17
            type  string
            value
              node-1   "three apples"
              node-2   "three apples"
              node-3  !"four apples"
            form
              node-1   bytes
              node-2   history
              node-3   bytes
            in flight: a node has yet to get a write

            """#)
    }

    @Test("Probe") func probe80() {
        let text = shown(ViewProbe(reading: ViewFixtures.probe), width: 80)
        expect(
            text,
            #"""

            WRITTEN ON  seen on node-1  seen on node-2  seen on node-3
            node-1                   ·         0.13 ms          failed
            node-2             12.4 ms               ·    not in 5.0 s
            node-1             refused               —               —
            node-3 did not show it: connection closed
            node-1 rejected the write: LOADING
            node-3 (127.0.0.1:7003): cannot connect: Connection refused
            127.0.0.1:6379 is Redis 7.0.15, not an a2 node: it has no peers
            node 9 (node-9) is known at 127.0.0.1:17009 only, its peer port: name its client
              address with --node

            """#)
    }

    @Test("The top at 120×24") func top120() {
        let text = screen(ViewFixtures.top(ViewFixtures.cut), 120, 24)
        expect(
            text,
            #"""

            a2 top · 3 nodes · 16:00:00Z                                                                                  1 diverged
            ! link-down on node-2: no link with node-3. Next: check that node, and the network between the peer ports; see:
              a2 help partition
            ! cart:17 differs on node-3 after the same writes; a majority, if any, repairs it, or press r

              NODE       STATE  CMDS/S  LAST 1 MIN       P50    P99  ERRORS/S     LAG        MEMORY  DISK FREE  KEYS  DATA
            > node-1.eu  up        340    ▁▁▁▁▅▅▁▁▇▇  1.5 µs  48 µs       0.4  210 ms  2.1 MB (52%)    30.0 GB  1200  equal
              node-2.us  up      12.4k          ▁▁▇▇       —      —         —    2 ms        2.1 MB             1200  equal
              node-3.ap  up        340        ▁▁▁▁▁▁       —      —         —  212 ms        2.1 MB             1200  DIVERGED

            node-1: a2 0.1.0, up 3 h 5 m, errors: WRONGTYPE, undo reaches back 2 h 0 m
            memory ██████████░░░░░░░░░░ 52% of 4.0 MB limit  disk ██████████████░░░░░░ 30.0 GB of 100.0 GB free

                                  NOW  LAST 1 MIN                                                      PEAK  AT
            commands/s            340            ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▅▅▅▅▁▁▁▁▁▁▁▁▁▁▇▇▇▇▇▇▇▇▇▇     340  16:00:00
            lag behind node-2    1 ms            ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁    1 ms  15:59:20
            lag behind node-3  210 ms            ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▅▅▅▅▁▁▁▁▁▁▁▁▁▁▇▇▇▇▇▇▇▇▇▇  340 ms  16:00:00

            commands/s, all nodes
              12.7k┤                                         █████████
                   │                                         █████████
                   │        ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁█████████
                  0└ 1 min ago ─────────────────────────────────── now
            1 nodes 2 lag 3 memory 4 hot 5 clients 6 slow 7 events 8 keyspaces 9 placement 0 queues  ↵ open  : command  ? help

            """#)
    }

    @Test("The top at 80×24 with a node down") func top80() {
        let text = screen(ViewFixtures.top(ViewFixtures.hurt), 80, 24)
        expect(
            text,
            #"""

            a2 top · Redis 7.0.15 · 4 nodes · 16:00:00Z                   1 down, 1 diverged
            ! node-3 (127.0.0.1:7003) is down for 12.3 s: cannot connect: Connection
              refused; start it again or, if its machine is lost, see a2 help replace
            ! cart:17 differs on node-3 after the same writes; a majority, if any, repairs
              it, or press r
            ! node 9 (node-9) is known at 127.0.0.1:17009 only, its peer port: name its
              client address with --node

              NODE            STATE   CMDS/S    P99  ERRORS/S     LAG        MEMORY
            > node-1.eu       up         340  48 µs       0.4    1 ms  2.1 MB (52%)
              node-2.us       up       12.4k      —         —    2 ms        2.1 MB
              node-3          DOWN         —                   12.3 s
              127.0.0.1:6379  not a2       0                —              878.9 KB

            node-1: a2 0.1.0, up 3 h 5 m, errors: WRONGTYPE, undo reaches back 2 h 0 m
            memory ████░░░░ 52% of 4.0 MB limit  disk ██████░░ 30.0 GB of 100.0 GB free

                                        NOW  LAST 1 MIN                           PEAK
            commands/s                  340       ▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▁▁▁▁▁▇▇▇▇▇▇     340
            lag behind node-2          1 ms       ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁    1 ms
            lag behind node-3  down 1 m 5 s       ▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▁▁▁▁▁▇▇▇▇▇▇  340 ms

            1 nodes 2 lag 3 memory 4 hot 5 clients 6 slow 7 events 8 strong 9 place 0 queues
            ↵ open  : command  q quit  r repair  / filter  t time  w save  ? help

            """#)
    }

    @Test("The top colours the node that most others cannot reach, and no other") func topCutOff() {
        let top = ViewFixtures.top(ViewFixtures.cutOff)
        let text = screen(top, 100, 24)
        expect(
            text,
            #"""

            a2 top · 3 nodes · 16:00:00Z                                                  1 isolated, 1 diverged
            ! isolated on node-3: it reaches no peer. Next: repair the network
            ! cart:17 differs on node-3 after the same writes; a majority, if any, repairs it, or press r

              NODE       STATE     CMDS/S  LAST 1 MIN      P99  ERRORS/S     LAG        MEMORY  DISK FREE  KEYS
            > node-1.eu  up           340    ▁▁▁▁▅▅▁▁▇▇  48 µs       0.4    1 ms  2.1 MB (52%)    30.0 GB  1200
              node-2.us  up         12.4k          ▁▁▇▇      —         —    2 ms        2.1 MB             1200
              node-3.ap  ISOLATED     340        ▁▁▁▁▁▁      —         —  12.3 s        2.1 MB             1200

            node-1: a2 0.1.0, up 3 h 5 m, errors: WRONGTYPE, undo reaches back 2 h 0 m
            memory ██████████░░░░░░░░░░ 52% of 4.0 MB limit  disk ██████████████░░░░░░ 30.0 GB of 100.0 GB free

                                       NOW  LAST 1 MIN                                     PEAK  AT
            commands/s                 340         ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▅▅▁▁▁▁▁▁▇▇▇▇▇▇▇▇     340  16:00:00
            lag behind node-2         1 ms         ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁    1 ms  15:59:20
            lag behind node-3  down 13.0 s         ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▅▅▅▅▅▅▅▅▁▁▁▁▁▁▇▇▇▇▇▇▇▇  340 ms  16:00:00

            commands/s, all nodes
              12.7k┤                                 ███████
                   │                                 ███████
                   │      ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁███████
                  0└ 1 min ago ───────────────────────── now
            1 nodes 2 lag 3 memory 4 hot 5 clients 6 slow 7 events 8 keyspaces 9 placement 0 queues
            ↵ open  : command  q quit  r repair  / filter  t time  w save  ? help

            """#)
        let style = ViewStyle(width: 160, usesColour: true)
        let red = top.nodeTable(style).lines(style).flatMap(\.cells).filter { $0.tone == .bad }.map(\.text)
        #expect(red.map { $0.filter { $0 != " " } }.filter { !$0.isEmpty } == ["ISOLATED", "12.3s", "DIVERGED"])
    }

    @Test("Of two nodes that have lost each other neither is blamed, and the reason is the one that explains it")
    func pair() {
        var pair = ViewFixtures.cutOff
        pair.nodes[1].condition = .silent("cannot connect")
        pair.markCutOff()
        #expect(pair.nodes.allSatisfy { !$0.isCutOff })
        #expect(
            pair.cuts.map { $0.line(pair).cells[0].text } == [
                "node-1 has no link with node-3 for 13.0 s: A2.LINK has disabled the link"
            ])
    }

    @Test("Every pane of the top fits every screen", arguments: [60, 80, 120, 200]) func topFits(_ width: Int) {
        var top = ViewFixtures.top(ViewFixtures.hurt)
        for (pane, mode) in [
            (TopChoices.Pane.nodes, TopChoices.Mode.browsing), (.nodes, .opened), (.lag, .browsing), (.hot, .help),
        ] {
            top.choices.pane = pane
            top.choices.mode = mode
            #expect(top.screen(height: 40, ViewStyle(width: width)).allSatisfy { $0.width <= width })
            for height in 1...8 { #expect(top.screen(height: height, ViewStyle(width: width / 20)).count == height) }
        }
    }

    @Test("The top at 40×12") func top40() {
        let text = screen(ViewFixtures.top(ViewFixtures.cut), 40, 12)
        expect(
            text,
            #"""

            a2 top · 3 nodes · 16:00:00Z  1 diverged
            ! link-down on node-2: no link with…
            ! cart:17 differs on node-3 after the…
              NODE       STATE  CMDS/S     LAG
            > node-1.eu  up        340  210 ms
              node-2.us  up      12.4k    2 ms
              node-3.ap  up        340  212 ms




            1 nodes 2 3 4 5 6 7 8 9 0  ? help

            """#)
    }

    @Test("The top at 20×5 without Unicode") func top20() {
        let text = screen(ViewFixtures.top(ViewFixtures.cut), 20, 5, isUnicode: false)
        expect(
            text,
            #"""

            a2 top    1 diverged
            ! link-down on>
              and 1 more:>
              NODE    STATE    >
            1 nodes 2 3 4 5 6 7

            """#)
    }
}
