// The counters of a TCP connection. Only the kernel's header has them all, and it conflicts with netinet/tcp.h.
#include "CLinux.h"

#include <errno.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

int a2_tcp_counters(int socket, uint32_t *sent_segments, uint32_t *resent_segments, uint64_t *acknowledged_bytes) {
    struct tcp_info info = {0};
    socklen_t length = sizeof info;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &length) < 0) return -errno;
    *sent_segments = info.tcpi_data_segs_out;
    *resent_segments = info.tcpi_total_retrans;
    *acknowledged_bytes = info.tcpi_bytes_acked;
    return 0;
}
