/// The commands for hashes, lists, sets, sorted sets, streams and channels.
import A2Commands

public let collectionRows: [[Command]] = [
    setCommands, setRandomCommands, setAlgebraCommands, hashCommands, fieldExpiryCommands, hashReadingCommands,
    listCommands, listSearchCommands, listMoveCommands, sortedSetCommands, sortedSetRangeCommands, sortedSetPopCommands,
    sortedSetAlgebraCommands, geoCommands, geoSearchCommands, elementScanCommands, blockingCommands, pubSubCommands,
    streamCommands, streamReadCommands, groupCommands, pendingCommands, idempotenceCommands, streamInfoCommands,
]
