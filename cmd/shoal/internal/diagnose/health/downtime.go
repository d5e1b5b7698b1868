package health

import (
	"fmt"
	"time"
)

// downtimeWindow is how long an unconfirmed downtime is listed. It has to end at a site without NTP too.
const downtimeWindow = time.Hour

// Downtime is a time in which all nodes were down, according to wall clocks that were not synchronised.
type Downtime struct {
	// Ago is how long ago it ended.
	Length, Ago time.Duration
	// LostNTP: the clocks were synchronised before it, and this node's is not now.
	LostNTP bool `json:",omitempty"`
}

// unconfirmedDowntime is a warning while a time server is missing that the nodes had before.
func unconfirmedDowntime(f *Facts) []Problem {
	p := Problem{Action: "Check the time with `timedatectl`. A downtime counts in full if NTP has synchronised the clocks before it, and does so again before the nodes serve."}
	var length time.Duration
	for _, n := range f.Nodes {
		d := n.Downtime
		if d.Length == 0 || d.Ago >= downtimeWindow {
			continue
		}
		length = max(length, d.Length)
		p.hits(node(n.Node))
		if p.began(n.Time.Add(-d.Ago)); d.LostNTP {
			p.Severity = Warning
			p.Action = "The clocks are no longer synchronised, and may be wrong. Check them with `timedatectl`, and restore NTP."
		}
	}
	if length == 0 {
		return nil
	}
	p.Summary = fmt.Sprintf("By their clocks, all nodes were down for %s. NTP has not confirmed that in time, so only one hour counts: older sessions, messages and histories may last longer.", Span(length))
	return []Problem{p}
}
