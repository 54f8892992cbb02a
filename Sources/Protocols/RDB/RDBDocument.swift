/// A JSON document in a dump: a value of the module type ReJSON-RL.
///
///     value = module id, 5, the JSON text as a string, 0
///
/// The id spells the type's name in its high 54 bits, and has the version of the encoding in the rest. Redis up to 8.6 and
/// Valkey write version 3. Redis 8.8 writes version 4, in which the string is a `BinaryDocument`.
import A2Base

public enum RDBDocument {
    static let moduleID: UInt64 = 0x45E2_5238_DF91_2C03
    static let binaryModuleID = moduleID + 1
    static let stringMarker = 5
    static let endMarker = 0

    /// Whether the module id is that of ReJSON-RL, in any version of its encoding.
    static func isDocument(moduleID other: UInt64) -> Bool { other >> 10 == moduleID >> 10 }

    static func append(_ text: ByteView, to output: inout ByteBuffer) {
        RDBString.append(length: Int(moduleID), to: &output)
        RDBString.append(length: stringMarker, to: &output)
        RDBString.append(text, to: &output)
        RDBString.append(length: endMarker, to: &output)
    }

    /// Whether a DUMP payload holds a JSON document in an encoding that a2 cannot read, so that it has to be fetched
    /// with JSON.GET.
    public static func hasUnknownEncoding(payload: ByteView) -> Bool {
        var reader = ByteReader(payload)
        guard reader.byte() == 7, let id = RDBString.readLength(&reader).map(UInt64.init) else { return false }
        return isDocument(moduleID: id) && id != moduleID && id != binaryModuleID
    }
}
