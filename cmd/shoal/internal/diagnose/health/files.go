package health

import (
	"fmt"
	"strings"
	"time"
)

// FileFacts describes the files of a replica's long queues.
type FileFacts struct {
	// Missing has one element for each queue. Only a leader knows it.
	Missing []Missing `json:",omitempty"`
	// Damaged counts the bad files that another replica may have, and Away has the nodes that were asked in vain.
	Damaged int      `json:",omitempty"`
	Away    []string `json:",omitempty"`
	// Copy says in words how far the replica has copied its files.
	Copy      string `json:",omitempty"`
	CopyFails bool   `json:",omitempty"`
}

// Missing counts the messages of a queue that no replica can read. They were queued between From and To.
type Missing struct {
	Client          string
	Messages        uint64
	From, To, Since time.Time
}

func missingMessages(f *Facts) (list []Problem) {
	led, _ := f.leaders()
	for _, s := range led {
		for _, m := range s.Files.Missing {
			who := owner(m.Client)
			command := "`shoal queue skip` and the Client Identifier"
			if who.Kind == "connector" {
				command = "`shoal queue skip --connector " + who.Name + "`"
			}
			list = append(list, Problem{
				subject: m.Client, Affected: []Party{who}, Since: m.Since,
				Summary: fmt.Sprintf("No replica can read %s for %v, queued from %s to %s. Delivery stops there.",
					count(m.Messages, "message"), who, m.From.Format(time.RFC3339), m.To.Format(time.RFC3339)),
				Action: "Put back the files that the log names, if you have copies. Otherwise give the messages up with " + command + ".",
			})
		}
	}
	return list
}

// eachReplica returns the find function for a problem of one replica.
func eachReplica(check func(node, shard string, files *FileFacts) *Problem) func(*Facts) []Problem {
	return func(f *Facts) (list []Problem) {
		for _, n := range f.Nodes {
			for _, s := range n.Shards {
				if p := check(n.Node, s.Shard, &s.Files); p != nil {
					p.subject, p.Affected = n.Node+" "+s.Shard, []Party{node(n.Node), {"shard", s.Shard}}
					list = append(list, *p)
				}
			}
		}
		return list
	}
}

func damagedFiles(node, shard string, f *FileFacts) *Problem {
	if f.Damaged == 0 {
		return nil
	}
	p := &Problem{
		Summary: fmt.Sprintf("Node %s cannot read %s with queued messages of %s, and asks the other replicas.", node, count(f.Damaged, "file"), shard),
		Action:  "Check its disk.",
	}
	if len(f.Away) > 0 {
		p.Action += " The repair waits for " + strings.Join(f.Away, ", ") + ": start the nodes that are down."
	}
	return p
}

func copyingReplica(node, shard string, f *FileFacts) *Problem {
	if f.Copy == "" {
		return nil
	}
	p := &Problem{
		Summary: fmt.Sprintf("Node %s copies the long queues of %s: %s.", node, shard, f.Copy),
		Action:  "Its replica does not count until it has them. Ask `shoal cluster can-lose` before you stop a node.",
	}
	if f.CopyFails {
		p.Severity, p.Action = Warning, "Check its disk and its network. The copy goes on where it stopped."
	}
	return p
}
