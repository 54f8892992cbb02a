/// The queries and key bindings of `:keys`.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient

final class KeyBrowser: FullScreenView {
    let context: ViewContext
    private let gatherer: ClusterGatherer
    private var reading: ClusterReading
    private var page: KeyPage
    private var scan: (survey: KeyListSurvey, run: SurveyRun)
    /// The value of the selected key. `width` is that of `page.value`, or nil if that is out of date.
    private var value: (key: [UInt8], run: SurveyRun, width: Int?)?
    /// The earlier patterns, to which Esc returns.
    private var formerPatterns: [[UInt8]] = []
    /// The time from which the selected key's value may be read. The delay avoids a connection for each key scrolled
    /// past.
    private var restedAt: MonotonicTime = .zero

    private static let keysPerLoad = 5000

    @Sendable
    static func run(_ invocation: ViewInvocation) -> Int32 {
        let context = invocation.context
        let gatherer = invocation.questions.gatherer
        if context.isTerminal, !context.isJSON,
            let status = KeyBrowser(pattern: invocation.key, gatherer, context).runFullScreen()
        {
            return status
        }
        let survey = KeyListSurvey(glob: invocation.key, address: context.namedAddress, database: context.database)
        return invocation.run(survey, database: context.database, rowsMax: .max)
    }

    private init(pattern: [UInt8], _ gatherer: ClusterGatherer, _ context: ViewContext) {
        self.context = context
        self.gatherer = gatherer
        // A hung peer would delay the first screen.
        gatherer.discoversPeers = false
        reading = gatherer.read()
        page = KeyPage(pattern: pattern)
        scan = Self.startScan(of: pattern, gatherer, context)
    }

    private static func startScan(of pattern: [UInt8], _ gatherer: ClusterGatherer, _ context: ViewContext) -> (
        KeyListSurvey, SurveyRun
    ) {
        let survey = KeyListSurvey(glob: pattern, address: context.namedAddress, database: context.database)
        survey.keysMax = keysPerLoad
        return (survey, SurveyRun(survey, gatherer, database: context.database))
    }

    var links: [ClusterLink] { scan.run.links + (value?.run.links ?? []) }

    var due: MonotonicTime { value == nil && page.selectedKey != nil ? restedAt : .distantFuture }

    var exitStatus: Int32 { scan.run.list(reading, context.style).status }

    func turn() -> Bool {
        if value == nil, let key = page.selectedKey, SystemClock.monotonicTime >= restedAt {
            let survey = ValueSurvey(key: key, address: page.showsEachNode ? nil : context.namedAddress)
            value = (key, SurveyRun(survey, gatherer, database: context.database, repeatMilliseconds: 2000), nil)
        }
        let hasValue = value?.run.turn(reading) == true
        if hasValue { value?.width = nil }
        return scan.run.turn(reading) || hasValue
    }

    func screen(height: Int, _ style: ViewStyle) -> [ViewLine]? {
        if page.facts.count != scan.survey.found.count {
            page.facts = scan.survey.found
            page.tree.replaceKeys(page.facts.keys)
        }
        if value?.key != page.selectedKey { forgetValue() }
        let valueStyle = page.valueStyle(style)
        if let shown = value, shown.width != valueStyle.width {
            page.value = shown.run.list(reading, valueStyle)
            value?.width = valueStyle.width
        }
        page.summary = "database \(context.database), " + scan.survey.summary
        page.isComplete = scan.survey.isComplete
        page.failures =
            scan.run.failures(reading).map { ViewLine("\($0.node): \($0.reason)", .bad) }
            + reading.nodes.filter(\.condition.isSilent).compactMap(\.remark)
        return page.screen(height: height, style)
    }

    private func forgetValue() {
        value = nil
        page.value = nil
        if case .reading = page.mode { page.mode = page.selectedKey == nil ? .browsing : .reading(firstRow: 0) }
    }

