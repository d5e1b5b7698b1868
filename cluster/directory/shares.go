package directory

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// shares owns the routes of Shared Subscriptions. They are in a separate trie, under the
// Topic Filter after the Share Name, so plain matching does not see them. A message goes to
// only one target of each Shared Subscription, so each target has member counts.
type shares struct{ byFilter topic.Trie[*shareSet] }

// shareSet has the Shared Subscriptions of one Topic Filter, ascending by name.
type shareSet struct{ shares []*share }

// share is one Shared Subscription.
type share struct {
	name    string // the whole filter, "$share/{ShareName}/{filter}"
	targets []shareTarget
	turns   *Turns    // counts this node's turns among the candidates
	pos     filterPos // in the filterList
}

// shareTarget is a target with members. Lists of them are ascending by source.
type shareTarget struct {
	*target
	memberCount
}

// memberCount says which members of a Shared Subscription a target has.
type memberCount struct {
	// qos is the highest QoS that a member was granted. attached is how many members of a
	// shard are connected.
	qos               uint8
	members, attached uint32
	// behind, seats and atMostOnce are as in ShareCandidate.
	behind     uint32
	seats      topic.Seats
	atMostOnce uint32
}

// innerFilter returns the Topic Filter of a Shared Subscription, without "$share" and the Share
// Name.
func innerFilter(filter string) (string, bool) {
	if !strings.HasPrefix(filter, "$share/") { // the common case
		return filter, false
	}
	_, rest, shared, err := topic.ParseShare(filter)
	return rest, shared && err == nil
}

// share returns the record of a Shared Subscription, nil if it has no routes.
func (s *shares) share(name string) *share {
	filter, shared := innerFilter(name)
	if !shared {
		return nil
	}
	if set, _ := s.byFilter.Lookup(filter); set != nil {
		if i, ok := set.find(name); ok {
			return set.shares[i]
		}
	}
	return nil
}

// add adds a Shared Subscription, which must not exist yet.
func (s *shares) add(name string) *share {
	filter, _ := innerFilter(name)
	set, ok := s.byFilter.Lookup(filter)
	if !ok {
		set = &shareSet{}
		s.byFilter.Set(filter, set)
	}
	sh := &share{name: name, turns: new(Turns)}
	i, _ := set.find(name)
	set.shares = slices.Insert(set.shares, i, sh)
	return sh
}

func (s *shares) delete(sh *share) {
	filter, _ := innerFilter(sh.name)
	set, _ := s.byFilter.Lookup(filter)
	i, _ := set.find(sh.name)
	set.shares = slices.Delete(set.shares, i, i+1)
	if len(set.shares) == 0 {
		s.byFilter.Delete(filter)
	}
}

// matchShares fills t.Shares with the Shared Subscriptions that match the Topic Name and have a
// candidate. If the only members are at processes in their grace, it adds these to t.sum: they miss the message.
func (r *routes) matchShares(topic string, t *Targets) {
	t.Shares = t.Shares[:0]
	if r.shared.byFilter.Len() == 0 {
		return
	}
	r.shared.byFilter.Match(topic, func(set *shareSet) bool {
		for _, sh := range set.shares {
			if candidates := r.candidates(sh); candidates != nil {
				t.Shares = append(t.Shares, ShareTargets{Share: sh.name, Candidates: candidates, Turns: sh.turns})
				continue
			}
			for _, x := range sh.targets {
				t.sum[x.id/64].set(x.id%64, x.qos)
			}
		}
		return true
	})
}

// each visits the Shared Subscriptions in an order that depends only on their names.
func (s *shares) each(yield func(*share)) {
	s.byFilter.All(func(_ string, set *shareSet) bool {
		for _, sh := range set.shares {
			yield(sh)
		}
		return true
	})
}

func (s *shareSet) find(name string) (int, bool) {
	return slices.BinarySearchFunc(s.shares, name, func(sh *share, name string) int { return strings.Compare(sh.name, name) })
}

func (sh *share) find(source Source) (int, bool) {
	return slices.BinarySearchFunc(sh.targets, source, func(t shareTarget, s Source) int { return compareSources(t.Source, s) })
}

// set adds a target or replaces its member counts.
func (sh *share) set(t *target, w memberCount) {
	i, ok := sh.find(t.Source)
	if !ok {
		sh.targets = slices.Insert(sh.targets, i, shareTarget{target: t})
	}
	sh.targets[i].memberCount = w
}

func (sh *share) remove(source Source) {
	i, _ := sh.find(source)
	sh.targets = slices.Delete(sh.targets, i, i+1)
}

// candidates returns the living targets that are in no grace, nil if there are none.
func (r *routes) candidates(sh *share) (candidates []ShareCandidate) {
	for _, t := range sh.targets {
		if source, isAway := r.presentSource(t.Source); isAlive(r.sources.alive, t.target) && !isAway {
			candidates = append(candidates, t.candidate(source))
		}
	}
	return candidates
}

// rows returns the living targets, for the RouteRow of the Shared Subscription.
func (sh *share) rows(alive []uint64) (targets []*shoalpb.RouteTarget) {
	for _, t := range sh.targets {
		if isAlive(alive, t.target) {
			targets = append(targets, &shoalpb.RouteTarget{
				Group: t.Group, Node: t.Node, Boot: t.Boot,
				Qos: uint32(t.qos), Members: t.members, Attached: t.attached, Behind: t.behind, Seats: []byte(t.seats), AtMostOnce: t.atMostOnce,
			})
		}
	}
	return targets
}
