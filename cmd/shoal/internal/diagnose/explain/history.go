package explain

import (
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// selects reports whether a subscription asks for the messages of a topic, now or from a history.
func selects(s *report.Subscription, name string) bool {
	if s.History == "" {
		return matches(s.Filter, name)
	}
	return matches(s.Filter, name) || s.HistoryFilter == "" || matches(s.HistoryFilter, name)
}

func namesHistory(filter string) bool {
	_, ok := historyIn(filter)
	return ok
}

// historyIn is history.NameIn, also for the cluster's name of a tenant's filter.
func historyIn(filter string) (name string, ok bool) {
	_, own := topic.SplitTenant(filter)
	return history.NameIn(own)
}

// checkUnknownHistory applies if the client has subscribed to a history that did not exist then.
func checkUnknownHistory(f *facts) *verdict {
	for _, s := range f.Session.Filters {
		if name, ok := historyIn(s.Filter); ok && s.History == "" {
			return &verdict{NoHistory, fmt.Sprintf("There was no history %q when %q subscribed to %q, so that is an ordinary filter.", name, f.Client, s.Filter),
				"Correct the name (`shoal history list`), or add the history. Then the client has to subscribe again."}
		}
	}
	return nil
}

// checkHistoryReader applies if the client gets the topic only from a history, for which routes and QoS 0 do not matter.
func checkHistoryReader(f *facts) *verdict {
	if !f.allMatching(func(s *report.Subscription) bool { return s.History != "" }) {
		return nil
	}
	if e := f.lastEvent(f.clientEvents, event.Drop); e != nil && e.Reason == event.LostOvertaken {
		return &verdict{Dropped, fmt.Sprintf("%q has missed %s of any topic, the last %s: %s.", f.Client, messagesText(max(e.Count, 1)), f.ago(e.Time), e.Reason), dropCause(e).todo}
	}
	s := &f.matching[0]
	text := fmt.Sprintf("%q reads %q from history %s, in the order of arrival. It gets no expired message.", f.Client, f.Topic, s.History)
	if _, own := topic.SplitTenant(s.Filter); strings.HasPrefix(own, history.Topic(s.History)+"/") {
		text += " The topics of its messages begin as its subscription does."
	}
	if f.isOffline() {
		text += " It is not connected, and goes on where it was when it is back."
	}
	return &verdict{ReadsHistory, text, fmt.Sprintf("`shoal history read %s --topic %s` shows whether the history has the message.", s.History, value.VisibleShellWord(f.Topic))}
}
