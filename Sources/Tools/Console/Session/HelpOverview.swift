/// `:help` without arguments: a summary of the console that fits an 80 by 24 screen.
enum HelpOverview {
    private static let groups: KeyValuePairs<String, KeyValuePairs<String, String>> = [
        "Ask": [
            ":show KEY": "--nodes: on every node", ":edit KEY": "change it in $EDITOR",
            ":groups KEY": "what is pending where", ":quota KEY": "each node's share",
            ":watch 1s CMD": "again, changes marked", "@NODE CMD": "on another node, or @all",
            "CMD | SHELL": "pipe; also :VIEW > FILE",
            ":more": "the rest of a long reply", ":function": "edit or load libraries",
        ],
        "Look": [
            ":top": "what is wrong and why", ":status": "nodes and findings",
            ":events": "what happened when", ":past": "the last hour's figures",
            ":keys PATTERN": "browse and change keys", ":memory": "what fills it, by prefix",
            ":hot": "the keys used most", ":clients": "connected and blocked",
            ":slow": "the slowest commands", ":keyspaces": "owners and voters",
            ":lag": "who is behind", ":digest": "which keys differ",
            ":placement": "copies and moves", ":conflicts": "locks granted twice",
            ":queues": "which queue is stuck",
        ],
        "Console": [
            ":connect NODE": "go to another node", ":set": "formats, timing, pager", ":history": "the last lines",
            ":help TOPIC": "GET, @list, :top, lines", ":quit": "or Ctrl-D",
        ],
    ]

    static func brief(of name: String) -> String? {
        groups.flatMap(\.value).first { $0.key.prefix { $0 != " " } == name }?.value
    }

    static func lines(_ style: ViewStyle) -> [ViewLine] {
        groups.flatMap { title, rows -> [ViewLine] in
            let lines = rows.map {
                ViewLine([ViewCell(" " + ViewText.padded($0.key, to: 14), .name), ViewCell($0.value)])
            }
            // With an odd number of rows, the extra one goes beside the title, so that the overview fits 24 lines.
            let height = style.width >= 80 ? lines.count / 2 : lines.count
            let right = (lines.count - height > height ? [] : [ViewLine("", .plain)]) + lines[height...]
            return ([ViewLine(title, .strong)] + lines[..<height]).beside(right, width: 40)
        }
            + [ViewLine("Every view takes --json. Tab completes, Ctrl-R searches, Ctrl-X Ctrl-E edits.", .dim)].wrapped(
                style)
    }
}
