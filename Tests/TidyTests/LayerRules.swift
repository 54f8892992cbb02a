/// The imports that Package.swift allows, and the language features that pure modules must not use.

struct LayerRules {
    let layout: PackageLayout

    /// Checks that each row uses only earlier ones, and a pure module only pure ones.
    func checkPackage() -> [Violation] {
        layout.modules.enumerated().flatMap { index, module in
            module.uses.compactMap { name in
                guard let used = layout.modules[..<index].first(where: { $0.name == name }) else {
                    return Violation(layout.file, module.line, "\(module.name) uses \(name), which is no earlier row")
                }
                guard module.isPure, !used.isPure else { return nil }
                return Violation(layout.file, module.line, "\(module.name) is pure, but uses \(name)")
            }
        }
    }

    func check(_ file: SourceFile) -> [Violation] {
        guard let module = layout.module(of: file) else {
            return [Violation(file, 1, "the file belongs to no module of Package.swift")]
        }
        return checkImports(file, module) + (module.isPure ? checkDeterminism(file) : [])
    }

    private func checkImports(_ file: SourceFile, _ module: PackageLayout.Module) -> [Violation] {
        var allowed = layout.importable(by: module).map { "A2" + $0 } + ["Synchronization"]
        if file.isTest { allowed += ["Glibc", "Foundation", "Testing"] }
        if module.name == "OS" { allowed.append("Glibc") }
        return Self.imports(of: file).filter { !allowed.contains($0.module) }.map {
            Violation(file, $0.line, "\(module.name) may not import \($0.module)")
        }
    }

    /// `import X`, `@testable import X`, `public import X`, `import struct X.Y`.
    static func imports(of file: SourceFile) -> [(module: String, line: Int)] {
        let kinds: Set<String> = ["struct", "class", "enum", "protocol", "func", "var", "let", "typealias"]
        var imports: [(module: String, line: Int)] = []
        for index in file.tokens.indices.dropLast() where file.tokens[index].isWord("import") {
            let isKind = kinds.contains(file.tokens[index + 1].text) && index + 2 < file.tokens.count
            imports.append((file.tokens[index + (isKind ? 2 : 1)].text, file.tokens[index].line))
        }
        return imports
    }

    private func checkDeterminism(_ file: SourceFile) -> [Violation] {
        var found: [Violation] = []
        for (index, token) in file.tokens.enumerated() where token.kind == .word {
            // A member or a label may have such a name.
            let isMember = index > 0 && file.tokens[index - 1].isSign(".") && !token.followsSpace
            let next = index + 1 < file.tokens.count ? file.tokens[index + 1] : nil
            if isMember || next?.isSign(":") == true { continue }
            switch token.text {
            case "async", "await": found.append(Violation(file, token.line, "'\(token.text)' in a pure module"))
            case "any" where next?.kind == .word || next?.isSign("(") == true || next?.isSign("~") == true:
                found.append(Violation(file, token.line, "an existential in a pure module"))
            case "package": found.append(Violation(file, token.line, "package access in a pure module"))
            default: break
            }
        }
        return found
    }
}
