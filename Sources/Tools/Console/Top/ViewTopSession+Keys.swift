/// The key bindings of `:top`.
import A2Base
import A2OS

extension ViewTopSession {
    func react(to key: ScreenKey, height: Int, _ style: ViewStyle) -> ScreenReaction {
        let view = drawn
        if key == .character(3) { return .quit }
        choices.message = nil
        let rowMax = view?.rowMax(height: height, style) ?? 0
        func move(_ rows: Int) { choices.row = max(min(min(choices.row, rowMax) + rows, rowMax), 0) }
        switch (choices.mode, key) {
        case (.confirming(let order), _):
            choices.mode = .browsing
            if key == .character(UInt8(ascii: "y")) { send(order) }
        case (.commanding(var bar), .character(let byte)):
            switch bar.type(byte) {
            case nil: choices.mode = .commanding(bar)
            case .cancelled: choices.mode = .browsing
            case .quit: return .quit
            case .pane(let pane): show(pane, of: nil)
            case .line(let line):
                choices.mode = .browsing
                // Strips the prefix "a2 console", so that a command suggested on the screen, which is written for a
                // shell, can be typed as it is.
                let command = String(line.trimmingPrefix("a2 console\(context.connectionFlags) "))
                return .stepOut { self.context.runLine(command) }
            }
        case (.commanding, .left), (.commanding, .right): break
        case (.filtering, .character(let byte)): type(byte)
        case (.browsing, .escape) where choices.filter.isEmpty:
            if choices.path.isEmpty { return .quit }
            closeLevel()
        case (.browsing, .escape), (.filtering, .escape):
            choices.mode = .browsing
            choices.filter = ""
        case (_, .escape): choices.mode = .browsing
        case (_, .up): move(-1)
        case (_, .down): move(1)
        case (_, .pageUp): move(-10)
        case (_, .pageDown): move(10)
        case (_, .left): show(paneNumber + TopChoices.Pane.allCases.count - 1)
        case (_, .right), (_, .character(9)): show(paneNumber + 1)
        case (_, .character(let byte)):
            if "qQ".utf8.contains(byte) { return .quit }
            press(letter: Unicode.Scalar(byte), on: view, height: height, style)
        }
        return .stay
    }

    private func press(letter: Unicode.Scalar, on view: ViewTop?, height: Int, _ style: ViewStyle) {
        switch letter {
        case "0"..."9": show((Int(letter.value) - 0x30 + 9) % 10)
        case ":": choices.mode = .commanding(CommandBar())
        case "?", "h":
            choices.mode = choices.mode == .help ? .browsing : .help
            choices.row = 0
        case "p", " ": choices.isPaused.toggle()
        case "+", "=": changeRefresh(by: -1)
        case "-": changeRefresh(by: 1)
        case "/":
            choices.mode = .filtering
            choices.filter = ""
        case "t":
            choices.spanMilliseconds =
                [600_000, PastSurvey.hourMilliseconds].first { $0 > choices.spanMilliseconds } ?? 60_000
        case "s" where choices.pane == .clients: clients.order = clients.order.next
        case "s":
            choices.sort = choices.sort.next
            choices.message = "nodes by " + choices.sort.word
        case "c" where choices.mode == .opened: show(.clients, of: view?.selectedNode)
        case "e" where choices.mode == .opened: show(.events, of: view?.selectedNode)
        case "b" where choices.mode == .opened:
            if let node = view?.selectedNode {
                choices.mode = .confirming(NodeOrder(nodes: [node.label], command: "BGSAVE"))
            }
        case "b" where choices.pane == .clients: clients.showsBlockedOnly.toggle()
        case "\r", "\n": enter(on: view)
        case "k" where choices.mode == .browsing:
            if let order = view?.selectedRow?.removal { choices.mode = .confirming(order) }
        case "r":
            // A comparison repairs both of its nodes, so those that are relayed need no command of their own.
            let chosen = choices.mode == .opened ? view?.selectedNode.map { [$0] } : view?.reading.nodes
            let nodes = (chosen ?? []).filter { !$0.peers.isEmpty && $0.relay == nil }.map(\.label)
            if nodes.isEmpty {
                choices.message = "repair needs a node that has peers and is reachable from here"
            } else {
                send(NodeOrder(nodes: nodes, command: "A2.SYNC"))
            }
        case "w": if let view { save(view, height: height, style) }
        default: break
        }
    }

    private func enter(on view: ViewTop?) {
        if choices.mode != .browsing {
            choices.mode = .browsing
        } else if choices.pane == .nodes {
            choices.mode = .opened
        } else if let level = choices.path.last?.next ?? view?.selectedRow?.opens {
            open(level)
        } else if let row = view?.selectedRow {
            choices.mode = .reading(row.json)
            choices.row = 0
        }
    }

    private func show(_ pane: TopChoices.Pane, of node: NodeReading?) {
        show(TopChoices.Pane.allCases.firstIndex(of: pane) ?? 0)
        if let node, !node.peers.isEmpty { choices.filter = node.label }
    }

    private var paneNumber: Int { TopChoices.Pane.allCases.firstIndex(of: choices.pane) ?? 0 }

    private func show(_ number: Int) {
        while !choices.path.isEmpty { closeLevel() }
        choices.pane = TopChoices.Pane.allCases[number % TopChoices.Pane.allCases.count]
        choices.mode = .browsing
        choices.row = 0
        choices.filter = ""
        choices.isPaused = false
    }

    private func type(_ byte: UInt8) {
        switch byte {
        case 0x0A, 0x0D: choices.mode = .browsing
        case 0x08, 0x7F: _ = choices.filter.popLast()
        case 0x20..<0x7F: choices.filter.unicodeScalars.append(Unicode.Scalar(byte))
        default: break
        }
    }

    private func send(_ order: NodeOrder) {
        choices.message = (context.isReadOnly ? "read-only: not sent: " : "sending ") + order.text
        if !context.isReadOnly { self.order = SurveyRun(OrderSurvey(order), watch.gatherer) }
    }

    /// Saves the screen in the current directory. Only the owner may read the files, since the screen names keys and
    /// clients.
    private func save(_ view: ViewTop, height: Int, _ style: ViewStyle) {
        let digits = ViewNumber.moment(unixMilliseconds: SystemClock.wallMilliseconds).filter(\.isNumber)
        let name = "a2-\(choices.pane.rawValue)-\(digits.prefix(8))-\(digits.dropFirst(8).prefix(6))"
        let plain = ViewStyle(width: style.width, isUnicode: style.isUnicode)
        do {
            try Files.replace(
                name + ".txt", with: Array(view.screen(height: height, plain).written(plain).utf8), permissions: 0o600)
            try Files.replace(name + ".json", with: Array((view.json.text + "\n").utf8), permissions: 0o600)
            choices.message = "saved \(name).txt and .json"
        } catch { choices.message = "not saved: \(error)" }
    }

    /// A negative step refreshes more often.
    private func changeRefresh(by step: Int) {
        let choices = Self.refreshChoices
        let index = choices.lastIndex { $0 <= watch.refreshMilliseconds } ?? 0
        watch.refreshMilliseconds = choices[min(max(index + step, 0), choices.count - 1)]
        watch.refreshNow()
    }
}
