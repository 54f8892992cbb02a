/// Managing a whole cluster from one machine. The nightly step `fleet` has the slower scenarios of these scripts.
import Testing

extension EndToEnd {
    @Suite struct Fleet {
        @Test(
            "One command reaches every node",
            arguments: ["revocation", "revoked_member", "missed_rotations", "settings_and_audit", "remote_undo"])
        func steps(name: String) throws { try runSteps(name, of: "fleet.py") }

        @Test(
            "Certificates keep working as a cluster ages",
            arguments: [
                "long_lineage", "expired_while_away", "rotation_after_expiry", "expiry_in_overlap",
                "expired_authority", "expiry_metric",
            ])
        func ageing(name: String) throws { try runSteps(name, of: "fleet.py") }

        @Test("A backup restores a moment, and a damaged one writes nothing")
        func backup() throws { try runSteps("directory", of: "backups.py") }

        @Test("A role gives the login to S3, only if it is configured, and its keys are renewed")
        func roles() throws { try runSteps("roles", of: "backups.py") }

        @Test("Whoever writes to a store reaches nothing outside it", arguments: ["planted_links", "planted_names"])
        func untrustedStore(name: String) throws { try runSteps(name, of: "backups.py") }

        @Test(
            "--force keeps the old state until the new one is complete", arguments: ["forced_restore", "forced_setup"])
        func forced(name: String) throws { try runSteps(name, of: "backups.py") }

        @Test("Retention keeps the last intact backup if a later one has lost an object")
        func lostFull() throws { try runSteps("lost_full", of: "backups.py") }

        @Test("prune --all finishes an interrupted prune")
        func resumedPrune() throws { try runSteps("resumed_prune", of: "backups.py") }

        @Test("A backup that the store has dropped fails, and is not repeated at once")
        func droppedUploads() throws { try runSteps("dropped_uploads", of: "backups.py") }

        @Test("A backup claims no time that a member later shows to be lost")
        func lateRollback() throws { try runSteps("late_rollback", of: "backups.py") }

        @Test("A restore fails if its target evicts keys")
        func smallTarget() throws { try runSteps("small_target", of: "backups.py") }
    }
}
