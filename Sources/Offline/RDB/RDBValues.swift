/// Reads the values of a dump that a2 supports, and skips the others.
import Base
import CRDT
import Commands
import RDB

extension RDBReader {
    func readValue(_ type: UInt8) throws(ToolFailure) -> RDBItem {
        if let form = RDBCollectionForm(type, isValkey: isValkey) { return try readCollection(form) }
        switch type {
        case 0:
            value.removeAll()
            try readString(into: &value)
            return .string
        case 7:
            _ = try length()
            try skipModuleValues()
            return .skipped("module value")
        case 22:
            // From a Redis 7.4 release candidate, like the next type.
            try repeated(try length()) { () throws(ToolFailure) in
                _ = try length()
                try skipString()
                try skipString()
            }
            return .skipped("hash")
        case 23 where !isValkey: return try skipBlob("hash")
        default: throw damaged("a value of type \(type), which this build does not know")
        }
    }

    private func readCollection(_ form: RDBCollectionForm) throws(ToolFailure) -> RDBItem {
        parts.removeAll()
        let isWhole = try form.read(into: &parts) { () throws(ToolFailure) in
            try bounded(try length(), "a count of elements")
        } string: { (part) throws(ToolFailure) in
            try readString(into: &part)
        } bytes: { (count, part) throws(ToolFailure) in
            try source.read(count, into: &part)
        }
        guard isWhole else { throw damaged("a \(form.type.name) with an invalid packed encoding") }
        // Redis does not load one either.
        return parts.count > 0
            ? .collection(form.type, partsPerElement: form.partsPerElement) : .skipped("empty \(form.type.name)")
    }

    /// The count is untrusted, but each round reads at least a byte, so the input bounds it.
    private func repeated(_ count: UInt64, _ body: () throws(ToolFailure) -> Void) throws(ToolFailure) {
        var left = count
        while left > 0 {
            try body()
            left -= 1
        }
    }

    private func skipBlob(_ name: String) throws(ToolFailure) -> RDBItem {
        try skipString()
        return .skipped(name)
    }

    /// Skips a module's values up to their end marker.
    func skipModuleValues() throws(ToolFailure) {
        while true {
            switch try length() {
            case 0: return
            case 1, 2: _ = try length()
            case 3: try source.skip(4)
            case 4: try source.skip(8)
            case 5: try skipString()
            case let code: throw damaged("a module's value of unknown kind \(code)")
            }
        }
    }

}
