/// The environment's settings for tests that can run longer.
import Foundation

func environmentNumber(_ name: String) -> Int? { ProcessInfo.processInfo.environment[name].flatMap { Int($0) } }
