/// The commands for strings, documents, search, quotas, scripts, transactions, connections and keys of any type.
import A2Commands

public let keyRows: [[Command]] = [
    stringCommands, conditionalCommands, boundedIncrementCommands, multiStringCommands, stringRangeCommands,
    counterCommands, lcsCommands, bitmapCommands, bitfieldCommands, hyperLogLogCommands, keyCommands, sortCommands,
    expiryCommands, payloadCommands, migrateCommands, scanCommands, walkCommands, transactionCommands, scriptCommands,
    functionCommands, quotaCommands, spendingCommands, documentCommands, documentReadingCommands, documentEditCommands,
    indexCommands, queryCommands, dictionaryCommands, connectionCommands, clientCommands, tokenCommands,
    versionCommands,
]
