/// Recognizes a server by its INFO, whatever address has led to it.
import Client
import RESP

extension Connection {
    /// False too if the server refuses INFO.
    public func reportsAny(of lines: [String], timeoutMilliseconds: Int) throws(ClientError) -> Bool {
        let text = try call("INFO", timeoutMilliseconds: timeoutMilliseconds).text ?? ""
        return text.split(whereSeparator: \.isNewline).contains { lines.contains(String($0)) }
    }
}
