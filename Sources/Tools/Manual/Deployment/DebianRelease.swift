/// The Debian release for which `a2 generate` writes a package or an image.
import A2OS

public struct DebianRelease: Sendable {
    let number: Int
    public let glibcVersion: String
    let utf8procPackage: String

    /// The packages that the binary needs at run time, apart from those of the C and C++ runtimes. A test compares them
    /// with the headers that .ci/setup installs.
    public var libraryPackages: [String] {
        [
            "libcurl4", "libedit2", "libluajit-5.1-2", "liblzf1", "libnghttp2-14", "libssl3", "libstemmer0d",
            "liburing2",
            utf8procPackage, "libxxhash0", "libyaml-0-2", "libzstd1", "zlib1g",
        ]
    }

    static let bookworm = DebianRelease(number: 12, glibcVersion: "2.36", utf8procPackage: "libutf8proc2")
    static let trixie = DebianRelease(number: 13, glibcVersion: "2.41", utf8procPackage: "libutf8proc3")

    /// The release whose libraries this binary uses. It runs on no other, because their versions of utf8proc differ.
    public static var linked: DebianRelease {
        let maps = String(decoding: (try? Files.read("/proc/self/maps")) ?? [], as: UTF8.self)
        let hasNewerLibrary = maps.split(separator: "/").contains { $0.hasPrefix("libutf8proc.so.3") }
        return hasNewerLibrary ? .trixie : .bookworm
    }
}
