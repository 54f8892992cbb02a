/// The values of one field of one document, checked against the field's type.
import A2Base

/// The value of a document at a field's identifier. A hash has only strings.
public enum StoredValue {
    case string([UInt8])
    case number(Double)
    case boolean(Bool)
    case array([StoredValue])
    case null, object
}

enum FieldContent {
    case strings([[UInt8]])
    case numbers([Double])
    case places([Coordinates])
    case vectors([Vector], VectorFormat)

    /// Fails for a value of the wrong type or form, such as a text in a numeric field or a vector of the wrong length.
    /// As in Redis, the whole document is then left out.
    init(_ matches: [StoredValue], for field: Field, in keyType: Schema.KeyType) throws(SearchError) {
        if let format = field.vectorFormat {
            self = .vectors(try Self.components(of: matches, format, in: keyType).map { Vector($0, format) }, format)
            return
        }
        var strings: [[UInt8]] = []
        var numbers: [Double] = []
        for value in Self.flattened(matches) {
            switch value {
            case .null: break
            case .string(let text) where field.isNumeric && keyType == .hash:
                guard let number = text.number else { throw SearchError("Invalid numeric value: '\(text.shown)'") }
                numbers.append(number)
            case .number(let number) where field.isNumeric: numbers.append(number)
            case .string(let text) where !field.isNumeric: strings.append(text)
            case .boolean(let isTrue) where field.isTag: strings.append(Array((isTrue ? "true" : "false").utf8))
            default: throw SearchError("Invalid JSON type for the field `\(field.name.shown)`")
            }
        }
        guard field.isGeo else {
            self = field.isNumeric ? .numbers(numbers) : .strings(strings)
            return
        }
        let places = strings.compactMap(Coordinates.init(text:))
        guard places.count == strings.count else { throw SearchError("Invalid geo string") }
        self = .places(places)
    }

    private static func flattened(_ matches: [StoredValue]) -> [StoredValue] {
        if matches.count == 1, case .array(let elements) = matches[0] { elements } else { matches }
    }

    private static func components(of matches: [StoredValue], _ format: VectorFormat, in keyType: Schema.KeyType)
        throws(SearchError) -> [[Double]]
    {
        var vectors: [[Double]] = []
        var values = matches
        if case .array? = flattened(matches).first { values = flattened(matches) }
        for value in values {
            switch value {
            case .null: break
            case .string(let blob) where keyType == .hash:
                guard let components = format.components(of: blob) else {
                    throw SearchError(
                        "Could not add vector with blob size \(blob.count) (expected size \(format.blobBytes))")
                }
                vectors.append(components)
            case .array(let elements):
                let components = elements.compactMap { if case .number(let number) = $0 { number } else { nil } }
                guard components.count == elements.count, components.count == format.dimensions else {
                    throw SearchError("Invalid vector: expected \(format.dimensions) numbers")
                }
                vectors.append(components)
            default: throw SearchError("Invalid vector: expected an array")
            }
        }
        return vectors
    }
}
