package userfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
)

// role is a role of dynamic security. Each list is in the order in which Mosquitto asks it.
type role struct {
	name                     string
	id                       int
	send, subscribe, receive []clause
	// refusesWildcards makes Mosquitto refuse each subscription with a wildcard that gets to this role.
	refusesWildcards bool
}

// clause allows or denies the topics of a filter.
type clause struct {
	filter string
	allow  bool
	// isLiteral: the clause is about a subscription to exactly this filter.
	isLiteral bool
}

type roleACL struct {
	ACLType, Topic string
	Priority       int
	Allow          bool
}

// readRole reads a role, and notes what Shoal cannot do alike.
func readRole(c *collector, n node, hasPlaceholders bool) (*role, error) {
	e := struct {
		Rolename          string
		AllowWildcardSubs bool
		ACLs              []roleACL
	}{AllowWildcardSubs: true}
	err := n.decode(&e)
	r := &role{name: e.Rolename, refusesWildcards: !e.AllowWildcardSubs}
	if err != nil {
		return r, err
	}
	note := func(format string, args ...any) {
		c.note(n.line, "", "role %.60q: %s", r.name, fmt.Sprintf(format, args...))
	}
	if r.refusesWildcards {
		note("Shoal accepts subscriptions with wildcards, and delivers only the topics that the role allows")
	}
	var literal []clause
	lists := map[string]*[]clause{"publishclientsend": &r.send, "publishclientreceive": &r.receive, "subscribeliteral": &literal, "subscribepattern": &r.subscribe}
	for _, a := range inForce(e.ACLs) {
		kind := strings.ToLower(a.ACLType)
		list := lists[kind]
		filter, isExact := convertFilter(a.Topic, hasPlaceholders && list != &literal)
		switch {
		case strings.HasPrefix(kind, "unsubscribe"):
			if !a.Allow {
				note("%s %.80q is left out: clients may always unsubscribe", a.ACLType, a.Topic)
			}
			continue
		case list == nil:
			note("the unknown acltype %.40q is left out", a.ACLType)
			continue
		case topic.ValidateFilter(a.Topic) != nil:
			return r, fmt.Errorf("%.80q is not a valid Topic Filter", a.Topic)
		case strings.HasPrefix(a.Topic, "$CONTROL"):
			note("%s %.80q is left out: Shoal is managed with shoal user and shoal rule", a.ACLType, a.Topic)
			continue
		case strings.HasPrefix(a.Topic, "$share/"):
			note("%s %.80q is left out: Shoal allows a Shared Subscription if the user may receive all its topics", a.ACLType, a.Topic)
			continue
		case !isExact && a.Allow:
			note("%s %.80q is left out: this Mosquitto does not replace the name after %%, and Shoal would", a.ACLType, a.Topic)
			continue
		case !isExact:
			note("%s %.80q denies %.80q: this Mosquitto does not replace the name after %%, and Shoal would", a.ACLType, a.Topic, filter)
		case !a.Allow && strings.HasPrefix(kind, "subscribe"):
			note("%s %.80q denies its topics also to wider subscriptions, which Mosquitto lets through", a.ACLType, a.Topic)
		}
		*list = append(*list, clause{filter, a.Allow, list == &literal})
	}
	r.subscribe = append(literal, r.subscribe...)
	return r, nil
}

// inForce returns the first ACL of each type and topic, by priority, and then in the order of the file.
func inForce(all []roleACL) []roleACL {
	seen := map[[2]string]bool{}
	all = slices.DeleteFunc(all, func(a roleACL) bool {
		key := [2]string{strings.ToLower(a.ACLType), a.Topic}
		isRepeated := seen[key]
		seen[key] = true
		return isRepeated || a.Topic == ""
	})
	slices.SortStableFunc(all, func(a, b roleACL) int { return cmp.Compare(b.Priority, a.Priority) })
	return all
}

var placeholder = lazyregexp.New(`%[cu{]`)

// convertFilter replaces each level by + in which only Shoal would see a placeholder.
func convertFilter(filter string, hasPlaceholders bool) (converted string, isExact bool) {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if placeholder.MatchString(level) && !(hasPlaceholders && isPlaceholder(level)) {
			levels[i] = "+"
		}
	}
	converted = strings.Join(levels, "/")
	return converted, converted == filter
}

func isPlaceholder(level string) bool { return level == "%c" || level == "%u" }
