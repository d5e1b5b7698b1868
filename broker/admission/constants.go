package admission

import "time"

const (
	// acceptBurst limits the connections that are accepted at once: as many as the rate
	// allows in this time, in seconds. With a whole second's worth and no probe, a storm costs
	// the directory's leader its leadership.
	acceptBurst = .25
	// acceptLeast is the lowest rate after late probes: all clients must be able to
	// connect in the end, and one connection costs less than a millisecond.
	acceptLeast = 50.0
	// acceptPause is the shortest pause of a listener that has used up its rate.
	// Connections that arrive during the pause are accepted together.
	acceptPause = 2 * time.Millisecond
	// Pace measures every probeTick how late it wakes up, while connections come and for
	// probeQuiet after the last one. A measurement costs some microseconds.
	probeTick  = 10 * time.Millisecond
	probeQuiet = time.Second
	// A probe that wakes up probeLate too late lowers the rate: probeLate is a tenth of
	// the time within which followers must hear their leader. The rate is then multiplied
	// by probeBackoff. After a probe in time it rises by probeStep of the highest rate.
	probeLate    = 25 * time.Millisecond
	probeBackoff = .7
	probeStep    = .005
	// A probe that is yieldLate too late lowers the rate too, if a publisher has waited longer than yieldAck
	// for an acknowledgement within yieldMemory. A durable message wakes about ten goroutines, one after the
	// other, and each is as late as the probe. Timers of an idle process are up to 2 ms late. The rate stays
	// above yieldPart of the highest one: then connections take about 4 % of the processors, and are not what
	// delays publishers. That part doubles every yieldDoubles in which connections wait: on two processors, a full
	// backlog of 4,096 is then accepted within 12 s.
	yieldLate    = 3 * time.Millisecond
	yieldAck     = 25 * time.Millisecond
	yieldMemory  = 250 * time.Millisecond
	yieldPart    = 1.0 / 16
	yieldDoubles = 4 * time.Second

	// maxNames is the largest number of addresses, or clients, whose events are counted (≈
	// 200 bytes each).
	maxNames = 1 << 16
	// longestName is the longest name that is kept as it is.
	longestName = 128
	// logEvery is how often the log may have a line that a Throttle limits, so that clients
	// cannot fill it.
	logEvery = time.Second
)
