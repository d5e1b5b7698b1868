package auth

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
)

// readGrants reads the permissions in a token, or in a callback's answer. They are an object
// with lists of Topic Filters,
//
//	{"pub": ["a/%c/#"], "sub": ["b/#"], "all": ["c"]}
//
// or a list of rules, of which the first that applies decides,
//
//	[{"permission": "deny", "action": "publish", "topic": "a/secret"}]
//
// As in EMQX, a rule may have qos and retain, and a filter after "eq " is taken literally. Other
// filters may have the placeholders of grantPlaceholderValues. The result is never nil. If v is invalid,
// readGrants returns an error, not an empty list.
func readGrants(v any, names map[string]string) ([]access.Grant, error) {
	l := &grantList{grants: []access.Grant{}, names: names}
	var err error
	switch v := v.(type) {
	case nil:
	case map[string]any:
		err = l.addLists(v)
	case []any:
		for _, item := range v {
			if err = l.addRule(item); err != nil {
				break
			}
		}
	default:
		err = errors.New("want an object of lists, or a list of rules")
	}
	if err != nil {
		return nil, err
	}
	return l.grants, nil
}

// grantList is the state while grants are read.
type grantList struct {
	grants []access.Grant
	names  map[string]string
}

func (l *grantList) add(g access.Grant, filter string) (err error) {
	if len(l.grants) == maxGrants {
		return fmt.Errorf("more than %d rules", maxGrants)
	}
	if literal, is := strings.CutPrefix(filter, "eq "); is {
		g.Filter, g.Exact = literal, strings.ContainsAny(literal, "+#")
	} else if g.Filter, err = expandPlaceholders(filter, l.names, g.Deny); err != nil {
		return err
	}
	if err := topic.ValidateFilter(g.Filter); err != nil {
		return fmt.Errorf("%q: %w", g.Filter, err)
	}
	l.grants = append(l.grants, g)
	return nil
}

// addLists reads the object with lists.
func (l *grantList) addLists(object map[string]any) error {
	actions := map[string]access.Grant{"pub": {Publish: true}, "sub": {Subscribe: true}, "all": {Publish: true, Subscribe: true}}
	for name := range object {
		if _, ok := actions[name]; !ok {
			return fmt.Errorf("%q: want pub, sub or all", name)
		}
	}
	for _, name := range []string{"pub", "sub", "all"} {
		filters, ok := asStrings(object[name])
		if !ok {
			return fmt.Errorf("%s: want a list of topic filters", name)
		}
		for _, f := range filters {
			if err := l.add(actions[name], f); err != nil {
				return err
			}
		}
	}
	return nil
}

// addRule reads one rule of a list of rules.
func (l *grantList) addRule(item any) error {
	object, ok := item.(map[string]any)
	if !ok {
		return errors.New("a rule is not an object")
	}
	for name := range object {
		switch name {
		case "permission", "action", "topic", "topics", "qos", "retain":
		default:
			// The unknown key may be meant to restrict the rule, so it must not be ignored.
			return fmt.Errorf("rule with %q: known are permission, action, topic, topics, qos and retain", name)
		}
	}
	var g access.Grant
	switch object["permission"] {
	case "allow":
	case "deny":
		g.Deny = true
	default:
		return fmt.Errorf("permission %v: want allow or deny", object["permission"])
	}
	switch object["action"] {
	case "publish", "pub":
		g.Publish = true
	case "subscribe", "sub":
		g.Subscribe = true
	case "all":
		g.Publish, g.Subscribe = true, true
	default:
		return fmt.Errorf("action %v: want publish, subscribe or all", object["action"])
	}
	if err := readConditions(&g, object["qos"], object["retain"]); err != nil {
		return err
	}
	one, ok1 := asStrings(object["topic"])
	more, ok2 := asStrings(object["topics"])
	if !ok1 || !ok2 || len(one)+len(more) == 0 {
		return errors.New("a rule needs topic or topics")
	}
	for _, f := range append(one, more...) {
		if err := l.add(g, f); err != nil {
			return err
		}
	}
	return nil
}

// readConditions reads qos, which is a list or a text such as "0,1", and retain. nil means all.
func readConditions(g *access.Grant, qos, retain any) error {
	if is, ok := parseBool(retain); ok {
		g.Retain = &is
	} else if retain != nil && retain != "all" {
		return fmt.Errorf("retain %v: want true or false", retain)
	}
	if qos == nil {
		return nil
	}
	levels, _ := asStrings(qos)
	for level := range strings.SplitSeq(strings.Join(levels, ","), ",") {
		if level = strings.TrimSpace(level); level != "0" && level != "1" && level != "2" {
			return fmt.Errorf("qos %v: want a list of 0, 1 and 2", qos)
		}
		g.QoS |= 1 << (level[0] - '0')
	}
	if g.QoS == 0b111 {
		g.QoS = 0
	}
	return nil
}

// grantPlaceholderValues returns the values of the placeholders in filters.
func grantPlaceholderValues(c *access.Credentials, who *access.Identity, attributes map[string]any) map[string]string {
	id := cmp.Or(who.ClientID, c.ClientID)
	names := map[string]string{"%c": id, "${clientid}": id, "%u": who.Username, "${username}": who.Username, "${cert_common_name}": c.Peer.CertifiedName()}
	for name, v := range attributes {
		names["${client_attrs."+name+"}"], _ = asString(v)
	}
	return names
}

var grantPlaceholder = lazyregexp.New(`%[cu]|` + placeholder.String())

// expandPlaceholders replaces the placeholders of a filter with names. It refuses a name with a wildcard or
// separator, because the filter would match more topics. An unknown placeholder stays as it is,
// except in a denial, which would then deny nothing.
func expandPlaceholders(filter string, names map[string]string, denies bool) (filled string, err error) {
	filled = grantPlaceholder.ReplaceAllStringFunc(filter, func(mark string) string {
		name, known := names[mark]
		switch {
		case !known && !denies:
			return mark
		case !known:
			err = fmt.Errorf("%q: %s is unknown", filter, mark)
		case name == "" || strings.ContainsAny(name, "+#/$%\x00"):
			err = fmt.Errorf("%q: the name for %s is empty or has one of + # / $ %%", filter, mark)
		}
		return name
	})
	return filled, err
}
