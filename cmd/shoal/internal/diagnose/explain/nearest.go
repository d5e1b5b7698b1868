package explain

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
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
	{OtherSpelling, explainSpelling},
	{OtherSpelling, explainForeignWildcard},
	{OtherSpelling, explainPlaceholder},
	{OtherSpelling, explainList},
	{OtherSpelling, explainForeignPrefix},
	{OtherDepth, explainDeeperTopic},
	{OtherDepth, explainShallowerTopic},
	{NoSubscription, explainDifferentLevel},
	{OtherDepth, explainInnerLevel},
}

// findNearMiss returns the subscription that comes nearest to matching a topic, nil if none is near.
func findNearMiss(subscriptions []report.Subscription, name string) *nearMiss {
	for _, s := range subscriptions {
		if share, filter, shared, err := topic.ParseShare(s.Filter); shared && err == nil && topic.MatchOne(share+"/"+filter, name) {
			return &nearMiss{s.Filter, OtherSpelling, fmt.Sprintf("the level after $share is the Share Name, and no part of the filter; %q matches", "$share/NAME/"+share+"/"+filter)}
		}
	}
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
	return fmt.Sprintf("a filter that begins with a wildcard matches no topics that begin with $; subscribe to %q", first+"/#")
}

// explainForeignWildcard finds the wildcards of shells and other brokers.
func explainForeignWildcard(filter, name string) string {
	i := strings.IndexAny(filter, "*>?%")
	if i < 0 || !topic.MatchOne(filter[:strings.LastIndexByte(filter[:i], '/')+1]+"#", name) {
		return ""
	}
	return fmt.Sprintf("%c is no wildcard in MQTT: + stands for one whole level, and # for all further levels", filter[i])
}

// explainPlaceholder finds levels such as {id} and ${id}, which a program was meant to replace.
func explainPlaceholder(filter, name string) string {
	levels, found := strings.Split(filter, "/"), ""
	for i, level := range levels {
		if strings.ContainsAny(level, "{<") || i > 0 && strings.HasPrefix(level, "$") {
			levels[i], found = "+", level
		}
	}
	if found == "" || !topic.MatchOne(strings.Join(levels, "/"), name) {
		return ""
	}
	return fmt.Sprintf("%q looks like a placeholder that was not replaced; + stands for any level", found)
}

func explainList(filter, name string) string {
	for part := range strings.FieldsFuncSeq(filter, func(r rune) bool { return strings.ContainsRune(",;| []'\"", r) }) {
		if part != filter && topic.MatchOne(part, name) {
			return "the filter looks like a list, but each filter needs a subscription of its own"
		}
	}
	return ""
}

// explainForeignPrefix finds prefixes such as $queue, which have a meaning in other brokers.
func explainForeignPrefix(filter, name string) string {
	prefix, rest, _ := strings.Cut(filter, "/")
	if filter[0] != '$' || rest == "" || !topic.MatchOne(rest, name) {
		return ""
	}
	return fmt.Sprintf("%q has no special meaning in a filter; only $share/NAME/ has", prefix)
}

// explainInnerLevel finds levels that only the filter or only the topic has, at its beginning or in its middle.
func explainInnerLevel(filter, name string) string {
	switch want, have := trimCommon(strings.Split(filter, "/"), strings.Split(name, "/")); {
	case len(want) == 0 && len(have) > 0:
		return fmt.Sprintf("the filter lacks %q", strings.Join(have, "/"))
	case len(have) == 0 && len(want) > 0:
		return fmt.Sprintf("the topic lacks %q", strings.Join(want, "/"))
	}
	return ""
}

func explainSpelling(filter, name string) string {
	for _, s := range spellings {
		if f, n := s.plain(filter), s.plain(name); f != "" && n != "" && topic.MatchOne(f, n) {
			return s.why
		}
	}
	return ""
}

func explainDeeperTopic(filter, name string) string {
	if !topic.MatchOne(filter+"/#", name) {
		return ""
	}
	if last := filter[strings.LastIndexByte(filter, '/')+1:]; last == "+" {
		return fmt.Sprintf("+ stands for exactly one level, and the topic has more levels there; %q matches all of them", strings.TrimSuffix(filter, "+")+"#")
	}
	return fmt.Sprintf("the topic has more levels than the filter; %q matches all of them", filter+"/#")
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
