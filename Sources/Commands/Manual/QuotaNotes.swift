/// The part of a2-replication(7) about quotas.
import Options

enum QuotaNotes {
    static var manual: String {
        ".Sh QUOTAS\n" + topics.map { ".Ss \($0.title)\n" + Mdoc.paragraphs($0.texts) }.joined()
            + ".Ss A shop and a login limiter\n"
            + Mdoc.paragraphs(["With redis-py. Its arguments are the ports of three nodes."])
            + ".Bd -literal\n\(example)\n.Ed\n"
    }

    private static let topics: [(title: String, texts: [String])] = [
        (
            "Rates and budgets",
            [
                "QUOTASET key 100 60 allows 100 tokens in every interval of 60 seconds, in all regions together. INCR takes one and "
                    + "returns what remains, or -1. With FIXED all tokens are back when the clock enters the next window, so twice the "
                    + "limit can pass around its edge. With BUCKET they come back evenly. QUOTAINCR and CL.THROTTLE make their quota on "
                    + "first use. Prefer them or QUOTATAKE: INCR and DECR on a node that has no such quota, or not yet, make a counter.",
                "A window of 0 makes a budget. DECR sells, or fails with EXHAUSTED. INCR puts back or restocks. The same QUOTASET "
                    + "again changes nothing. A higher limit is divided among the nodes that the budget began with, also those that "
                    + "have gone: prefer INCRBY.",
                "Each node holds an equal share and spends only what it holds. A node that runs dry asks a peer that has tokens to "
                    + "spare, and the request waits for up to quota-wait; inside MULTI and scripts it is denied meanwhile. "
                    + "Keep quota-wait above the round trip: of a limit below the number of nodes no node holds a whole token. "
                    + "What remains includes other regions as last heard. QUOTAGET key DETAILS and :quota in the console show the shares.",
                "With APPROX each node admits until it hears that the limit is used up. Regions then admit more by what is on its "
                    + "way, and a whole limit on each side of a cut. Nothing rests or waits for the disk.",
            ]
        ),
        (
            "What a quota costs",
            [
                "With a window of up to 10 seconds a use writes nothing. With a longer one a node books 1/64 of its share ahead, and "
                    + "that reply waits for the disk under every fsync policy. So does each sale of a budget. A token is back 0.2% late, "
                    + "because clocks drift."
            ]
        ),
        (
            "Quotas and faults",
            [
                "In a cut each side has what it held. A node that no majority has answered for quota-isolation, or since its start, "
                    + "denies rates: INFO quotas says isolated. Of two halves the one with the lowest node id goes on. Budgets go on everywhere, "
                    + "but such a node makes no new one. A budget that only an expelled node or a lost disk knew is lost with its sales, as "
                    + "every write would be: WAIT after QUOTASET rules that out.",
                "After a crash a node denies windows of up to 10 seconds for one window. Of longer ones it rests what it had booked. "
                    + "A node that comes back without its directory, or with a copy, rests its whole share for a window, and its part of "
                    + "every budget is written off: restock with INCRBY. Give --peer to every node: an empty node without it has "
                    + "all of each quota until a peer dials it.",
                "A new node denies until every member has answered it: INFO quotas says joining. So expel a dead node first. The members "
                    + "have its share of each rate quota-isolation and a window after A2.EXPEL, if they are a majority. A2.EXPEL id DEAD is "
                    + "your word that its process has ended, and needs neither the wait nor the majority. Its part of a budget is written "
                    + "off. A2.LEAVE hands budgets on, and so does an orderly stop with --ephemeral.",
                "A node cannot tell that its directory was set back in place, or its machine to an image: cut off, it would sell again. "
                    + "Start such a node empty. FIXED windows follow the fastest clock, and stand still after a clock is set back.",
                "Two clocks can defeat a limit: that of a paused machine which stood still for longer than quota-isolation, and a wall "
                    + "clock that was set ahead by more than a minute while its node was down and has no peer to tell it so.",
            ]
        ),
        (
            "Quotas as keys",
            [
                "DEL, expiry and FLUSHALL remove the rule. Tokens that were spent come back no sooner for that. A budget is forgotten "
                    + "some seconds after every member has seen it gone; one that is made again before goes on with what was left. "
                    + "In between QUOTASET waits.",
                "Quotas are never evicted. RENAME, COPY and MOVE refuse them. DUMP gives the rule and what is left, for a2 alone. "
                    + "export-rdb writes what is left as a number.",
            ]
        ),
    ]

    private static let example = """
        import sys, redis

        regions = [redis.Redis(port=int(port)) for port in sys.argv[1:]]
        for node in regions:
            # In every region: it is one budget all the same.
            node.execute_command("QUOTASET", "stock", 100, 0)

        sold = 0
        while any(int(node.get("stock")) for node in regions):
            for node in regions:
                try:
                    node.decr("stock")
                    sold += 1
                except redis.ResponseError:
                    pass  # EXHAUSTED: nothing was taken.

        logins = [node.execute_command("QUOTAINCR", "login:ada", 5, 60)
                  for node in regions * 10]
        print(sold, "sold,", sum(left >= 0 for left in logins), "logins")
        """
}
