package section

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Route is a Rule in the direction in which messages travel.
type Route struct {
	Filter       string // on the side that messages come from
	from, to     string // the prefixes
	QoS          packet.QoS
	WhileOffline string
	MaxAge       time.Duration // 0 for no limit
}

// OtherFilter returns the Topic Filter on the side that messages go to.
func (r *Route) OtherFilter() string { return r.to + r.Filter[len(r.from):] }

// Prefix returns that of the side that messages come from.
func (r *Route) Prefix() string { return r.from }

// KeptQoS returns the lowest QoS whose messages outlast an outage, 3 for none.
func (r *Route) KeptQoS() uint32 {
	switch r.WhileOffline {
	case OfflineDrop:
		return 3
	case OfflineDropQoS0:
		return 1
	}
	return 0
}

// Drops reports whether r has a while-offline or max-age that drops messages.
func (r Route) Drops() bool { return r.KeptQoS() > 0 || r.MaxAge > 0 }

// fits reports whether r can translate a topic. The filter a/# also matches the topic a, which lacks the prefix a/.
func (r *Route) fits(name string) bool {
	return strings.HasPrefix(name, r.from) && topic.MatchOne(r.Filter, name)
}

// covers reports whether r fits each topic that other fits.
func (r *Route) covers(other *Route) bool {
	parent := strings.TrimSuffix(r.Filter, "/#")
	return topic.Covers(r.Filter, other.Filter) && (r.fits(parent) || !other.fits(parent))
}

// dropsMoreThan reports whether r drops a message that other would send.
func (r *Route) dropsMoreThan(other *Route) bool {
	return r.KeptQoS() > other.KeptQoS() || r.MaxAge > 0 && (other.MaxAge == 0 || r.MaxAge < other.MaxAge)
}

// Routes are the rules of one direction.
type Routes []Route

func newRoutes(rules []Rule, isOut bool) (list Routes, err error) {
	for i, rule := range rules {
		r := Route{from: rule.RemotePrefix, to: rule.LocalPrefix, QoS: packet.QoS1}
		if isOut {
			r.from, r.to = r.to, r.from
		}
		r.Filter = r.from + rule.Topic
		if err := rule.check(isOut); err != nil {
			return nil, fmt.Errorf("part %d: %w", i+1, err)
		}
		if r.WhileOffline, err = value.Word(cmp.Or(rule.WhileOffline, OfflineQueue), OfflineQueue, OfflineDropQoS0, OfflineDrop); err != nil {
			return nil, fmt.Errorf("part %d: while-offline: %s: want queue, drop-qos0 or drop", i+1, value.Quoted(rule.WhileOffline))
		}
		if rule.MaxAge != "" {
			if r.MaxAge, err = parseLifetime(rule.MaxAge); err != nil {
				return nil, fmt.Errorf("part %d: max-age: %w", i+1, err)
			}
		}
		if rule.QoS != nil {
			r.QoS = packet.QoS(*rule.QoS)
		}
		if !slices.ContainsFunc(list, func(earlier Route) bool { return earlier.Filter == r.Filter }) {
			list = append(list, r)
		}
	}
	return list, nil
}

func (r *Rule) check(isOut bool) error {
	switch {
	case r.Topic == "" && (r.LocalPrefix == "" || r.RemotePrefix == ""):
		return errors.New(`topic: is missing; want a Topic Filter, such as "plant/#"`)
	case r.QoS != nil && (*r.QoS < 0 || *r.QoS > 2):
		return errors.New("qos: want 0, 1 or 2")
	case strings.ContainsAny(r.LocalPrefix+r.RemotePrefix, "+#"):
		return errors.New("a prefix cannot have wildcards")
	case !isOut && r.WhileOffline+r.MaxAge != "":
		return errors.New("while-offline and max-age are only for out, because the other broker queues these messages; use qos: 0, clean-session or session-expiry")
	case !isOut && IsReserved(r.LocalPrefix+r.Topic):
		return errors.New("only the server publishes below $SYS and $share; add a local-prefix")
	}
	for _, filter := range []string{r.LocalPrefix + r.Topic, r.RemotePrefix + r.Topic} {
		err := topic.ValidateFilter(filter)
		if strings.HasPrefix(filter, "$share/") {
			err = errors.New("want no Shared Subscription: the cluster has one connection, which keeps the order")
		}
		if err != nil {
			return fmt.Errorf("topic: %s: %w", value.Quoted(filter), err)
		}
	}
	return nil
}

// Find returns the first route that can translate a topic, or nil.
func (list Routes) Find(name string) *Route {
	for i := range list {
		if list[i].fits(name) {
			return &list[i]
		}
	}
	return nil
}

// Translate returns what a topic is called on the other side, and the route that says so.
func (list Routes) Translate(name string) (string, *Route, error) {
	r := list.Find(name)
	if r == nil {
		return "", nil, errors.New("no rule of the bridge matches its topic")
	}
	other := r.to + name[len(r.from):]
	if err := topic.ValidateName(other); err != nil {
		return "", nil, fmt.Errorf("its topic is not valid on the other side: %w", err)
	}
	return other, r, nil
}

// Match reports whether a route's Topic Filter matches a topic.
func (list Routes) Match(name string) bool {
	return slices.ContainsFunc(list, func(r Route) bool { return topic.MatchOne(r.Filter, name) })
}

// DropsMoreThan reports whether some topic has a stricter while-offline or max-age in list than in was. A topic that was lacks
// counts too, because a queue outlasts the rules that have filled it. For rules that overlap in part, it may say so without need.
func (list Routes) DropsMoreThan(was Routes) bool {
	for i, r := range list {
		isHidden := func(x *Route) bool {
			return slices.ContainsFunc(list[:i], func(earlier Route) bool { return earlier.covers(x) })
		}
		if !r.Drops() || isHidden(&r) {
			continue
		}
		last := slices.IndexFunc(was, func(old Route) bool { return old.covers(&r) }) // no later one had a topic of r
		if last < 0 || slices.ContainsFunc(was[:last+1], func(old Route) bool {
			return r.dropsMoreThan(&old) && topic.Intersects(r.Filter, old.Filter) && !isHidden(&old)
		}) {
			return true
		}
	}
	return false
}

// IsReserved reports whether only the server may publish to a topic.
func IsReserved(name string) bool { return topic.IsSystem(name) || strings.HasPrefix(name, "$share/") }

// Subscriptions returns the routes to subscribe to. A route that another one covers is left out, because brokers may send
// a copy for each subscription. The other one then has the higher QoS of the two.
func (list Routes) Subscriptions() (widest Routes) {
	for _, r := range list {
		if i := slices.IndexFunc(widest, func(w Route) bool { return topic.Covers(w.Filter, r.Filter) }); i >= 0 {
			widest[i].QoS = max(widest[i].QoS, r.QoS)
			continue
		}
		widest = slices.DeleteFunc(widest, func(w Route) bool {
			isCovered := topic.Covers(r.Filter, w.Filter)
			if isCovered {
				r.QoS = max(r.QoS, w.QoS)
			}
			return isCovered
		})
		widest = append(widest, r)
	}
	return widest
}

// Filters returns the Topic Filters on the side that messages come from.
func (list Routes) Filters() (filters []string) {
	for _, r := range list {
		filters = append(filters, r.Filter)
	}
	return filters
}
