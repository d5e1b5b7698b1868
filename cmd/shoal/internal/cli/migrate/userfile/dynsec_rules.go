package userfile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

const (
	// maxClauses is about as many filters as a list of rules can have.
	maxClauses = 5000
	// maxSteps bounds the work for a whole file, because a few roles can be combined in very many ways.
	// It takes some seconds.
	maxSteps = 50_000_000
)

var errTooManySteps = errors.New("its roles are too large, and combined in too many ways: import it in parts")

// everyTopic stands for Mosquitto's default access, which includes the topics below $SYS.
var everyTopic = []string{"#", "$SYS/#"}

// converter turns roles into rules that allow the same, or less where Shoal cannot say the same.
//
// Mosquitto delivers a message if one list of ACLs allows the subscription and another one allows
// the topic. Shoal has one list, so the converter multiplies the two: see deliveries.
type converter struct {
	defaults struct{ PublishClientSend, PublishClientReceive, Subscribe bool }
	cache    map[string][]types.Rule // by the roles; users share the lists
	steps    int
}

// defaultRules decide about all topics that no role decides about.
func (v *converter) defaultRules() []types.Rule {
	return append(
		asRules("publish", []clause{{filter: "#", allow: v.defaults.PublishClientSend}, {filter: "$SYS/#"}}),
		asRules("subscribe", clausesFor(everyTopic, v.defaults.Subscribe && v.defaults.PublishClientReceive))...)
}

// userRules returns the user's own rules. parts has its own roles, and then those of each group.
func (v *converter) userRules(parts [][]*role) ([]types.Rule, error) {
	all := slices.Concat(parts...)
	if v.steps += len(all); v.isSeparable(parts) {
		return v.rules(parts[0], false)
	}
	return v.rules(all, true) // they decide before the rules of the groups can
}

// isSeparable reports whether the parts can be converted one by one. They cannot if one part's ACLs
// for receiving apply to subscriptions that another part, or the default, allows.
func (v *converter) isSeparable(parts [][]*role) bool {
	readers, restricts := 0, false
	if v.defaults.Subscribe {
		readers++
	}
	for _, roles := range parts {
		if slices.ContainsFunc(roles, func(r *role) bool { return len(r.subscribe)+len(r.receive) > 0 || r.refusesWildcards }) {
			readers++
		}
		for _, r := range roles {
			v.steps += len(r.receive)
			restricts = restricts || r.refusesWildcards || slices.ContainsFunc(r.receive, func(c clause) bool { return c.allow != v.defaults.PublishClientReceive })
		}
	}
	return readers < 2 || !restricts
}

// rules converts roles. If isComplete is true, they are all roles of a client, so subscriptions that
// only the default allows are included.
func (v *converter) rules(roles []*role, isComplete bool) ([]types.Rule, error) {
	if v.steps > maxSteps {
		return nil, errTooManySteps
	}
	key := strconv.AppendBool(nil, isComplete)
	for _, r := range roles {
		key = strconv.AppendInt(append(key, ' '), int64(r.id), 10)
	}
	if rules, ok := v.cache[string(key)]; ok {
		return rules, nil
	}
	var send, subscribe, receive, unusable []clause
	refusesWildcards := false
	tooMany := fmt.Errorf("its roles make more than %d filters, which is too many for a list of rules", maxClauses)
	for _, r := range roles {
		send, receive = append(send, r.send...), append(receive, r.receive...)
		refusesWildcards = refusesWildcards || r.refusesWildcards
		for _, s := range r.subscribe {
			if refusesWildcards && s.isLiteral && s.allow && strings.ContainsAny(s.filter, "+#") {
				unusable = append(unusable, clause{filter: s.filter})
			} else {
				subscribe = append(subscribe, s)
			}
		}
		if v.steps += len(r.send) + len(r.subscribe) + len(r.receive); len(send)+len(subscribe)+len(receive) > 2*maxClauses {
			return nil, tooMany
		}
	}
	if isComplete && v.defaults.Subscribe {
		subscribe = append(subscribe, clausesFor(everyTopic, true)...)
	}
	if isComplete { // or the rules of a group would allow them
		subscribe = append(subscribe, unusable...)
	}
	delivered := v.deliveries(subscribe, receive)
	if len(send)+len(delivered) > maxClauses {
		return nil, tooMany
	}
	rules := append(asRules("publish", send), asRules("subscribe", delivered)...)
	v.cache[string(key)] = rules
	return rules, nil
}

// deliveries returns one list that allows a topic if both lists do. Each clause that allows a
// subscription is replaced by the clauses for receiving, narrowed to its filter.
func (v *converter) deliveries(subscribe, receive []clause) (all []clause) {
	// Clauses at the end that say the same as the default change nothing.
	for len(receive) > 0 && receive[len(receive)-1].allow == v.defaults.PublishClientReceive {
		receive = receive[:len(receive)-1]
	}
	for _, s := range subscribe {
		if s.allow {
			v.steps += len(receive)
			for _, r := range receive {
				// A filter that is too wide may deny, but must not allow.
				if both, isExact := intersect(s.filter, r.filter); both != "" && (isExact || !r.allow) {
					all = append(all, clause{filter: both, allow: r.allow})
				}
			}
		}
		if all = append(all, clause{filter: s.filter, allow: s.allow && v.defaults.PublishClientReceive}); len(all) > maxClauses {
			break
		}
	}
	return all
}

// intersect returns the filter for the topics that both match, or "" if there are none. If that
// depends on a client's names, the result matches more, and isExact is false.
func intersect(a, b string) (both string, isExact bool) {
	if a[0] == '$' && strings.Contains("+#", b[:1]) || b[0] == '$' && strings.Contains("+#", a[:1]) {
		return "", true
	}
	var levels []string
	for isExact = true; ; {
		x, aRest, aMore := strings.Cut(a, "/")
		y, bRest, bMore := strings.Cut(b, "/")
		switch {
		case x == "#":
			return strings.Join(append(levels, b), "/"), isExact
		case y == "#":
			return strings.Join(append(levels, a), "/"), isExact
		case x == y || y == "+":
		case x == "+":
			x = y
		case isPlaceholder(x):
			x, isExact = y, false
		case isPlaceholder(y):
			isExact = false
		default:
			return "", true
		}
		levels = append(levels, x)
		switch {
		case aMore && bMore:
			a, b = aRest, bRest
		case aMore && aRest != "#", bMore && bRest != "#": // a/# also matches a
			return "", true
		default:
			return strings.Join(levels, "/"), isExact
		}
	}
}

func clausesFor(filters []string, allow bool) (all []clause) {
	for _, filter := range filters {
		all = append(all, clause{filter: filter, allow: allow})
	}
	return all
}

// asRules makes one rule of neighbours that decide alike, and leaves out filters that came before.
func asRules(action string, clauses []clause) (rules []types.Rule) {
	seen := map[string]bool{}
	for _, c := range clauses {
		if seen[c.filter] {
			continue
		}
		seen[c.filter] = true
		switch last := len(rules) - 1; {
		case last >= 0 && (rules[last].Allow != nil) == c.allow:
			rules[last].Topics = append(rules[last].Topics, c.filter)
		case c.allow:
			rules = append(rules, types.Rule{Allow: []string{action}, Topics: []string{c.filter}})
		default:
			rules = append(rules, types.Rule{Deny: []string{action}, Topics: []string{c.filter}})
		}
	}
	return rules
}
