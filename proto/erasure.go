package shoalpb

import "slices"

// HasTime reports whether a message that was stored at this time is in the range.
func (e *Erasure) HasTime(us uint64) bool {
	return us >= e.SinceUs && (e.UntilUs == 0 || us < e.UntilUs)
}

// Add adds other counts, which may be nil.
func (c *EraseCounts) Add(other *EraseCounts) {
	c.Retained, c.Queued = c.Retained+other.GetRetained(), c.Queued+other.GetQueued()
	c.DeadLetters, c.Unreadable = c.DeadLetters+other.GetDeadLetters(), c.Unreadable+other.GetUnreadable()
	for _, h := range other.GetHistories() {
		c.AddHistory(h.Name, h.Messages)
	}
}

// AddHistory counts messages of a history.
func (c *EraseCounts) AddHistory(name string, messages uint64) {
	if i := slices.IndexFunc(c.Histories, func(h *HistoryCount) bool { return h.Name == name }); i >= 0 {
		c.Histories[i].Messages += messages
	} else if messages > 0 {
		c.Histories = append(c.Histories, &HistoryCount{Name: name, Messages: messages})
	}
}
