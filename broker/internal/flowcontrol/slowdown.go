package flowcontrol

import (
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxStarvedPerUser is how many starved subscribers of one user on a node may slow the publishers of other
	// users all the time. If the user has more, they slow other users only during every second turnLength.
	maxStarvedPerUser = 8
	turnLength        = 100 * time.Millisecond

	// maxFilters bounds the Topic Filters of one subscriber in a Slowdown, and maxFilterBytes their length. Beyond
	// them one filter stands for all. MaxSlowdownBytes bounds a Slowdown.
	maxFilters       = 256
	maxFilterBytes   = 16 << 10
	MaxSlowdownBytes = 256 << 10
)

// Subscriber is a starved subscriber of this node.
type Subscriber struct {
	Client string
	// Payer stands for its user.
	Payer uint64
	// Filters are a result of Cover.
	Filters []string
}

// Cover returns a short list of Topic Filters that matches every topic that filters match. filters may
// include Shared Subscriptions.
func Cover(filters []string) []string {
	plain, size := make([]string, 0, len(filters)), 0
	for _, f := range filters {
		plain, size = append(plain, withoutShare(f)), size+len(f)
	}
	if len(plain) <= maxFilters && size <= maxFilterBytes {
		return plain
	}
	common := strings.Split(plain[0], "/")
	for _, f := range plain {
		same := 0
		for level := range strings.SplitSeq(f, "/") {
			if same == len(common) || level != common[same] || level == "#" {
				break
			}
			same++
		}
		common = common[:same]
	}
	return []string{strings.Join(append(common[:min(len(common), topic.MaxLevels-1)], "#"), "/")}
}

// withoutShare returns the Topic Filter of a Shared Subscription. It returns any other filter unchanged.
func withoutShare(filter string) string {
	if _, rest, shared, err := topic.ParseShare(filter); shared && err == nil {
		return rest
	}
	return filter
}

// SlowdownFor returns what all nodes are told about the starved subscribers of this one. It sorts them.
func SlowdownFor(starved []Subscriber, now time.Duration) *shoalpb.Slowdown {
	countByPayer := map[uint64]int{}
	for _, s := range starved {
		countByPayer[s.Payer]++
	}
	// Users with many starved subscribers come last, so that they cannot push others out.
	slices.SortFunc(starved, func(a, b Subscriber) int {
		if more := countByPayer[a.Payer] - countByPayer[b.Payer]; more != 0 {
			return more
		}
		return strings.Compare(a.Client, b.Client)
	})
	type named struct {
		filter string
		payer  uint64
	}
	out, size, seen := &shoalpb.Slowdown{}, 0, map[named]bool{}
	for _, s := range starved {
		one := &shoalpb.Starved{Client: s.Client}
		if countByPayer[s.Payer] > maxStarvedPerUser && now/turnLength%2 == 1 {
			one.Payer = s.Payer
		}
		for _, f := range s.Filters {
			if n := (named{f, one.Payer}); !seen[n] {
				seen[n] = true
				one.Filters = append(one.Filters, f)
			}
		}
		if len(one.Filters) == 0 {
			continue
		}
		if size += one.SizeVT(); size > MaxSlowdownBytes {
			break
		}
		out.Subscribers = append(out.Subscribers, one)
	}
	return out
}
