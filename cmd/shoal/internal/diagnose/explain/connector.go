package explain

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Connector is what the cluster knows about a connector. It has neither the payloads of the messages
// that are set aside nor the reasons, which may quote them: those need a higher role.
type Connector struct {
	Name string
	// Status is nil if there is no such connector. Others are then the names of those that exist, or
	// Unreadable says why they are not known.
	Status     *connector.Status
	Others     []string
	Unreadable string
	// SetAside counts the messages of the topic among the first Examined that are set aside.
	// LastSetAside is when the last of them was rejected.
	SetAside, Examined uint64
	LastSetAside       time.Time
}

// connectorCauses is causes for a connector.
var connectorCauses = []func(*facts) *verdict{
	checkConnectorExists,
	checkShardReadable,
	checkConnectorCreated,
	checkConnectorTopics,
	checkConnectorDropped,
	checkConnectorQueue,
	checkSetAside,
	checkDiskFull,
	checkPublishDenied,
	checkRoutes,
	checkPublisherRefused,
	checkOtherTopic,
	checkConnectorAddedLater,
	checkConnectorState,
	checkAlarm,
	checkWill,
	checkNotPublished,
	checkLostBetweenNodes,
	checkSetAsideUnread,
	checkPublisherGone,
	checkWritten,
	unknownVerdict,
}

func checkConnectorExists(f *facts) *verdict {
	c := f.Connector
	switch {
	case c.Status != nil:
		return nil
	case c.Unreadable != "":
		return &verdict{NoLeader, fmt.Sprintf("It is unknown whether there is a connector %q: %s.", c.Name, c.Unreadable), checkMembers}
	}
	text := fmt.Sprintf("The cluster has no connector %q: no node has its definition, and it has no queue.", c.Name)
	if len(c.Others) > 0 {
		text += fmt.Sprintf(" It has %s.", namesText(c.Others))
	}
	return &verdict{NoConnector, text, "Check the name, or add the connector with `shoal connector add`."}
}

// checkConnectorCreated applies if the connector has a definition, but no session yet.
func checkConnectorCreated(f *facts) *verdict {
	if f.Session != nil {
		return nil
	}
	return &verdict{ConnectorWaiting, fmt.Sprintf("Connector %q has not started: %s. Until it has, no message is queued for it.", f.Connector.Name, f.Connector.Status.Reason),
		"`shoal cluster members` shows the state and the version of each node."}
}

func checkConnectorTopics(f *facts) *verdict {
	s := f.Connector.Status
	for _, filter := range s.ExcludedTopics {
		if topic.MatchOne(filter, f.Topic) {
			return &verdict{NoSubscription, fmt.Sprintf("Connector %q leaves out %q: its exclude-topics have %q.", s.Name, f.Topic, filter),
				"Change its exclude-topics on all nodes and send them SIGHUP. Earlier messages are not written."}
		}
	}
	if len(f.matching) > 0 {
		return nil
	}
	v := &verdict{NoSubscription, fmt.Sprintf("No topic filter of connector %q matches %q.", s.Name, f.Topic),
		"Add a filter to its topics on all nodes and send them SIGHUP, or correct the topic of the publisher. Earlier messages are not written."}
	if m := findNearMiss(f.Session.Filters, f.Topic); m != nil {
		v.reason, v.text = m.reason, v.text+fmt.Sprintf(" The nearest is %q: %s.", m.filter, m.why)
	} else if len(s.Topics) > 0 {
		v.text += fmt.Sprintf(" It has %s.", namesText(s.Topics))
	}
	if len(s.DiffersOn) > 0 {
		v.text += fmt.Sprintf(" Node %s has another definition, but that of node %s is in force.", strings.Join(s.DiffersOn, ", "), s.Node)
	}
	return v
}

