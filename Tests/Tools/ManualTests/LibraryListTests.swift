/// The image and the Debian package install the libraries whose headers the build needs.
import A2TestSupport
import Foundation
import Testing

@testable import A2Manual

@Suite struct LibraryListTests {
    @Test(".ci/setup installs the headers of exactly the libraries that are shipped", .blocking)
    func matchesSetup() throws {
        let setup = URL(fileURLWithPath: #filePath).appendingPathComponent("../../../../.ci/setup").standardized.path
        let headers = try ChildProcess.run("/bin/bash", [setup, "list"]).output.split(separator: "\n")
        // The name of a library's package is that of its headers, with a version in place of the suffix.
        let stems = headers.map { $0.replacing("-openssl-dev", with: "").replacing("-dev", with: "") }.sorted()
        for release in [DebianRelease.bookworm, .trixie] {
            let packages = release.libraryPackages.sorted()
            #expect(packages.elementsEqual(stems) { $0.hasPrefix($1) }, "\(packages) against \(stems)")
        }
    }
}
