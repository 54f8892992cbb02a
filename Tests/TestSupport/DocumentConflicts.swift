/// The conflicts of JSON documents. Node 1 writes first.

extension Conflict {
    static let documents = replacedValues + editedContainers + createdByPatches + editedScalars

    /// `result` is nil if the key does not exist in the end.
    private static func document(_ name: String, from before: String?, _ steps: [String], _ result: String?) -> Conflict
    {
        Conflict(
            "JSON: " + name, before: before.map { ["JSON.SET k $ \($0)"] } ?? [], steps,
            shows: result.map { ["JSON.GET k": $0, "EXISTS k": "1"] } ?? ["EXISTS k": "0", "TYPE k": "none"])
    }

    private static let replacedValues = [
        document(
            "an object ‖ an array in one place", from: "{}",
            [#"1 JSON.SET k $.a {"x":1}"#, "2 JSON.SET k $.a [1]", "1 JSON.SET k $.a.y 2"], #"{"a":[1]}"#),
        document(
            "two new documents", from: nil, [#"1 JSON.SET k $ {"a":1}"#, #"2 JSON.SET k $ {"b":2}"#], #"{"b":2}"#),
        document(
            "a new root ‖ an edit", from: #"{"f":1}"#, [#"1 JSON.SET k $ {"f":1,"g":2}"#, "2 JSON.SET k $.f 3"],
            #"{"f":1,"g":2}"#),
        document("DEL ‖ a new root", from: #"{"f":1}"#, ["1 DEL k", #"2 JSON.SET k $ {"g":2}"#], #"{"g":2}"#),
        document("DEL ‖ an edit", from: #"{"f":1}"#, ["1 DEL k", "2 JSON.SET k $.f 3"], nil),
        document(
            "one member twice", from: #"{"f":"a"}"#, [#"1 JSON.SET k $.f "b""#, #"2 JSON.SET k $.f "c""#], #"{"f":"c"}"#
        ),
        document("JSON.DEL ‖ JSON.SET", from: #"{"n":10}"#, ["1 JSON.DEL k $.n", "2 JSON.SET k $.n 5"], #"{"n":5}"#),
        document(
            "one template, and the edits of each", from: nil,
            [
                #"1 JSON.SET k $ {"items":[],"n":0} NX"#, "1 JSON.ARRAPPEND k $.items 1", "1 JSON.NUMINCRBY k $.n 1",
                #"2 JSON.SET k $ {"items":[],"n":0} NX"#, "2 JSON.ARRAPPEND k $.items 2", "2 JSON.NUMINCRBY k $.n 2",
            ], #"{"items":[1,2],"n":3}"#),
    ]

    private static let editedContainers = [
        document(
            "a new member ‖ a new object", from: #"{"c":{"blue":1}}"#,
            ["1 JSON.SET k $.c.red 2", "2 JSON.SET k $.c {}", "2 JSON.SET k $.c.green 3"], #"{"c":{"green":3}}"#),
        document(
            "a new member ‖ CLEAR", from: #"{"c":{"blue":1}}"#,
            ["1 JSON.SET k $.c.red 2", "2 JSON.CLEAR k $.c", "2 JSON.SET k $.c.green 3"],
            #"{"c":{"red":2,"green":3}}"#),
        document(
            "inserts around a pop", from: #"["a","b","c"]"#,
            [
                "1 JSON.ARRPOP k $ 1", #"1 JSON.ARRINSERT k $ 1 "x""#, #"2 JSON.ARRINSERT k $ 0 "y""#,
                #"2 JSON.ARRINSERT k $ 2 "z""#,
            ], #"["y","a","z","x","c"]"#),
        document(
            "a pop ‖ an edit in its element", from: #"[{"done":false}]"#,
            ["1 JSON.ARRPOP k", "2 JSON.SET k $[0].done true"],
            "[]"),
        document(
            "appends", from: "[]",
            [
                #"1 JSON.ARRAPPEND k $ "eggs""#, #"2 JSON.ARRAPPEND k $ "milk""#, #"1 JSON.ARRAPPEND k $ "ham""#,
                #"2 JSON.ARRAPPEND k $ "flour""#,
            ], #"["eggs","milk","ham","flour"]"#),
        document(
            "a pop ‖ a new value of its element", from: "[1,2]", ["1 JSON.ARRPOP k $ 0", "2 JSON.SET k $[0] 5"], "[2]"),
        document(
            "patches of different members", from: #"{"a":{"b":1,"c":2}}"#,
            [#"1 JSON.MERGE k $ {"a":{"b":null}}"#, #"2 JSON.MERGE k $ {"a":{"c":3},"d":4}"#], #"{"a":{"c":3},"d":4}"#),
    ]

    private static let createdByPatches = [
        document(
            "patches of a new key", from: nil,
            [#"1 JSON.MERGE k $ {"b":1,"o":{"x":1}}"#, #"2 JSON.MERGE k $ {"o":{"y":2},"a":2}"#],
            #"{"b":1,"o":{"x":1,"y":2},"a":2}"#),
        document(
            "patches of a new object, by member and by path", from: "{}",
            [#"1 JSON.MERGE k $ {"o":{"x":1,"z":null}}"#, #"2 JSON.MERGE k $.o {"y":2}"#], #"{"o":{"x":1,"y":2}}"#),
        document(
            "patches of a value that is no object", from: #"{"o":null,"a":[1]}"#,
            [
                #"1 JSON.MERGE k $ {"o":{"x":1}}"#, #"1 JSON.MERGE k $.a[0] {"x":1}"#, #"2 JSON.MERGE k $.o {"y":2}"#,
                #"2 JSON.MERGE k $.a[0] {"y":2}"#,
            ], #"{"o":{"x":1,"y":2},"a":[{"x":1,"y":2}]}"#),
        document(
            "patches of a root that is no object", from: "1",
            [#"1 JSON.MERGE k $ {"x":1}"#, #"2 JSON.MERGE k $ {"y":2}"#], #"{"x":1,"y":2}"#),
        document(
            "a patch, its removal and another patch", from: "{}",
            [
                #"1 JSON.MERGE k $ {"o":{"x":1}}"#, #"1 JSON.MERGE k $ {"o":null}"#, #"1 JSON.MERGE k $ {"o":{"y":2}}"#,
                #"2 JSON.MERGE k $ {"o":{"z":3}}"#,
            ], #"{"o":{"y":2,"z":3}}"#),
    ]

    private static let editedScalars = [
        document(
            "increments", from: #"{"n":10}"#, ["1 JSON.NUMINCRBY k $.n 1", "2 JSON.NUMINCRBY k $.n 2"], #"{"n":13}"#),
        document(
            "JSON.SET ‖ an increment", from: #"{"n":10}"#, ["1 JSON.SET k $.n 50", "2 JSON.NUMINCRBY k $.n 2"],
            #"{"n":50}"#),
        document(
            "increments by doubles", from: "[1,0.1]",
            ["1 JSON.NUMINCRBY k $[*] 0.5", "2 JSON.NUMINCRBY k $[*] 1.5"], "[3.0,2.1]"),
        document(
            "increments that return to about zero", from: "0",
            ["19.99", "5.01", "-5.01", "-19.99"].map { "1 JSON.NUMINCRBY k $ " + $0 } + ["2 JSON.NUMINCRBY k $ 100"],
            "100.0"),
        document(
            "small increments", from: "0",
            [
                "1 JSON.NUMINCRBY k $ 1e-20", "1 JSON.NUMINCRBY k $ 1e-9", "1 JSON.NUMINCRBY k $ 2e-9",
                "2 JSON.NUMINCRBY k $ 1",
            ], "1.000000003"),
        document("suffixes", from: #""a""#, [#"1 JSON.STRAPPEND k $ "b""#, #"2 JSON.STRAPPEND k $ "c""#], #""abc""#),
    ]
}
