/// ZADD GT and LT against concurrent writes of the same member.
import Testing

@Suite struct ScoreConflictTests {
    private static func story(_ name: String, _ steps: String, _ score: String) -> Story {
        Story(name, steps: "0 ZADD k 10 m 1 other; start; " + steps, question: "ZSCORE k m", answer: score)
    }

    static let stories = [
        story("GT ‖ GT keeps the highest", "0 ZADD k GT 900 m; 1 ZADD k GT 20 m", "900"),
        story("LT ‖ LT keeps the lowest", "0 ZADD k LT -inf m; 1 ZADD k LT 5 m", "-inf"),
        story("scores compare as numbers", "0 ZADD k GT 100.5 m; 1 ZADD k GT 99 m", "100.5"),
        story("a later plain ZADD wins", "0 ZADD k GT 900 m; 1 ZADD k 20 m", "20"),
        story("a later GT compares with a plain ZADD", "0 ZADD k 900 m; 1 ZADD k GT 20 m", "900"),
        story("the later of GT and LT decides", "0 ZADD k GT 900 m; 1 ZADD k LT 5 m", "5"),
        story("ZINCRBY adds to the highest", "0 ZADD k GT 900 m; 1 ZADD k GT 20 m; 1 ZINCRBY k 3 m", "903"),
        story("ZREM removes only the score it saw", "0 ZADD k GT 900 m; 1 ZADD k GT 20 m; 0 ZREM k m", "20"),
        story("a ZADD that saw both replaces them", "0 ZADD k GT 900 m; 1 ZADD k GT 20 m; sync; 1 ZADD k 7 m", "7"),
        story("three regions", "0 ZADD k GT 30 m; 2 ZADD k GT 900 m; 1 ZADD k GT 20 m", "900"),
        story("in a MULTI", "0 ZADD k GT 900 m; 1 MULTI; 1 ZADD k 15 m; 1 ZADD k GT 20 m 2 other; 1 EXEC", "900"),
        story(
            "the last ZADD of a MULTI decides", "0 ZADD k GT 900 m; 1 MULTI; 1 ZADD k GT 20 m; 1 ZADD k 15 m; 1 EXEC",
            "15"),
        story("in a script", "0 ZADD k GT 900 m; 1 EVAL redis.call('ZADD',KEYS[1],'GT',20,'m') 1 k", "900"),
        Story(
            "both make the key", steps: "0 ZADD k GT 900 m; 1 ZADD k GT 20 m 50 n", question: "ZRANGE k 0 -1",
            answer: "n m"),
    ]

    @Test("All members show the same score", arguments: stories, TimedConflictTests.sizes)
    func conflict(story: Story, members: Int) { story.check(members: members) }
}
