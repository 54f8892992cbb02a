/// Tests of the finished program: real processes, real sockets, a real redis-server beside it.
///
/// They run side by side. Each has its own servers, ports and directories, and measures the memory of its own
/// processes only. `A2_SUBJECT=redis` runs them against a second redis-server, which shows that the tests are right.
import A2TestSupport
import Testing

@Suite(.blocking) struct EndToEnd {}
