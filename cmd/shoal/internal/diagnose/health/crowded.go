package health

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// Crowded describes a shard's part of a limit for sessions or retained messages, which is reached or soon will be.
type Crowded struct {
	// Limit is the key.
	Limit       string
	Bound, Used uint64
	// The largest user holds Has of Used, and is refused after Room more.
	Has, Room uint64
	// User is its name. Anonymous clients have an Address instead. Both are empty if they are not known.
	User, Address string `json:",omitempty"`
	// Tenant takes their place if the payer is one.
	Tenant string `json:",omitempty"`
}

// HasCulprit reports whether one user holds so much that it is worth naming.
func (c *Crowded) HasCulprit() bool { return c.Has > 0 && c.Has >= c.Used/4 }

func (c *Crowded) percent(n uint64) int { return int(100 * float64(n) / float64(max(c.Bound, 1))) }

// refusedAt names what each limit refuses.
var refusedAt = map[string]string{
	"max-sessions":       "new persistent sessions",
	"max-sessions-bytes": "new subscriptions of persistent sessions, and Wills,",
}

// crowdedLimits returns the find function for the limits that are reached, or for the others. Each is one problem, with
// the figures of its fullest shard.
func crowdedLimits(isReached bool) func(*Facts) []Problem {
	return func(f *Facts) (list []Problem) {
		fullest, shardOf := map[string]Crowded{}, map[string]string{}
		led, _ := f.leaders()
		for _, s := range led {
			for _, c := range s.Crowded {
				if other, ok := fullest[c.Limit]; !ok || c.Room < other.Room {
					fullest[c.Limit], shardOf[c.Limit] = c, s.Shard
				}
			}
		}
		for _, limit := range sortedKeys(fullest) {
			if c := fullest[limit]; (c.Room == 0) == isReached {
				list = append(list, c.problem(f, shardOf[limit]))
			}
		}
		return list
	}
}

func (c *Crowded) problem(f *Facts, shard string) Problem {
	p, who, selector := Problem{subject: c.Limit}, "One user or address", ""
	switch {
	case c.Tenant != "":
		who, selector = fmt.Sprintf("Tenant %q", c.Tenant), " --prefix '"+topic.JoinTenant(c.Tenant, "")+"'"
		p.hits(Party{"tenant", c.Tenant})
	case c.HasCulprit() && c.User != "":
		who, selector = fmt.Sprintf("User %q", c.User), " --user NAME"
		p.hits(Party{"user", c.User})
	case c.Address != "":
		who = "The address " + c.Address + ", with anonymous clients,"
		fallthrough
	default:
		p.hits(Party{Kind: "cluster"})
	}
	refused := cmp.Or(refusedAt[c.Limit], "new retained messages")
	p.Summary = fmt.Sprintf("%s has used %d %% of its part of %s. ", shard, c.percent(c.Used), c.Limit)
	holds := fmt.Sprintf("%s holds %d %% of that", who, int(100*float64(min(c.Has, c.Used))/float64(max(c.Used, 1))))
	switch {
	case c.HasCulprit() && c.Room == 0:
		p.Summary += fmt.Sprintf("%s. Its %s are refused, so that others still find room.", holds, refused)
	case c.HasCulprit():
		p.Summary += fmt.Sprintf("%s. Its %s will be refused at about %d %%.", holds, refused, c.percent(c.Used+c.Room))
	case c.Room == 0 && c.Used <= c.Bound/2:
		p.Summary += "A message was refused that is larger than what is left."
	case c.Room == 0:
		p.Summary += fmt.Sprintf("Many users share it, and %s are refused.", refused)
	default:
		p.Summary += fmt.Sprintf("Many users share it. When it is full, %s will be refused.", refused)
	}
	if strings.HasPrefix(c.Limit, "max-retained") {
		if c.Room == 0 {
			p.Summary += " Publishers with MQTT 3 and bridges wait until there is room."
			addWaitingBridges(f, &p)
		}
		p.Action = "Delete those that nobody needs with `shoal retained delete FILTER`, which frees the publishers at once; " +
			"`shoal retained list --older-than 30d` finds old ones. Or raise " + c.Limit + " on all nodes, and restart them."
		return p
	}
	p.Action = "Delete abandoned sessions (`shoal session delete --offline-for 30d" + selector + " --dry-run`), or raise " + c.Limit +
		". Give each device one Client Identifier, and set max-session-expiry, which holds from a session's next connection on."
	return p
}

// addWaitingBridges names the bridges that wait at the limit for retained messages. They do not refuse, because
// the other broker would drop the message.
func addWaitingBridges(f *Facts, p *Problem) {
	var bridges Problem
	for _, n := range f.Nodes {
		for _, c := range n.Connectors {
			if c.AwaitsRetained {
				bridges.hits(Party{"connector", c.Name})
			}
		}
	}
	if len(bridges.Affected) > 0 {
		p.Summary += fmt.Sprintf(" The incoming messages of %s wait now: all of QoS 1 and 2, retained or not.", bridges.whom())
		p.Affected = append(p.Affected, bridges.Affected...)
	}
}
