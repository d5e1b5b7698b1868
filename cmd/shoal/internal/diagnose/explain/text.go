package explain

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// ago says when something happened: the time, and how long ago that is.
func (f *facts) ago(t time.Time) string {
	form := "15:04:05 MST"
	if f.Now.Sub(t) > 20*time.Hour {
		form = "2 Jan " + form
	}
	return fmt.Sprintf("at %s (%s ago)", t.In(f.Now.Location()).Format(form), durationText(f.Now.Sub(t)))
}

// durationText formats a duration in one unit; from 2 to 48 hours, in hours and minutes.
func durationText(d time.Duration) string {
	switch d = max(d, 0); {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

func seconds(n uint64) time.Duration { return time.Duration(min(n, 1<<32)) * time.Second }

// messagesText returns "1 message", "2 messages" and so on.
func messagesText[N int | uint64](n N) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprintf("%d messages", n)
}

// isOrAre returns the verb for a number of things.
func isOrAre[N int | uint64](n N) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// namesText returns the first few of a list of names. "" stands for a client of the operator, whose name a tenant is not told.
func namesText(names []string) string {
	const few = 3
	quoted := make([]string, 0, few+1)
	for i, n := range names {
		if i == few {
			quoted = append(quoted, fmt.Sprintf("%d more", len(names)-few))
			break
		}
		if n == "" {
			quoted = append(quoted, "a client of the operator")
		} else {
			quoted = append(quoted, fmt.Sprintf("%q", n))
		}
	}
	if n := len(quoted); n > 1 {
		return strings.Join(quoted[:n-1], ", ") + " and " + quoted[n-1]
	}
	return strings.Join(quoted, "")
}

// ruleText names the rule of a decision.
func ruleText(rule string) string {
	if rule == "" {
		return "no rule allows it"
	}
	if strings.Contains(rule, ", rule ") || isByBackEnd(rule) { // the first is one of the cluster's rules
		return rule
	}
	return "rule " + rule
}

func isByBackEnd(by string) bool { return strings.HasPrefix(by, access.BackEndAnswered) }
