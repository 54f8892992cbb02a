/// Searches the guides and the reference for words that name nothing, for `a2 help`.
import A2AdminCommands
import A2Commands
import A2Health
import A2NodeState
import A2Options

enum HelpSearch {
    private struct Page {
        /// The words after `a2 help` that show it.
        let topic: String
        let title: String
        let paragraphs: [String]
        /// A guide to a task is more likely to help than a line of the reference.
        let weight: Int
    }

    private static let resultsMax = 8

    private static var pages: [Page] {
        // The list of changes mentions everything, but explains little.
        let guides = (Guide.all + Guide.references).map { guide in
            let weight = guide.name == "a2-changes" ? 1 : guide.name.hasPrefix("a2-") ? 2 : 4
            return Page(topic: guide.topic, title: guide.summary, paragraphs: guide.paragraphs, weight: weight)
        }
        func entry(_ topic: String, _ text: String) -> Page {
            Page(topic: topic, title: "", paragraphs: [text], weight: 3)
        }
        return guides
            + Subcommand.visible.flatMap { [$0] + $0.visibleVerbs }.map {
                entry($0.path, $0.summary + " " + $0.description)
            } + OptionTable.rows.map { entry($0.name, $0.summary) } + ErrorCodes.all.map { entry($0.key, $0.value) }
            + FindingRule.all.map { entry($0.code.description, $0.meaning) }
            + CommandTable.shared.commands.map { entry($0.name.description, $0.summary.description) }
    }

    /// The lower-case words of a text, each after a space, so that a term matches the beginning of a word.
    private static func searchable(_ text: String) -> [UInt8] {
        var bytes: [UInt8] = [0x20]
        for byte in text.utf8 {
            let isInWord = (byte | 0x20) &- 0x61 < 26 || byte &- 0x30 < 10 || byte >= 0x80
            if isInWord {
                bytes.append(byte &- 0x41 < 26 ? byte | 0x20 : byte)
            } else if bytes.last != 0x20 {
                bytes.append(0x20)
            }
        }
        return bytes
    }

    /// The best pages, each with a sentence that has the words. Nil if no paragraph has them all.
    static func results(for words: [String]) -> String? {
        let phrase = searchable(words.joined(separator: " "))
        // A plural also finds its singular.
        let terms = phrase.split(separator: 0x20).map {
            [0x20] + ($0.count > 3 && $0.last == 0x73 ? $0.dropLast() : $0)
        }
        guard !terms.isEmpty else { return nil }
        func score(_ text: String) -> Int {
            let bytes = searchable(text)
            guard terms.allSatisfy({ bytes.firstRange(of: $0) != nil }) else { return 0 }
            return bytes.firstRange(of: phrase) == nil ? 1 : 2
        }
        let hits = pages.compactMap { page -> (page: Page, score: Int, excerpt: String)? in
            let scores = page.paragraphs.map(score)
            let titleScore = score(page.topic + " " + page.title)
            guard let best = scores.max(), best + titleScore > 0, let place = scores.firstIndex(of: best) else {
                return nil
            }
            let sentences = page.paragraphs[place].split(separator: ". ").map(String.init)
            let sentence = sentences.first { score($0) == best && $0.count > 30 } ?? sentences.first ?? ""
            let total = page.weight * (min(scores.reduce(0, +), 8) + 8 * titleScore)
            return (page, total, sentence.hasSuffix(".") ? sentence : sentence + ".")
        }.sorted { $0.score > $1.score }
        guard !hits.isEmpty else { return nil }
        let entries = hits.prefix(resultsMax).map { hit in
            "a2 help \(hit.page.topic)\n"
                + Help.wrapped(hit.excerpt, width: 76).split(separator: "\n").map { "    \($0)\n" }.joined()
        }
        let rest = hits.count > resultsMax ? ["\(hits.count - resultsMax) more pages mention it.\n"] : []
        return (["The manual mentions '\(words.joined(separator: " "))' here:\n"] + entries + rest).joined(
            separator: "\n")
    }
}
