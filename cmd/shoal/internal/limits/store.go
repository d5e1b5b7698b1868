package limits

import (
	"sync"
	"sync/atomic"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Store is the admission.Store of a node. Safe for concurrent use.
type Store struct {
	// Users returns this node's copy. It must be set before the first client connects.
	Users func() *directory.Users

	decoded atomic.Pointer[decodedLimits]

	mu       sync.Mutex // guards the fields below, and is held while they are made
	queues   shoalpb.StoredQueueLimits
	queuesAt uint64 // the revision of the users
}

// decodedLimits caches an *admission.UserLimits for each definition, at one LimitsRevision.
type decodedLimits struct {
	revision     uint64
	byDefinition sync.Map
}

// Revision is part of admission.Store.
func (s *Store) Revision() uint64 { return s.Users().LimitsRevision() }

// Of is part of admission.Store.
func (s *Store) Of(who *access.Identity) *admission.Stored {
	all := s.Users()
	if !all.HasLimits() {
		return nil
	}
	groups, loginGroup := who.Groups, ""
	if user := all.Find(who.Username); user != "" {
		groups = user.Decode().Groups
	} else {
		loginGroup = ofGroups(all.Limits, groups).GetGroup()
	}
	l := ofUser(all.Limits, who.Username, groups)
	if l == nil {
		return nil
	}
	return &admission.Stored{Limits: s.cached(all, l.Definition), Text: l.Definition, Group: l.Group, LoginGroup: loginGroup}
}

// finder returns the limits of a user or of a group, nil for none.
type finder func(user, group string) *shoalpb.StoredLimits

// ofUser returns a user's own limits, or else those of the first of its groups that has some. It returns nil for none.
func ofUser(find finder, name string, groups []string) *shoalpb.StoredLimits {
	if own := find(name, ""); own != nil {
		return own
	}
	return ofGroups(find, groups)
}

func ofGroups(find finder, groups []string) *shoalpb.StoredLimits {
	for _, group := range groups {
		if l := find("", group); l != nil {
			return l
		}
	}
	return nil
}

func (s *Store) cached(all *directory.Users, definition string) *admission.UserLimits {
	cache := s.decoded.Load()
	if cache == nil || cache.revision != all.LimitsRevision() {
		cache = &decodedLimits{revision: all.LimitsRevision()}
		s.decoded.Store(cache)
	}
	l, ok := cache.byDefinition.Load(definition)
	if !ok {
		l, _ = cache.byDefinition.LoadOrStore(definition, OfUser(decode(definition)))
	}
	return l.(*admission.UserLimits)
}

// decode returns the limits of a stored definition, which was checked when it was stored. A key or a value that only a
// newer release knows is left out, and the others still hold.
func decode(definition string) *config.UserLimits {
	l := new(config.UserLimits)
	_ = yaml.Unmarshal([]byte(definition), l)
	return l
}

// QueueLimits is cluster.Config.StoredLimits. All shards of a node share the result.
func (s *Store) QueueLimits(all *directory.Users) shoalpb.StoredQueueLimits {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil || s.queuesAt != all.Revision() {
		s.queues, s.queuesAt = queuesAfter(all, nil).limits, all.Revision()
	}
	return s.queues
}
