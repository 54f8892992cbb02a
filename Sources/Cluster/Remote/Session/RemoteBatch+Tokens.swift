/// Combines the replies to A2.TOKEN and A2.AWAIT, which run at the homes of a token's partitions.
import A2Base
import A2NodeState

extension RemoteBatch {
    /// Adds the awaited or collected tokens to `tokens.known`, unless a home replied with an error. For A2.TOKEN, the
    /// resulting token also replaces the first piece's reply.
    func conclude(_ use: TokenUse) {
        let answers = pieces.map { reply(to: $0).array }
        guard !answers.contains(where: { $0.first == UInt8(ascii: "-") }) else { return }
        switch use {
        case .awaits(let token): tokens.known.formUnion(token)
        case .collects(let cluster):
            for answer in answers {
                let text = Array(answer.drop { $0 != 10 }.dropFirst().dropLast(2))
                if let token = text.withView({ try? SessionToken(text: $0, cluster: cluster) }) {
                    tokens.known.formUnion(token)
                }
            }
            tokens.written = PartitionSet()
            let text = tokens.known.text(cluster: cluster)
            answer(0, with: Array("$\(text.count)\r\n".utf8) + text + [13, 10])
        }
    }
}
