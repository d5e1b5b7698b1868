package admission

import "time"

const (
	// acceptBurstSeconds limits the connections that are accepted at once: as many as the rate
	// allows in this time, in seconds. With a whole second's worth and no probe, a storm costs
	// the directory's leader its leadership.
	acceptBurstSeconds = .25
	// minAcceptRate is the lowest rate after late probes: all clients must be able to
	// connect in the end, and one connection costs less than a millisecond.
	minAcceptRate = 50.0
	// overloadAcceptRate takes its place while probes are late and publishers wait longer than stuckAckThreshold. Under a
	// limit of a quarter of a processor, minAcceptRate would leave them nothing.
	overloadAcceptRate = 15.0
	stuckAckThreshold  = 250 * time.Millisecond
	// minAcceptPause is the shortest pause of a listener that has used up its rate.
	// Connections that arrive during the pause are accepted together.
	minAcceptPause = 2 * time.Millisecond
	// Pace measures every probeInterval how late it wakes up, while connections come and for
	// probeIdleTimeout after the last one. A measurement costs some microseconds.
	probeInterval    = 10 * time.Millisecond
	probeIdleTimeout = time.Second
	// A probe that is delayed by more than probeDelayLimit lowers the rate. The limit is a tenth of
	// the time within which followers must hear their leader. The rate is then multiplied
	// by probeBackoff. After a probe in time it rises by probeStep of the highest rate.
	probeDelayLimit = 25 * time.Millisecond
	probeBackoff    = .7
	probeStep       = .005
	// A delay above yieldDelayLimit lowers the rate too, if a publisher has waited longer than slowAckThreshold for
	// an acknowledgement within the last slowAckWindow. A durable message wakes about ten goroutines, one after the
	// other, and each is as late as the probe. Timers of an idle process are up to 2 ms late.
	//
	// The rate stays above yieldMinFraction of the highest rate. Connections then take about 4 % of the processors, so
	// they do not cause the delay. That fraction doubles every yieldDoublingTime while connections wait: on two
	// processors, a full backlog of 4,096 is accepted within 12 s.
	yieldDelayLimit   = 3 * time.Millisecond
	slowAckThreshold  = 25 * time.Millisecond
	slowAckWindow     = 250 * time.Millisecond
	yieldMinFraction  = 1.0 / 16
	yieldDoublingTime = 4 * time.Second

	// maxNames is the largest number of addresses, or clients, whose events are counted (≈
	// 200 bytes each).
	maxNames = 1 << 16
	// maxKeyBytes is the length of the longest name that is stored without hashing.
	maxKeyBytes = 128
	// logInterval is the shortest time between two log lines of one Throttle, so that clients cannot fill
	// the log.
	logInterval = time.Second
)