// checkConnectorDropped names a loss, and why the connector does not write.
func checkConnectorDropped(f *facts) *verdict {
	v := cmp.Or(checkDropped(f), checkDroppedUnnamed(f))
	if v == nil {
		return nil
	}
	if v.todo == enlargeQueue {
		v.todo = "Raise the connector's max-queued-messages and max-queued-bytes if it has them. Otherwise add disk space, or set its queue-overflow to auto."
	}
	if state := checkConnectorState(f); state != nil {
		v.text, v.todo = v.text+" "+state.text, state.todo+" "+v.todo
	}
	return v
}

// checkConnectorQueue applies if messages of the topic wait, or may wait in the part of the queue that was not read.
func checkConnectorQueue(f *facts) *verdict {
	w, s := f.waiting, f.Connector.Status
	var waits string
	switch {
	case w != nil && w.Messages > 0:
		waits = fmt.Sprintf("Its queue has %s of %q, and %d in all. The oldest of the topic came %s ago.", f.waitingText(), f.Topic, s.Queued, durationText(w.Oldest))
	case s.Queued > 0 && (w == nil || w.Partly):
		waits = fmt.Sprintf("Messages of %q are probably among the %d in its queue; the oldest of all came %s ago.", f.Topic, s.Queued, durationText(seconds(s.OldestSeconds)))
	default:
		return nil
	}
	if s.FullInSeconds != nil {
		waits += fmt.Sprintf(" The queue will be full in %s.", durationText(seconds(*s.FullInSeconds)))
	}
	if v := checkConnectorState(f); v != nil {
		v.text, v.todo = v.text+" "+waits, f.lossText()+v.todo
		return v
	}
	if s.OldestSeconds == 0 && f.Connector.SetAside > 0 { // the next ones are about to be rejected too
		return nil
	}
	return &verdict{Backlog, fmt.Sprintf("Connector %q is writing, but has not come to the message yet. %s", s.Name, waits),
		f.lossText() + "If the queue grows, the target is slower than the publishers."}
}

// checkConnectorState applies if the connector does not write.
func checkConnectorState(f *facts) *verdict {
	s := f.Connector.Status
	name := value.VisibleShellWord(s.Name)
	if !s.WaitingSince.IsZero() {
		return &verdict{TargetAway, fmt.Sprintf("Connector %q waits for its target, which has not answered a request made %s.", s.Name, f.ago(s.WaitingSince)),
			"Check the target, and the network to it. The connector goes on by itself."}
	}
	switch s.State {
	case connector.Running:
		return nil
	case connector.Paused:
		return &verdict{ConnectorPaused, fmt.Sprintf("Connector %q is paused.", s.Name), fmt.Sprintf("`shoal connector resume %s` lets it write again.", name)}
	case connector.Retrying:
		when := ""
		if !s.LastErrorAt.IsZero() {
			when = " " + f.ago(s.LastErrorAt)
		}
		return &verdict{TargetAway, fmt.Sprintf("The target of connector %q is away or refuses. The last error%s was %q.", s.Name, when, cmp.Or(s.LastError, s.Reason)),
			"Correct what the error names. The connector tries again by itself."}
	case connector.Orphaned:
		return &verdict{ConnectorUndefined, fmt.Sprintf("No node has the definition of connector %q, so it only queues messages.", s.Name),
			fmt.Sprintf("Add it to the configuration of all nodes and send them SIGHUP, or end it with `shoal connector remove %s`.", name)}
	case connector.Stalled:
		return &verdict{ConnectorUndefined, fmt.Sprintf("Node %s has to run connector %q, but lacks its definition.", s.Node, s.Name),
			"Add it to the configuration of that node, and send it SIGHUP."}
	}
	return &verdict{ConnectorWaiting, fmt.Sprintf("Connector %q is %s: %q.", s.Name, s.State, s.Reason), fmt.Sprintf("If this lasts, look at `shoal connector show %s`.", name)}
}

func checkSetAside(f *facts) *verdict {
	c := f.Connector
	if c.SetAside == 0 {
		return nil
	}
	return &verdict{SetAside, fmt.Sprintf("The target of connector %q has rejected %s of %q, the last %s. Rejected messages are set aside.", c.Name, messagesText(c.SetAside), f.Topic, f.ago(c.LastSetAside)), setAsideTodo(c)}
}

