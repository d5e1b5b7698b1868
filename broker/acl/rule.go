package acl

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// rule is one rule of a list. The first rule that applies decides.
type rule struct {
	where string // for the log: "acl:12"
	spec  *Spec  // nil for Mosquitto's format
	deny  bool
	// The actions to which the rule applies.
	publish, receive, connect bool
	// filters may have placeholders for names (placeholders.go). A rule that is only about
	// connecting has no filters.
	filters []string
	// pattern: the rule is a "pattern" line of Mosquitto. If a name of the client has + or #,
	// this and all later rules allow nothing, as in Mosquitto. Other characters are accepted.
	pattern bool
	// literal: a percent sign in a filter is not a placeholder.
	literal bool
	// The clients to which the rule applies. Every condition that is set must be true. In a
	// list one entry must match.
	user         *string // exact name; empty means a client without a user name
	userWhere    string  // the line that names user
	anonymous    *bool
	users        []string
	clients      []string
	groups       []string
	certificates []string
	addresses    []netip.Prefix
	listeners    []string
	claims       map[string]string
	// Conditions of a PUBLISH.
	qos    []packet.QoS
	retain *bool
}

// Rules are the contents of a file.
type Rules struct {
	rules []rule
	// allow is the decision if no rule applies.
	allow  bool
	shared listCache
	// index is set when it is first needed.
	index     *nameIndex
	indexOnce sync.Once
	// fingerprint is set when it is first needed.
	fingerprint atomic.Pointer[access.Fingerprint]
}

// appliesToClient reports whether the rule applies to the client.
func (r *rule) appliesToClient(c *access.Client) bool {
	who := c.Identity
	switch {
	case r.user != nil && *r.user != who.Username:
	case r.anonymous != nil && *r.anonymous != (who.Username == ""):
	case r.users != nil && !matchesAny(r.users, who.Username, c):
	case r.clients != nil && !matchesAny(r.clients, c.ID, c):
	case r.groups != nil && !slices.ContainsFunc(who.Groups, func(g string) bool { return matchesAny(r.groups, g, c) }):
	case r.certificates != nil && !matchesAny(r.certificates, c.Peer.CertifiedName(), c):
	case r.addresses != nil && !r.matchesAddress(c.Peer):
	case r.listeners != nil && (c.Peer == nil || !matchesAny(r.listeners, c.Peer.Listener, c)):
	case !r.matchesClaims(who):
	default:
		return true
	}
	return false
}

// matchesAny reports whether name matches one of a list of patterns. In a pattern * stands for
// any text, and %u and %c for the client's names.
func matchesAny(list []string, name string, c *access.Client) bool {
	return name != "" && slices.ContainsFunc(list, func(pattern string) bool {
		return glob(pattern, name, c)
	})
}

// glob reports whether name matches the pattern. It goes through name only once, piece by
// piece of the pattern: a client may choose a very long Client Identifier, and trying all
// possibilities for several * could take hours. A * in the client's own names is an ordinary
// character.
func glob(pattern, name string, c *access.Client) bool {
	if strings.Contains(pattern, "%c") && c.ID == "" || strings.Contains(pattern, "%u") && c.Identity.Username == "" {
		return false
	}
	own := strings.NewReplacer("%c", c.ID, "%u", c.Identity.Username)
	pieces := strings.Split(pattern, "*")
	for i := range pieces {
		pieces[i] = own.Replace(pieces[i])
	}
	name, ok := strings.CutPrefix(name, pieces[0])
	if !ok || len(pieces) == 1 {
		return ok && name == ""
	}
	last := len(pieces) - 1
	for _, piece := range pieces[1:last] {
		if _, name, ok = strings.Cut(name, piece); !ok {
			return false
		}
	}
	return strings.HasSuffix(name, pieces[last])
}

func (r *rule) matchesAddress(p *access.Peer) bool {
	if p == nil || p.Remote == nil {
		return false
	}
	tcp, ok := p.Remote.(*net.TCPAddr)
	if !ok {
		return false
	}
	ip, ok := netip.AddrFromSlice(tcp.IP)
	return ok && slices.ContainsFunc(r.addresses, func(net netip.Prefix) bool { return net.Contains(ip.Unmap()) })
}

func (r *rule) matchesClaims(who *access.Identity) bool {
	for name, want := range r.claims {
		if have, ok := who.Claims[name]; !ok || have != want {
			return false
		}
	}
	return true
}

// appliesToPublish reports whether the rule's conditions for a PUBLISH are true.
func (r *rule) appliesToPublish(qos packet.QoS, retain bool) bool {
	return (r.qos == nil || slices.Contains(r.qos, qos)) && (r.retain == nil || *r.retain == retain)
}

// deniesAll reports whether the rule applies to every PUBLISH to a topic, whoever sends it.
func (r *rule) deniesAll(name string) bool {
	restricted := r.user != nil || r.anonymous != nil || r.users != nil || r.clients != nil || r.groups != nil || r.certificates != nil ||
		r.addresses != nil || r.listeners != nil || len(r.claims) > 0 || r.qos != nil || r.retain != nil
	if restricted {
		return false
	}
	for _, f := range r.filters {
		if r.isCommon(f) && topic.MatchOne(f, name) {
			return true
		}
	}
	return false
}

// mayAllow reports whether the rule has a filter that matches the topic for some client.
func (r *rule) mayAllow(name string) bool {
	for _, f := range r.filters {
		if !r.isCommon(f) {
			f = placeholdersToWildcards(f, r.pattern)
		}
		if topic.MatchOne(f, name) {
			return true
		}
	}
	return false
}

// placeholdersToWildcards returns a filter that matches at least what a filter with placeholders matches for
// any client: a level with a placeholder becomes +. In Mosquitto's files a name may have
// slashes, so there everything from the first placeholder on becomes #.
func placeholdersToWildcards(filter string, mosquitto bool) string {
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if !hasPlaceholders(level) {
			continue
		}
		if mosquitto {
			return strings.Join(append(levels[:i], "#"), "/")
		}
		levels[i] = "+"
	}
	return strings.Join(levels, "/")
}
