/// The dump form that Redis 8.8 writes for JSON. The values are examples of RFC 8949 and RFC 8746.
import A2Base
import Testing

@testable import A2RDB

@Suite struct BinaryDocumentTests {
    private func text(_ hexadecimal: String) -> String? {
        ([UInt8](hexadecimal: hexadecimal) ?? []).withView { BinaryDocument.text(of: $0)?.view.string }
    }

    @Test(arguments: [
        ("a26161016162820203", #"{"a":1,"b":[2,3]}"#), ("83f4f5f6", "[false,true,null]"), ("3903e7", "-1000"),
        ("1bffffffffffffffff", "18446744073709551615"), ("f93e00", "1.5"), ("fa47c35000", "100000.0"),
        ("fb3ff199999999999a", "1.1"), ("63220a61", #""\u0022\u000aa""#), ("d84842ff01", "[-1,1]"),
        ("d8454401000001", "[1,256]"), ("d85544cdcccc3d", "[0.1]"), ("da0001000042c03f", "[1.5]"),
    ])
    func values(hexadecimal: String, expected: String) { #expect(text(hexadecimal) == expected) }

    @Test(arguments: [
        "", "0000", "9bffffffffffffffff", "7bffffffffffffffff", "a10101", "9f01ff", "d8454101", "c000",
        String(repeating: "81", count: 200) + "00",
    ])
    func malformed(hexadecimal: String) { #expect(text(hexadecimal) == nil) }
}
