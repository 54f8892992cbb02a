/// The table of modules in Package.swift.

struct PackageLayout {
    struct Module {
        /// The name of its folder. Libraries are imported with the prefix A2.
        let name: String
        /// From the project's root.
        let path: String
        let isC: Bool
        let isPure: Bool
        let uses: [String]
        let line: Int
    }

    private(set) var modules: [Module] = []
    let file: SourceFile

    init(_ file: SourceFile) {
        self.file = file
        let roots = [
            "c": "Sources", "swift": "Sources", "executable": "Sources", "testC": "Tests", "testLibrary": "Tests",
            "tests": "Tests", "fuzzer": "Tests",
        ]
        let tokens = file.tokens
        for index in tokens.indices.dropLast(2) where tokens[index + 1].isSign("(") {
            guard let root = roots[tokens[index].text], tokens[index + 2].kind == .literal else { continue }
            let path = "\(root)/\(tokens[index + 2].text)"
            let row = tokens[index...].prefix { !$0.isSign(")") }
            let uses = row.drop { !$0.isWord("uses") }.prefix { !$0.isSign("]") }.filter { $0.kind == .literal }
            modules.append(
                Module(
                    name: String(path.split(separator: "/").last ?? ""), path: path,
                    isC: ["c", "testC"].contains(tokens[index].text),
                    isPure: row.contains { $0.isWord("pure") }, uses: uses.map(\.text), line: tokens[index].line))
        }
    }

    func module(named name: String) -> Module? { modules.first { $0.name == name } }

    func module(of file: SourceFile) -> Module? { modules.first { file.path.hasPrefix($0.path + "/") } }

    /// The modules that it uses, and the Swift modules below these.
    func importable(by module: Module) -> Set<String> {
        var reached = Set(module.uses)
        for other in modules.reversed() where reached.contains(other.name) { reached.formUnion(other.uses) }
        return reached.subtracting(modules.filter(\.isC).map(\.name)).union(module.uses)
    }
}
