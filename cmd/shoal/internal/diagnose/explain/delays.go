package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// This file answers why a client is slow: a limit holds it back, or the publisher of its topic.

// delays returns those of the client, and those of the topic's latest publisher. Nodes know them only for the last minute.
func (f *facts) delays() (own, ofPublisher []health.Delay) {
	if !f.At.IsZero() && f.Now.Sub(f.At) > time.Minute {
		return nil, nil
	}
	for i := range f.Nodes {
		own = append(own, f.Nodes[i].Delays...)
		if p := f.published.latest; p != nil && p.Node == f.Nodes[i].Node {
			ofPublisher = f.Nodes[i].PublisherDelays
		}
	}
	return own, ofPublisher
}

func (f *facts) delaysText() string {
	own, ofPublisher := f.delays()
	var sentences []string
	for _, d := range slices.Concat(own, ofPublisher) {
		sentences = append(sentences, fmt.Sprintf("Client %q %s.", d.Client, d.Text()))
	}
	return strings.Join(slices.Compact(sentences), " ")
}

// delayVerdict returns the verdict for the first delay that goes on.
func delayVerdict(list []health.Delay, format string) *verdict {
	for _, d := range list {
		reason := HeldBack
		switch {
		case !d.IsPresent():
			continue
		case d.IsRefusal():
			reason = PublishRefused
		case d.Cause == string(broker.DelayRate):
			reason = RateLimited
		}
		return &verdict{reason, fmt.Sprintf(format, d.Client, d.Text()), d.Action}
	}
	return nil
}

func checkDelayed(f *facts) *verdict {
	own, _ := f.delays()
	return delayVerdict(own, "%q %s.")
}

// checkLongDelayed comes before what a long wait causes: a client whose PINGREQ is not read reconnects, and takes over its own session.
func checkLongDelayed(f *facts) *verdict {
	const longSeconds = 10
	own, _ := f.delays()
	return delayVerdict(slices.DeleteFunc(own, func(d health.Delay) bool { return d.Seconds < longSeconds }), "%q %s.")
}

// checkAcksDelayed applies if messages wait for a client that the node does not read: its acknowledgements are held back too.
func checkAcksDelayed(f *facts) *verdict {
	if f.waiting == nil || f.waiting.Messages == 0 {
		return nil
	}
	own, _ := f.delays()
	own = slices.DeleteFunc(own, func(d health.Delay) bool { return d.IsRefusal() || d.Cause == string(broker.DelayOutput) })
	return delayVerdict(own, "Messages wait for %q, and the node reads its acknowledgements late: it %s.")
}

// checkPublisherDelayed applies if the topic's messages reach the cluster late.
func checkPublisherDelayed(f *facts) *verdict {
	_, ofPublisher := f.delays()
	return delayVerdict(slices.DeleteFunc(slices.Clone(ofPublisher), func(d health.Delay) bool { return d.IsRefusal() }),
		"Messages of the topic come late: its publisher %q %s.")
}

// checkAsksAboutDelayedPublisher is checkPublisherDelayed for a question that names the publisher as the client.
func checkAsksAboutDelayedPublisher(f *facts) *verdict {
	if p := f.published.latest; p == nil || p.Client != f.Client || len(f.matching) > 0 {
		return nil
	}
	return checkPublisherDelayed(f)
}
