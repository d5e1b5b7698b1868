package explain

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
)

// nearMiss says why a Topic Filter does not match a topic although it nearly does.
type nearMiss struct {
	filter string
	reason Reason
	why    string
}

// mistakes are the usual differences between a filter and a topic that it was meant to match, the
// likeliest first. Each function returns "" if the filter has another difference.
var mistakes = []struct {
	reason  Reason
	explain func(filter, name string) string
}{
	{OtherCase, explainCase},
	{OtherSlash, explainSlash},
	{DollarTopic, explainDollarTopic},
	{OtherDepth, explainDeeperTopic},
	{OtherDepth, explainShallowerTopic},
	{NoSubscription, explainDifferentLevel},
}

// findNearMiss returns the subscription that comes nearest to matching a topic, nil if none is near.
func findNearMiss(subscriptions []cluster.Subscription, name string) *nearMiss {
	for _, m := range mistakes {
		for _, s := range subscriptions {
			_, filter, _, err := topic.ParseShare(s.Filter)
			if err != nil {
				continue
			}
			if why := m.explain(filter, name); why != "" {
				return &nearMiss{s.Filter, m.reason, why}
			}
		}
	}
	return nil
}

func explainCase(filter, name string) string {
	if !topic.MatchOne(strings.ToLower(filter), strings.ToLower(name)) {
		return ""
	}
	levels := strings.Split(name, "/")
	for i, want := range strings.Split(filter, "/") {
		if i < len(levels) && want != levels[i] && strings.EqualFold(want, levels[i]) {
			return fmt.Sprintf("upper and lower case differ: the filter has %q, and the topic %q", want, levels[i])
		}
	}
	return ""
}

func explainSlash(filter, name string) string {
	for _, m := range []struct {
		filter, why string
	}{
		{"/" + filter, "the topic begins with a slash, and the filter does not"},
		{strings.TrimPrefix(filter, "/"), "the filter begins with a slash, and the topic does not"},
		{filter + "/", "the topic ends with a slash, and the filter does not"},
		{strings.TrimSuffix(filter, "/"), "the filter ends with a slash, and the topic does not"},
	} {
		if m.filter != filter && m.filter != "" && topic.ValidateFilter(m.filter) == nil && topic.MatchOne(m.filter, name) {
			return m.why
		}
	}
	return ""
}

func explainDollarTopic(filter, name string) string {
	if name[0] != '$' || filter[0] != '+' && filter[0] != '#' || !topic.MatchOne(filter, "x"+name[1:]) {
		return ""
	}
	first, _, _ := strings.Cut(name, "/")
	return fmt.Sprintf("a filter that begins with a wildcard matches no topics that begin with $; subscribe to \"%s/#\"", first)
}

func explainDeeperTopic(filter, name string) string {
	if !topic.MatchOne(filter+"/#", name) {
		return ""
	}
	if last := filter[strings.LastIndexByte(filter, '/')+1:]; last == "+" {
		return fmt.Sprintf("+ stands for exactly one level, and the topic has more levels there; %q matches all of them", strings.TrimSuffix(filter, "+")+"#")
	}
	return fmt.Sprintf("the topic has more levels than the filter; \"%s/#\" matches all of them", filter)
}

func explainShallowerTopic(filter, name string) string {
	n := strings.Count(name, "/") + 1
	levels := strings.Split(filter, "/")
	if len(levels) <= n || !topic.MatchOne(strings.Join(levels[:n], "/"), name) {
		return ""
	}
	if levels[len(levels)-1] == "#" {
		return fmt.Sprintf("the filter needs %d levels or more, and the topic has %d", len(levels)-1, n)
	}
	return fmt.Sprintf("the filter needs %d levels, and the topic has %d", len(levels), n)
}

func explainDifferentLevel(filter, name string) string {
	want, have := strings.Split(filter, "/"), strings.Split(name, "/")
	if len(want) < 2 || len(want) > len(have) {
		return ""
	}
	for i := range want {
		changed := append([]string(nil), want...)
		if changed[i] == "#" || changed[i] == have[i] {
			continue
		}
		changed[i] = have[i]
		if topic.MatchOne(strings.Join(changed, "/"), name) {
			return fmt.Sprintf("level %d differs: the filter has %q, and the topic %q", i+1, want[i], have[i])
		}
	}
	return ""
}
