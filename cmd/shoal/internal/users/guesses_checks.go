package users

// runningChecks are the guesses of one key whose outcome is not known yet.
type runningChecks struct {
	count int
	// oneEnded is closed and replaced whenever one of them ends.
	oneEnded chan struct{}
}

func (c charge) beginCheck() {
	x := c.to.checking[c.key]
	if x == nil {
		x = &runningChecks{oneEnded: make(chan struct{})}
		c.to.checking[c.key] = x
	}
	x.count++
}

func (c charge) endCheck() {
	x := c.to.checking[c.key]
	close(x.oneEnded)
	if x.count--; x.count == 0 {
		delete(c.to.checking, c.key)
	} else {
		x.oneEnded = make(chan struct{})
	}
}

// nextOutcome returns a channel that is closed when a check of the key ends, or nil if none is in progress.
func (c charge) nextOutcome() <-chan struct{} {
	if x := c.to.checking[c.key]; x != nil {
		return x.oneEnded
	}
	return nil
}
