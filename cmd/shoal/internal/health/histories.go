package health

import (
	"fmt"
	"time"
)

// shortenedFor is how long it stays a problem that a history has given way. It loses a part at a time, with long pauses.
const shortenedFor = time.Hour

// History describes a history at the leader of its shard.
type History struct {
	Name   string
	Oldest time.Time
	// DiskFullAt is when it last lost messages because the disks were needed.
	DiskFullAt time.Time `json:",omitzero"`
	Missing    uint64    `json:",omitempty"`
}

// eachHistory returns the find function for a problem that hits one history. now is on the clock of its node.
func eachHistory(check func(h *History, now time.Time) *Problem) func(*Facts) []Problem {
	return func(f *Facts) (list []Problem) {
		for _, n := range f.Nodes {
			for _, h := range n.Histories {
				if p := check(&h, n.Time); p != nil {
					p.subject = h.Name
					p.hits(Party{"history", h.Name})
					list = merge(list, *p)
				}
			}
		}
		return list
	}
}

func shortenedHistory(h *History, now time.Time) *Problem {
	if now.Sub(h.DiskFullAt) >= shortenedFor {
		return nil
	}
	reach := "is empty"
	if !h.Oldest.IsZero() {
		reach = "reaches back " + Span(now.Sub(h.Oldest))
	}
	return &Problem{
		Summary: fmt.Sprintf("History %s has lost its oldest messages early, because the disks have no room for them. It %s.", h.Name, reach),
		Action:  "Let the long queues be read (`shoal top`), enlarge the smallest disk, or lower the history's limits (`shoal history change`).",
	}
}

func damagedHistory(h *History, _ time.Time) *Problem {
	if h.Missing == 0 {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("No replica can read %s of history %s. Readers skip them.", count(h.Missing, "message"), h.Name),
		Action:  "Put back the files that the log names, if you have copies. Check the disks, and what else writes to the data directories.",
	}
}