    private func reload(_ pattern: [UInt8]) {
        let keysMax = pattern == page.pattern ? scan.survey.keysMax : Self.keysPerLoad
        if pattern != page.pattern { page = KeyPage(pattern: pattern) }
        reading = gatherer.read()
        scan = Self.startScan(of: pattern, gatherer, context)
        scan.survey.keysMax = keysMax
        page.facts = [:]
        page.tree.replaceKeys([])
    }

    private func open(_ pattern: [UInt8]) {
        formerPatterns.append(page.pattern)
        reload(pattern)
    }

    // MARK: Keys

    func react(to key: ScreenKey, height: Int, _ style: ViewStyle) -> ScreenReaction {
        if key == .character(3) { return .quit }
        page.message = nil
        restedAt = SystemClock.monotonicTime + 50
        switch (page.mode, key) {
        case (.typing(var input), .character(let byte)):
            let outcome = input.type(byte)
            page.mode = outcome == .editing ? .typing(input) : .browsing
            if outcome == .entered { open(Self.pattern(typed: input.text)) }
        case (.browsing, .escape):
            guard let former = formerPatterns.popLast() else { return .quit }
            reload(former)
        case (.help, _), (_, .escape), (.reading, .left): page.mode = .browsing
        case (.typing, _): break
        case (_, .up): page.move(by: -1)
        case (_, .down): page.move(by: 1)
        case (_, .pageUp): page.move(by: -height / 2)
        case (_, .pageDown): page.move(by: height / 2)
        case (_, .left): page.tree.setOpen(false)
        case (_, .right): page.tree.setOpen(true)
        case (_, .character(let byte)): return react(toLetter: Unicode.Scalar(byte))
        }
        return .stay
    }

    /// The pattern that the user has typed; `*` for an empty line. It may be quoted as on a console line, so that it
    /// can contain any byte.
    private static func pattern(typed text: String) -> [UInt8] {
        if let words = Quoting.words(of: text), words.count == 1 { return words[0] }
        return Array((text.isEmpty ? "*" : text).utf8)
    }

    private func react(toLetter letter: Unicode.Scalar) -> ScreenReaction {
        switch letter {
        case "q": return .quit
        case "?": page.mode = .help
        case "/": page.mode = .typing(LineInput())
        case "\r", "\n": page.enter()
        case " " where page.mode == .browsing:
            if let row = page.tree.selected { page.tree.toggleMarks(row.range) }
            page.move(by: 1)
        case "a": page.tree.toggleMarks(page.tree.keys.indices)
        case "u": page.tree.marked = []
        case "m": scan.survey.keysMax += Self.keysPerLoad
        case "r": reload(page.pattern)
        case "z":
            if let row = page.tree.selected, row.isPrefix { open(ConsoleSession.globEscaped(row.name) + "*".utf8) }
        case "n":
            page.showsEachNode.toggle()
            gatherer.discoversPeers = true
            if page.showsEachNode { reading = gatherer.read() }
            forgetValue()
        case "e": return perform(.edit, on: page.selectedKey.map { [$0] } ?? [])
        case "t": return perform(.expire, on: page.tree.chosenKeys)
        case "d": return perform(.delete, on: page.tree.chosenKeys)
        case "x": return perform(.export, on: page.tree.chosenKeys)
        default: break
        }
        return .stay
    }

    private func perform(_ kind: KeyAction.Kind, on keys: [[UInt8]]) -> ScreenReaction {
        guard !keys.isEmpty, kind == .export || !context.isReadOnly else {
            page.message = keys.isEmpty ? "select a key first" : "read-only: nothing was changed"
            return .stay
        }
        return .stepOut { [self] in
            let outcome = context.perform(KeyAction(kind: kind, keys: keys, isOfPartialScan: !scan.survey.isComplete))
            if outcome == .changed {
                if kind != .edit { page.tree.marked = [] }
                reload(page.pattern)
            }
            return outcome != .quitting
        }
    }
}
