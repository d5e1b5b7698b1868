package room

import (
	"cmp"
	"slices"
)

// A summary lists this many users and this many queues of each by their size, and as many by what they can give.
const (
	listedUsers  = 16
	listedQueues = 8
)

// Summarize returns a bounded list that stands for single holders. It has all histories, the largest queues of the largest
// users, and sums of the rest. from has the index in holders of each, or -1 for a sum.
//
// A sum pays last. Its part of a bill is paid later, when others have shrunk and its queues are listed.
func Summarize(holders []Holder) (summary []Holder, from []int) {
	var users []Holder
	queues, place := [][]int{}, map[uint64]int{}
	for i, h := range holders {
		if h.IsHistory {
			summary, from = append(summary, h), append(from, i)
			continue
		}
		u, known := place[h.User]
		if !known {
			u, place[h.User] = len(users), len(users)
			users, queues = append(users, Holder{User: h.User}), append(queues, nil)
		}
		users[u].add(h)
		queues[u] = append(queues[u], i)
	}
	all := make([]int, len(users))
	for u := range all {
		all[u] = u
	}
	addSum := func(sum Holder, of []Holder, rest []int) {
		for _, i := range rest {
			sum.add(of[i])
		}
		if len(rest) > 0 {
			summary, from = append(summary, sum), append(from, -1)
		}
	}
	listed, others := largest(users, all, listedUsers)
	for _, u := range listed {
		own, rest := largest(holders, queues[u], listedQueues)
		for _, i := range own {
			summary, from = append(summary, holders[i]), append(from, i)
		}
		addSum(Holder{User: users[u].User}, holders, rest)
	}
	addSum(Holder{Users: uint64(len(others))}, users, others)
	return summary, from
}

func (h *Holder) add(other Holder) {
	h.Queues, h.Size, h.Spare = h.Queues+max(other.Queues, 1), h.Size+other.Size, h.Spare+other.Spare
}

// largest divides indexes of holders: into the n largest with the n others that can give most, and the rest.
func largest(holders []Holder, indexes []int, n int) (listed, rest []int) {
	if len(indexes) <= 2*n {
		return indexes, nil
	}
	slices.SortFunc(indexes, func(a, b int) int { return cmp.Or(cmp.Compare(holders[b].Size, holders[a].Size), a-b) })
	slices.SortFunc(indexes[n:], func(a, b int) int { return cmp.Or(cmp.Compare(holders[b].Spare, holders[a].Spare), a-b) })
	return indexes[:2*n], indexes[2*n:]
}
