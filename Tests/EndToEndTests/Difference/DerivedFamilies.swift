/// Geo commands, HyperLogLogs and SORT: the commands that are built on other types.
import A2Base

let geoFamilies: [CommandFamily] = [
    .exact(20) { $0.placing() },
    .exact(4) { words("GEOPOS") + [$0.map()] + $0.places(3) },
    .exact(8) { words("GEODIST") + [$0.map(), $0.place(), $0.place()] + $0.unit() },
    .exact(4) { words("GEOHASH") + [$0.map()] + $0.places(3) },
    .exact(40) { words("GEOSEARCH") + [$0.map()] + $0.search() },
    .exact(12) { words("GEOSEARCHSTORE") + [$0.map(), $0.map()] + $0.search() },
    .exact(12) { $0.radius() },
]

let estimateFamilies: [CommandFamily] = [
    .exact(24) { words("PFADD") + [$0.sketch()] + $0.visitors() },
    .exact(10) { words("PFCOUNT") + $0.sketches() },
    .exact(8) { words("PFMERGE") + $0.sketches() },
    .exact(2) { words($0.choose(["PFADD", "PFCOUNT", "PFMERGE"])) + [$0.key(), $0.sketch()] },
    .exact(1) { words("PFDEBUG nosuch") + [$0.sketch()] },
]

let sortFamilies: [CommandFamily] = [
    .unchanged(24) { words($0.choose(["SORT", "SORT", "SORT_RO"])) + [$0.key()] + $0.sorting() }
]

extension CommandGenerator {
    fileprivate mutating func map() -> [UInt8] { chance(95) ? Array(choose(["{map}1", "{map}2"]).utf8) : key() }

    fileprivate mutating func place() -> [UInt8] { Array(choose(["a", "b", "c", "d", "e", "f", "nosuch"]).utf8) }

    fileprivate mutating func places(_ limit: Int) -> Command { (0..<random.below(limit + 1)).map { _ in place() } }

    /// Near each other, or anywhere, or outside.
    private mutating func coordinates() -> Command {
        if chance(3) {
            return words(choose(["181 0", "0 86", "x 1", "nan 1", "-180 -85.05112878", "180 85.05112878"]))
        }
        let (longitude, latitude) =
            chance(60)
            ? (13 + Double(random.below(10_000)) / 5000, 38 + Double(random.below(10_000)) / 5000)
            : (Double(random.below(360_000)) / 1000 - 180, Double(random.below(170_000)) / 1000 - 85)
        return ["\(longitude)", "\(latitude)"].map { Array($0.utf8) }
    }

    fileprivate mutating func unit() -> Command { words(choose(["", "m", "km", "FT", "mi", "m", "km", "parsec"])) }

    fileprivate mutating func placing() -> Command {
        let options = chance(15) ? words(choose(["NX", "XX", "CH", "NX CH", "XX NX"])) : []
        return words("GEOADD") + [map()] + options
            + (0..<1 + random.below(3)).flatMap { _ in coordinates() + [place()] }
    }

    private mutating func size() -> [UInt8] {
        chance(3) ? Array(choose(["-1", "x", "0"]).utf8) : number(1 << random.below(15) + random.below(100))
    }

    private mutating func extras() -> [Command] {
        var extras: [Command] = []
        for word in ["WITHCOORD", "WITHDIST", "WITHHASH"] where chance(30) { extras.append(words(word)) }
        return extras
    }

    /// Always asks for ASC or DESC, because otherwise the order of results from neighbouring cells is unspecified.
    private mutating func order() -> [Command] {
        [words(choose(["ASC", "DESC"]))]
            + (chance(30) ? [words(choose(["COUNT 1", "COUNT 3", "COUNT 0", "COUNT"]))] : [])
    }

    fileprivate mutating func search() -> Command {
        let from = chance(40) ? words("FROMMEMBER") + [place()] : words("FROMLONLAT") + coordinates()
        let by = chance(50) ? words("BYRADIUS") + [size()] : words("BYBOX") + [size(), size()]
        return shuffled([from, by + unit()] + order() + (chance(70) ? extras() : [words("STOREDIST")]))
    }

    fileprivate mutating func radius() -> Command {
        let isNamed = chance(50)
        let isStored = chance(25)
        return words((isNamed ? "GEORADIUSBYMEMBER" : "GEORADIUS") + (isStored || chance(50) ? "" : "_RO")) + [map()]
            + (isNamed ? [place()] : coordinates()) + [size()] + unit()
            + shuffled(order() + (isStored ? [words(choose(["STORE", "STOREDIST"])) + [map()]] : extras()))
    }

    fileprivate mutating func sketch() -> [UInt8] { Array("{sketch}\(random.below(4))".utf8) }

    fileprivate mutating func sketches() -> Command { (0..<1 + random.below(3)).map { _ in sketch() } }

    fileprivate mutating func visitors() -> Command {
        (0..<random.below(chance(10) ? 2000 : 5)).map { _ in number(random.below(20_000)) }
    }

    fileprivate mutating func sorting() -> Command {
        var options: [Command] = []
        // Redis leaves the order free among the elements that have no value under ALPHA.
        if chance(50) {
            options.append(words("ALPHA"))
            if chance(40) { options.append(words("STORE") + [key()]) }
        } else {
            options.append(words(choose(["", "BY k*", "BY k*->a", "BY {tag}*"])))
        }
        if chance(40) { options.append(words(choose(["ASC", "DESC", "desc"]))) }
        if chance(30) {
            options.append(words(choose(["LIMIT 0 2", "LIMIT 1 100", "LIMIT -1 -1", "LIMIT 5 0", "LIMIT x 1"])))
        }
        for _ in 0..<random.below(3) where chance(40) {
            options.append(words(choose(["GET k*", "GET #", "GET k*->1"])))
        }
        return shuffled(options)
    }
}
