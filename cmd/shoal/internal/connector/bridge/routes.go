package bridge

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// route is a Rule in the direction in which messages travel.
type route struct {
	filter   string // on the side that messages come from
	from, to string // the prefixes
	qos      packet.QoS
}

type routes []route

func newRoutes(rules []Rule, isOut bool) (list routes, err error) {
	for i, rule := range rules {
		r := route{from: rule.RemotePrefix, to: rule.LocalPrefix, qos: packet.QoS1}
		if isOut {
			r.from, r.to = r.to, r.from
		}
		r.filter = r.from + rule.Topic
		if err := rule.check(isOut); err != nil {
			return nil, fmt.Errorf("part %d: %w", i+1, err)
		}
		if rule.QoS != nil {
			r.qos = packet.QoS(*rule.QoS)
		}
		if !slices.ContainsFunc(list, func(earlier route) bool { return earlier.filter == r.filter }) {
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
	case !isOut && isReserved(r.LocalPrefix+r.Topic):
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

// translate returns what a topic is called on the other side, and the highest QoS on the way.
func (list routes) translate(name string) (string, packet.QoS, error) {
	for _, r := range list {
		// The filter a/# also matches the topic a, which lacks the prefix a/.
		if rest, ok := strings.CutPrefix(name, r.from); ok && topic.MatchOne(r.filter, name) {
			other := r.to + rest
			if err := topic.ValidateName(other); err != nil {
				return "", 0, fmt.Errorf("its topic is not valid on the other side: %w", err)
			}
			return other, r.qos, nil
		}
	}
	return "", 0, errors.New("no rule of the bridge matches its topic")
}

// isReserved reports whether only the server may publish to a topic.
func isReserved(name string) bool { return topic.IsSystem(name) || strings.HasPrefix(name, "$share/") }

// subscriptions returns the routes to subscribe to. A route that another one covers is left out, because brokers may send
// a copy for each subscription. The other one then has the higher QoS of the two.
func (list routes) subscriptions() (widest routes) {
	for _, r := range list {
		if i := slices.IndexFunc(widest, func(w route) bool { return topic.Covers(w.filter, r.filter) }); i >= 0 {
			widest[i].qos = max(widest[i].qos, r.qos)
			continue
		}
		widest = slices.DeleteFunc(widest, func(w route) bool {
			isCovered := topic.Covers(r.filter, w.filter)
			if isCovered {
				r.qos = max(r.qos, w.qos)
			}
			return isCovered
		})
		widest = append(widest, r)
	}
	return widest
}

func (list routes) filters() (filters []string) {
	for _, r := range list {
		filters = append(filters, r.filter)
	}
	return filters
}
