/// The commands of operators and tools.
import A2Commands

public let adminRows: [[Command]] = [
    serverCommands, persistenceCommands, introspectionCommands, diagnosticCommands, profilingCommands,
    configurationCommands, infoCommands, accessCommands, historyCommands, healthCommands, conflictCommands,
    peerCommands, disputeCommands, formatCommands, placementCommands, invitationCommands, recordCommands,
    metricsCommands, keyspaceCommands, replicationCommands, migrationCommands, relayCommands, a2Commands,
    digestCommands, clusterCommands, debugCommands, memoryCommands,
]
