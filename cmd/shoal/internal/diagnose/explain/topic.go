package explain

import (
	"fmt"
	"slices"
)

// This file answers the question about a topic alone: do its messages come, and does anybody get them?

var topicSteps = []step{
	{"publishers", (*facts).publishersText},
	{"subscribers", (*facts).subscribersText},
	{"retained", (*facts).retainedText},
	{"delays", (*facts).delaysText},
	{"connections", (*facts).unrelatedText},
}

var topicCauses = []func(*facts) *verdict{
	checkPublishDenied,
	checkPublisherRefused,
	checkAnyDropped,
	checkPublisherTakenOver,
	checkOtherTopic,
	checkWill,
	checkNotPublished,
	checkPublisherGone,
	checkPublisherDelayed,
	topicStateVerdict,
}

func topicStateVerdict(f *facts) *verdict {
	text := fmt.Sprintf("%s%s %s", f.publishedText(), f.silenceText(), f.subscribersText())
	switch {
	case !f.hasRoute():
		return &verdict{NoSubscription, text, "A client or a connector has to subscribe to the topic."}
	case f.published.latest == nil:
		return &verdict{Unknown, text, watchTopic(f)}
	}
	return &verdict{Published, text, "Ask with a client too, to see whether that subscriber got it."}
}

// hasRoute reports whether any node knows of subscribers of the topic.
func (f *facts) hasRoute() bool {
	return slices.ContainsFunc(f.Nodes, func(n Node) bool { return len(n.Paths.Places) > 0 })
}

func (f *facts) subscribersText() string {
	var clients []string
	for _, s := range f.Subscriptions {
		if matches(s.Filter, f.Topic) {
			clients = append(clients, s.Client)
		}
	}
	slices.Sort(clients)
	switch {
	case len(clients) > 0:
		return fmt.Sprintf("Its subscribers include %s.", namesText(slices.Compact(clients)))
	case f.hasRoute():
		return "The nodes have a route for it, so it probably has subscribers."
	}
	text := "No subscription matches it."
	if m := findNearMiss(f.Subscriptions, f.Topic); m != nil {
		text += fmt.Sprintf(" A similar one is %q: %s.", m.filter, m.why)
	}
	return text
}