func setAsideTodo(c *Connector) string {
	return fmt.Sprintf("`shoal connector set-aside %[1]s` shows the reasons. Correct the target or the mapping, and run `shoal connector retry %[1]s --all`.", value.VisibleShellWord(c.Name))
}

// checkConnectorAddedLater applies if the latest message is older than the connector's filter. A node records
// the filters also when it only defines the connector anew, so the earliest record counts.
func checkConnectorAddedLater(f *facts) *verdict {
	added, p := f.connectorAdded(), f.published.latest
	switch {
	case p != nil && p.Time.Before(added):
		return &verdict{SubscribedLater, fmt.Sprintf("Probably the message is older than connector %q or its filter %q, which was defined %s. %s%s",
			f.Connector.Name, f.matching[0].Filter, f.ago(added), f.publishedText(), f.silenceText()), publishAgain}
	case f.published.isNone() && f.Retained != nil:
		return &verdict{SubscribedLater, fmt.Sprintf("%s Probably its retained message is older than connector %q.", f.publishedText(), f.Connector.Name), publishAgain}
	}
	return nil
}

const publishAgain = "A connector writes only what is published after it was added, and no retained messages from before. Publish the message again."

// connectorAdded returns the earliest time at which a matching filter was defined, zero if no node remembers it.
func (f *facts) connectorAdded() (first time.Time) {
	for i := range f.Nodes {
		for _, e := range f.Nodes[i].Declared {
			if e.Kind == event.Subscribe && (first.IsZero() || e.First.Before(first)) {
				first = e.First
			}
		}
	}
	return first
}

func checkAlarm(f *facts) *verdict {
	s := f.Connector.Status
	if s.Alarm == "" || f.Topic != "" && f.published.isNone() {
		return nil
	}
	return &verdict{TargetLost, fmt.Sprintf("The target of connector %q may have lost messages after it had committed them. The connector has an alarm: %q.", s.Name, s.Alarm),
		fmt.Sprintf("Shoal no longer has such messages. `shoal connector resume %s` ends the alarm.", value.VisibleShellWord(s.Name))}
}

// checkSetAsideUnread applies if more messages are set aside than were searched for the topic.
func checkSetAsideUnread(f *facts) *verdict {
	if c := f.Connector; c.Examined < c.Status.SetAside {
		return &verdict{SetAside, fmt.Sprintf("The target of connector %q may have rejected the message: %s %s set aside. None of the first %d has the topic %q.",
			c.Name, messagesText(c.Status.SetAside), isOrAre(c.Status.SetAside), c.Examined, f.Topic), setAsideTodo(c)}
	}
	return nil
}

// checkWritten applies if the latest message must have passed the queue.
func checkWritten(f *facts) *verdict {
	if !f.hasLeftQueue() {
		return nil
	}
	return &verdict{NothingMissing, fmt.Sprintf("%s Connector %q has probably written it: it is running, its filter %q matches, no message of the topic waits or is set aside, and no node remembers a loss.%s",
		f.publishedText(), f.Connector.Name, f.matching[0].Filter, f.silenceText()),
		"Check that you read the database, table or topic that the connector's definition names. If you expect a later message, look at the publisher."}
}

// connectorText is the step that a connector has instead of session and rules.
func (f *facts) connectorText() string {
	if f.Connector == nil || f.Connector.Status == nil {
		return ""
	}
	s := f.Connector.Status
	text := fmt.Sprintf("Connector %q is %s", s.Name, s.State)
	if s.Node != "" {
		text += ", and belongs to node " + s.Node
	}
	text += fmt.Sprintf(". It has %s queued, and %d set aside.", messagesText(s.Queued), s.SetAside)
	if s.LastError != "" {
		text += fmt.Sprintf(" The last error of its target %s was %q.", f.ago(s.LastErrorAt), s.LastError)
	}
	if s.Alarm != "" {
		text += fmt.Sprintf(" It has an alarm: %q.", s.Alarm)
	}
	return text
}
