package report

import "time"

// UnconfirmedDowntime is a downtime of all nodes that only unsynchronised wall clocks have shown. One hour of it has counted.
type UnconfirmedDowntime struct {
	// Ago is how long ago it ended.
	Length, Ago time.Duration
	// LostNTP: the clocks were synchronised before it, and this node's is not now.
	LostNTP bool
}

func (n *Reporter) unconfirmedDowntime() *UnconfirmedDowntime {
	clocks := n.c.Clocks
	d := clocks.Unconfirmed.Load()
	if d == nil {
		return nil
	}
	return &UnconfirmedDowntime{Length: d.Length, Ago: clocks.Boot() - d.Ended, LostNTP: d.HadNTP && !clocks.IsSynchronised()}
}
