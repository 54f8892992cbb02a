/// Edits of one user on two sides of a cut, and what every node shows afterwards.

public enum UserConflicts {
    private static let before = "on >old ~a* +get +del"
    private static let allowed = "OK"
    private static let denied = "User"

    /// `U` stands for the user. Only the first word of each reply is compared.
    private static let rows: [(left: String, right: String, answers: KeyValuePairs<String, String>)] = [
        ("DELUSER U", "SETUSER U on >new +set", ["AUTH U new": "WRONGPASS", "ACL DRYRUN U GET a": "ERR"]),
        ("DELUSER U; SETUSER U on >new", "SETUSER U >evil", ["AUTH U evil": "WRONGPASS", "AUTH U new": "OK"]),
        ("SETUSER default resetchannels", "SETUSER default -keys", ["ACL DRYRUN default PUBLISH c m": denied]),
        ("SETUSER U resetkeys", "SETUSER U ~*", ["ACL DRYRUN U GET a": denied]),
        ("SETUSER U off", "SETUSER U on", ["AUTH U old": "WRONGPASS"]),
        (
            "SETUSER U -get", "SETUSER U +set",
            ["ACL DRYRUN U GET a": denied, "ACL DRYRUN U SET a 1": denied, "ACL DRYRUN U DEL a": allowed]
        ),
        (
            "SETUSER U >new <old", "SETUSER U +set",
            ["AUTH U old": "WRONGPASS", "AUTH U new": "OK", "ACL DRYRUN U SET a 1": allowed]
        ),
        ("SETUSER U resetpass", "SETUSER U >new", ["AUTH U old": "WRONGPASS", "AUTH U new": "OK"]),
        ("SETUSER U resetpass", "SETUSER U nopass", ["AUTH U old": "WRONGPASS"]),
        ("SETUSER U <old", "SETUSER U nopass", ["AUTH U old": "WRONGPASS"]),
        ("SETUSER U clearselectors", "SETUSER U (+get ~b)", ["ACL DRYRUN U GET b": denied]),
        ("SETUSER U resetkeys", "SETUSER U ~b", ["ACL DRYRUN U GET a": denied, "ACL DRYRUN U GET b": allowed]),
        // A provisioning tool repeats all rules of a user.
        (
            "SETUSER U <old >new", "SETUSER U reset " + before,
            ["AUTH U old": "WRONGPASS", "AUTH U new": "OK", "ACL DRYRUN U GET a": allowed]
        ),
        ("SETUSER U resetpass", "SETUSER U reset " + before, ["AUTH U old": "WRONGPASS"]),
        ("SETUSER U resetkeys", "SETUSER U reset " + before, ["AUTH U old": "OK", "ACL DRYRUN U GET a": denied]),
        ("SETUSER U reset " + before, "SETUSER U nopass", ["AUTH U guess": "WRONGPASS"]),
        ("SETUSER U reset " + before, "SETUSER U ~*", ["ACL DRYRUN U GET a": allowed, "ACL DRYRUN U GET b": denied]),
        (
            "SETUSER U ~*; SETUSER U resetkeys ~b", "SETUSER U reset " + before,
            ["ACL DRYRUN U GET a": denied, "ACL DRYRUN U GET b": allowed]
        ),
        (
            "SETUSER U +publish &c; SETUSER U &* ~*", "SETUSER U >new",
            ["ACL DRYRUN U PUBLISH d m": allowed, "ACL DRYRUN U GET b": allowed]
        ),
        (
            "SETUSER U +select +config", "SETUSER U +select|0 +config|get",
            [
                "ACL DRYRUN U SELECT 0": allowed, "ACL DRYRUN U SELECT 1": denied, "ACL DRYRUN U CONFIG GET a": allowed,
                "ACL DRYRUN U CONFIG SET a b": denied,
            ]
        ),
    ]

    /// `run` uses a new client each time. `setLinks` cuts node 0 off from the others, or reconnects it and waits for
    /// replication.
    public static func failures(
        nodes: Int, run: (_ node: Int, _ command: [String]) throws -> [String], setLinks: (_ areUp: Bool) throws -> Void
    ) rethrows -> [String] {
        func words(_ line: String, _ row: Int) -> [String] {
            line.split(separator: " ").map { $0 == "U" ? "u\(row)" : String($0) }
        }
        for row in rows.indices { _ = try run(0, words("ACL SETUSER U " + before, row)) }
        try setLinks(true)
        try setLinks(false)
        // The side that grants is the later one.
        for row in rows.indices {
            for edit in rows[row].left.split(separator: ";") { _ = try run(0, words("ACL " + edit, row)) }
        }
        for row in rows.indices { _ = try run(1, words("ACL " + rows[row].right, row)) }
        try setLinks(true)
        var failures: [String] = []
        for node in 0..<nodes {
            for row in rows.indices {
                for (question, answer) in rows[row].answers {
                    let got = try run(node, words(question, row)).joined()
                    if !got.hasPrefix(answer) {
                        failures.append("\(rows[row].left) ‖ \(rows[row].right): \(question) on \(node) is \(got)")
                    }
                }
            }
        }
        return failures
    }
}
