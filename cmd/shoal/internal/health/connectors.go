package health

import (
	"cmp"
	"fmt"
	"time"
)

// stallTime is how long a connector may stand still. It needs a few seconds to move to another node.
const stallTime = 10 * time.Second

// eachConnector returns the find function for a problem that hits one connector. now is on the clock of its node.
func eachConnector(check func(c *Connector, now time.Time) *Problem) func(*Facts) []Problem {
	return func(f *Facts) (list []Problem) {
		for _, n := range f.Nodes {
			for _, c := range n.Connectors {
				if p := check(&c, n.Time); p != nil {
					p.subject = c.Name
					p.hits(Party{"connector", c.Name})
					list = merge(list, *p)
				}
			}
		}
		return list
	}
}

func stalledConnector(c *Connector, now time.Time) *Problem {
	p := &Problem{Since: now.Add(-c.StillFor)}
	switch queued := count(c.Queued, "message"); {
	case c.IsPaused:
		p.Summary = fmt.Sprintf("Connector %s is paused, with %s queued.", c.Name, queued)
		p.Action = fmt.Sprintf("Run `shoal connector resume %s` before its queue is full.", c.Name)
		if c.Queued == 0 {
			p.Severity = Notice
		}
	case c.StillFor >= stallTime:
		p.Summary = fmt.Sprintf("Connector %s does not move, with %s queued: %s.", c.Name, queued, cmp.Or(c.Failure, "no write has completed lately"))
		p.Action = fmt.Sprintf("Check its target and its configuration; it goes on by itself. `shoal connector show %s` has the details.", c.Name)
	default:
		return nil
	}
	return p
}

func rejectingTarget(c *Connector, _ time.Time) *Problem {
	if c.SetAside == 0 {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("Connector %s keeps %s that its target has rejected.", c.Name, count(c.SetAside, "message")),
		Action:  fmt.Sprintf("`shoal connector set-aside %s` has the reasons. Then use `shoal connector retry` or `shoal connector discard`.", c.Name),
	}
}

func alarmedConnector(c *Connector, _ time.Time) *Problem {
	if c.Alarm == "" {
		return nil
	}
	return &Problem{
		Summary: fmt.Sprintf("Connector %s: %s.", c.Name, c.Alarm),
		Action:  fmt.Sprintf("Check whether the target was restored or has failed over. `shoal connector resume %s` ends the alarm.", c.Name),
	}
}
