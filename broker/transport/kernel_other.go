//go:build !linux || portable

package transport

import "time"

func tcpTimesOf(int) (ago tcpTimes, ok bool) { return ago, false }

func retransmitFor(int, time.Duration) {}
