/// The tier of a server, from its settings.
import A2Base
import A2OS
import A2Options
import A2Tier

extension Tier {
    /// Nil without tier-dir. Call after the data directory is opened, because the tier may be inside it.
    public static func open(_ settings: Settings, spillsAll: Bool, _ logger: Logger) throws(SettingsError) -> Tier? {
        guard settings.hasTier else { return nil }
        var configuration = Configuration(
            directory: settings.text(.tierDir),
            fingerprintKey: Array(settings.text(.cluster).utf8).withView { Fingerprint.key(named: $0) })
        if settings.integer(.tierSize) > 0 { configuration.bytesMax = settings.integer(.tierSize) }
        configuration.reservedBytes = 16 * settings.integer(.logSegmentBytes)
        configuration.spillsAll = spillsAll
        do throws(TierFailure) {
            return try Tier(configuration) { failure in
                logger.error(
                    "the tier has failed: exiting, because a value that cannot be read must not look like a missing key; check its disk, then restart the node, which fills the tier again from its snapshot and log",
                    ["reason": .text(failure.description)])
                ProcessEnd.now(ExitStatus.negative)
            }
        } catch { throw SettingsError(place: Option.tierDir.name, message: error.description) }
    }
}

extension Launch {
    /// Throws if a file cannot be created in tier-dir. This is for a check of the configuration, which may run beside
    /// the node and so cannot open the tier itself.
    public func checkTierDirectory() throws(SettingsError) {
        guard settings.hasTier else { return }
        // A start creates the directory, and before that the data directory.
        var directory = settings.text(.tierDir)
        if Files.permissions(directory) == nil { directory = Files.directory(of: directory) }
        if Files.permissions(directory) == nil, directory == settings.text(.dataDir) { return }
        let path = directory + "/check-\(Entropy.seed).tmp"
        let file = RawFile.open(path, for: .writingOrCreating, permissions: 0o600)
        guard file >= 0 else {
            throw SettingsError(
                place: Option.tierDir.name, message: "cannot write to \(directory): \(RawFile.reason(-file))")
        }
        RawFile.close(file)
        _ = RawFile.remove(path)
    }
}

extension Settings {
    public var hasTier: Bool { !text(.tierDir).isEmpty }

    public func checkTier() throws(SettingsError) {
        guard hasTier else {
            if integer(.tierSize) == 0 { return }
            throw SettingsError(place: Option.tierSize.name, message: "requires tier-dir")
        }
        if flag(.ephemeral) {
            throw SettingsError(
                place: Option.tierDir.name,
                message: "cannot be combined with ephemeral, because only the data directory can replace a damaged tier"
            )
        }
        if source(of: .maxmemory) != .standard, self[.maxmemory] == .integer(0) {
            throw SettingsError(place: Option.tierDir.name, message: "requires a maxmemory above 0")
        }
        if 1..<Tier.bytesMin ~= integer(.tierSize) {
            throw SettingsError(place: Option.tierSize.name, message: "must be at least 4mb")
        }
    }
}
