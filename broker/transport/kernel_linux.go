//go:build !portable

package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

func tcpTimesOf(fd int) (ago tcpTimes, ok bool) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return ago, false
	}
	// A client that does not read acknowledges, but is sent no data. A dead one is sent data, but does not acknowledge.
	return tcpTimes{
		arrival:  time.Duration(info.Last_data_recv) * time.Millisecond,
		delivery: time.Duration(max(info.Last_data_sent, info.Last_ack_recv)) * time.Millisecond,
	}, true
}

// retransmitFor fails for a Unix socket, which needs nothing.
func retransmitFor(fd int, d time.Duration) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}
