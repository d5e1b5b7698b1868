package report

import (
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
)

// This file reports on the files of long queues: their copies and their damage.

// CopyProgress says how far a replica has copied the files of long queues. The totals change with the queues.
type CopyProgress struct {
	// From is the node from which a replica copies the files of long queues.
	From      string `json:"from"`
	Files     int    `json:"files"`
	FilesDone int    `json:"files_done"`
	Bytes     uint64 `json:"bytes"`
	BytesDone uint64 `json:"bytes_done"`
	// Seconds is how long the copy has taken so far.
	Seconds uint64 `json:"seconds"`
	// Error says why it waits.
	Error string `json:"error,omitempty"`
}

func copyProgress(c *raftgroup.PartCopy) *CopyProgress {
	if c == nil {
		return nil
	}
	return &CopyProgress{c.From, c.Files, c.FilesDone, c.Bytes, c.BytesDone, uint64(time.Since(c.Since).Seconds()), c.Err}
}

func (c *CopyProgress) String() string {
	text := fmt.Sprintf("%d of %d files, %d %% of %d MiB, after %v", c.FilesDone, c.Files, 100*c.BytesDone/max(c.Bytes, 1), (c.Bytes+1<<20-1)>>20, time.Duration(c.Seconds)*time.Second)
	if c.Error != "" {
		text += "; it waits: " + c.Error
	}
	return text
}

// PartCondition describes the files of one replica.
type PartCondition struct {
	raftgroup.PartStatus
	Progress *CopyProgress
	// Missing is known only at the leader.
	Missing []leader.Missing

	leads bool
}

func partCondition(g leader.Replica) *PartCondition {
	c := &PartCondition{PartStatus: g.Parts.Status(), leads: g.Leads()}
	if c.Progress, c.Bad = copyProgress(c.Copy), leader.BadPartsOf(g); c.leads {
		c.Missing = leader.MissingOf(g)
	}
	return c
}

// partMetrics and partCounters have the shard as their first label.
var partMetrics = []metricDef[*PartCondition]{
	gauge("shoal_backlog_damaged_files", "Files of long queues that are damaged or missing in this replica, and not repaired yet.", func(c *PartCondition) float64 { return float64(len(c.Bad)) }),
	gauge("shoal_backlog_copy_remaining_bytes", "What this replica has still to copy of the files of long queues.", func(c *PartCondition) float64 {
		if c.Copy == nil {
			return 0
		}
		return float64(c.Copy.Bytes - c.Copy.BytesDone)
	}),
	{"shoal_backlog_missing_messages", "Queued messages that no replica can read. shoal health names their queues. Reported only by the shard's leader.", nil, func(c *PartCondition, emit emitFunc) {
		var sum uint64
		for _, x := range c.Missing {
			sum += x.Messages
		}
		if c.leads {
			emit(float64(sum))
		}
	}},
}

var partCounters = []metricDef[*PartCondition]{
	gauge("shoal_backlog_copied_bytes_total", "Bytes of the files of long queues that this replica has fetched from others.", func(c *PartCondition) float64 { return float64(c.CopiedBytes) }),
	gauge("shoal_backlog_scrubbed_bytes_total", "Bytes of the files of long queues that this replica has read to check them.", func(c *PartCondition) float64 { return float64(c.ScrubbedBytes) }),
	gauge("shoal_backlog_repaired_files_total", "Damaged or missing files of long queues that this replica has repaired.", func(c *PartCondition) float64 { return float64(c.Repaired) }),
}
