/// Gives the command table its rows. No module imports this one: a program that runs commands only links it.
import A2AdminCommands
import A2CollectionCommands
import A2Commands
import A2KeyCommands

@_silgen_name("a2_command_rows")
public func allCommandRows() -> [Command] { Array((keyRows + collectionRows + adminRows).joined()) }
