package health

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file names the clients that send control characters, and the stored messages that have one in their topic.

func controlCharacters(f *Facts) (list []Problem) {
	if p, all := clientProblem(f, func(n *NodeFacts) Clients { return n.Control }); all.Count > 0 {
		p.subject = "refused"
		p.Summary = fmt.Sprintf("%s from %s refused, for example %s.", count(all.Messages, "message"), p.whom(), all.Example)
		p.Action = "Correct the client. If you cannot, and no subscriber uses libmosquitto or Paho for Java, set `allow-control-characters: true` on all nodes."
		list = append(list, p)
	}
	if p := storedControl(f, "topic", func(s *ShardFacts) Clients { return s.ControlRetained }); p != nil {
		p.Summary = fmt.Sprintf("A message with a control character is retained on %s. Many subscribers close their connection at it.", p.whom())
		p.Action = fmt.Sprintf("Delete it with `shoal retained delete %s`.", value.VisibleShellWord(p.Affected[0].Name))
		list = append(list, *p)
	}
	if p := storedControl(f, "client", func(s *ShardFacts) Clients { return s.ControlQueues }); p != nil {
		p.Summary = fmt.Sprintf("The next message for %s has a control character in its topic. Many clients close their connection at it, and get none behind it.", p.whom())
		p.Action = fmt.Sprintf("If the client does, give up the message with `shoal queue skip %s --oldest --force`.", value.VisibleShellWord(p.Affected[0].Name))
		list = append(list, *p)
	}
	return list
}

// storedControl returns a problem without its texts, or nil if no shard names a party.
func storedControl(f *Facts, kind string, of func(*ShardFacts) Clients) *Problem {
	p := &Problem{subject: kind}
	led, _ := f.leaders()
	for _, s := range led {
		c := of(s)
		for _, name := range c.Named {
			p.hits(Party{kind, name})
		}
		p.MoreAffected += c.Count - len(c.Named)
	}
	if len(p.Affected) == 0 {
		return nil
	}
	if slices.ContainsFunc(f.Nodes, func(n *NodeFacts) bool { return n.AllowsControl }) {
		p.Severity = Notice
	}
	return p
}
