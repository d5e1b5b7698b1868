package capacity

import (
	"cmp"
	"slices"
)

// Report says who uses a shard's part of a disk, in bytes on disk. It is bounded and immutable.
type Report struct {
	Usages    []Usage
	Worthless uint64
	// Epoch changes when the shard has got data without new messages.
	Epoch uint64
	// Sources has what each usage was made of, or zero for a sum. Only the shard's own leader knows that.
	Sources []Source
}

// Source is a queue or a history, with what a byte of its records takes on disk.
type Source struct {
	Holding
	Ratio float64
}

// NewReport returns the report for all queues and histories of a shard.
func NewReport(all []Source, epoch uint64) *Report {
	r, usages := &Report{Epoch: epoch}, make([]Usage, len(all))
	for i := range all {
		var worthless uint64
		usages[i], worthless = all[i].usage()
		r.Worthless += worthless
	}
	var from []int
	r.Usages, from = summarize(usages)
	r.Sources = make([]Source, len(from))
	for i, source := range from {
		if source >= 0 {
			r.Sources[i] = all[source]
		}
	}
	return r
}

// A summary lists this many owners and this many queues of each by their size, and as many by what is evictable.
const (
	listedOwners = 16
	listedQueues = 8
)

// summarize returns a bounded list that stands for single usages. It has all histories, the largest queues of the largest
// owners, and sums of the rest. from has the index in usages of each, or -1 for a sum.
//
// A sum is evicted last. Its part of an eviction is carried out later, when others have shrunk and its queues are listed.
func summarize(usages []Usage) (summary []Usage, from []int) {
	var owners []Usage
	queues, place := [][]int{}, map[uint64]int{}
	for i, h := range usages {
		if h.IsHistory {
			summary, from = append(summary, h), append(from, i)
			continue
		}
		u, known := place[h.Owner]
		if !known {
			u, place[h.Owner] = len(owners), len(owners)
			owners, queues = append(owners, Usage{Owner: h.Owner}), append(queues, nil)
		}
		owners[u].add(h)
		queues[u] = append(queues[u], i)
	}
	all := make([]int, len(owners))
	for u := range all {
		all[u] = u
	}
	addSum := func(sum Usage, of []Usage, rest []int) {
		for _, i := range rest {
			sum.add(of[i])
		}
		if len(rest) > 0 {
			summary, from = append(summary, sum), append(from, -1)
		}
	}
	listed, others := largest(owners, all, listedOwners)
	for _, u := range listed {
		own, rest := largest(usages, queues[u], listedQueues)
		for _, i := range own {
			summary, from = append(summary, usages[i]), append(from, i)
		}
		addSum(Usage{Owner: owners[u].Owner}, usages, rest)
	}
	addSum(Usage{Owners: uint64(len(others))}, owners, others)
	return summary, from
}

func (h *Usage) add(other Usage) {
	h.Queues, h.Size, h.Evictable = h.Queues+max(other.Queues, 1), h.Size+other.Size, h.Evictable+other.Evictable
}

// largest divides indexes of usages: into the n largest with the n most evictable others, and the rest.
func largest(usages []Usage, indexes []int, n int) (listed, rest []int) {
	if len(indexes) <= 2*n {
		return indexes, nil
	}
	slices.SortFunc(indexes, func(a, b int) int { return cmp.Or(cmp.Compare(usages[b].Size, usages[a].Size), a-b) })
	slices.SortFunc(indexes[n:], func(a, b int) int { return cmp.Or(cmp.Compare(usages[b].Evictable, usages[a].Evictable), a-b) })
	return indexes[:2*n], indexes[2*n:]
}
