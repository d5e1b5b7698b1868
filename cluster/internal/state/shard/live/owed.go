package live

import (
	"cmp"
	"slices"
	"strings"
)

// This file handles the topics whose latest message the session's queue has lost, from
// logformat.FormatFlow on. A page that was read before that message lacks it. The retained send still moves past
// such a topic, because otherwise a topic that changes all the time would hold up the others. The
// retained send then owes the topic, and comes back to it later.

// account adds a record to the counts of l (sign 1), or removes it (-1). Call it before and after each
// change.
func (l *Topics) account(name string, t *Topic, sign int) {
	if t.missed {
		l.missed += sign
	}
	if t.owed {
		l.owedBytes += sign * (topicBytes + len(name))
	}
	switch {
	case t.body == 0 && (t.publishers == nil || len(t.publishers) > 0):
		l.unnumbered += sign
	case t.body == 0:
	case sign < 0:
		delete(l.byBody, t.body)
	case l.byBody == nil:
		l.byBody = map[uint64]string{t.body: name}
	default:
		l.byBody[t.body] = name
	}
}

// update changes the record of a topic, which must exist. A record of format 1 stays as it is: its row has only
// the name, so a replica that restarts would lose the change.
func (l *Topics) update(name string, how func(*Topic)) {
	t := l.byName[name]
	if t.publishers == nil {
		return
	}
	l.account(t.name, t, -1)
	how(t)
	l.account(t.name, t, 1)
}

// Queued must follow Add. body is the number of the message. If the topic was owed, it is not any more.
func (l *Topics) Queued(name string, body uint64) {
	if l.byName[name].owed {
		l.Passed(name)
		return
	}
	l.update(name, func(t *Topic) { t.body, t.missed = body, false })
}

// Refused must follow Missed, or Forget if the topic could not be recorded.
func (l *Topics) Refused(name string) {
	if l.byName[name] != nil {
		l.update(name, func(t *Topic) { t.missed = true })
	} else if l.forgotten != nil {
		l.forgotten.missed = true
	}
}

// PushedOut records that newer messages have pushed a retained one out of the queue, in the entry at
// an index. body is the message's number; the caller cannot name the topic, because the message may
// have left memory. value says that the message had taken the place of the retained message in the
// retained send.
func (l *Topics) PushedOut(body uint64, value bool, index uint64) {
	name, latest := l.byBody[body]
	switch {
	case latest:
		l.update(name, func(t *Topic) {
			l.forgetPublishers(name, t)
			t.missed, t.Given = true, t.Given && !value
		})
	case l.unnumbered > 0: // it may be the latest message of a topic without a number
		l.Forget(index)
		l.Refused("")
	}
}

// forgetPublishers forgets which messages of a topic the session has got.
func (l *Topics) forgetPublishers(name string, t *Topic) {
	l.bytes -= t.size(name)
	t.publishers, t.body = []string{}, 0
	l.bytes += t.size(name)
}

// Unnumber forgets the numbers of messages, because the session has moved to a shard that has other numbers.
func (l *Topics) Unnumber() { l.UnnumberFrom(0) }

// UnnumberFrom forgets the numbers from first on.
func (l *Topics) UnnumberFrom(first uint64) {
	for name, t := range l.byName {
		if t.body >= first {
			l.update(name, func(t *Topic) { t.body = 0 })
		}
	}
}

// Renumber records that a queued message has another number now.
func (l *Topics) Renumber(was, is uint64) {
	if name, latest := l.byBody[was]; latest {
		l.update(name, func(t *Topic) { t.body = is })
	}
}

// IsMissed reports whether the session has lost a message of the topic that a page may lack. read is when the page
// was asked for.
func (t *Topic) IsMissed(read uint64) bool { return t != nil && t.missed && t.Last > read }

// Lacks returns the topics that are not owed yet, and whose latest message a page may lack. read is as for IsMissed,
// within selects the topics that the page is about. ok is false if the name of such a topic is not known, or if the owed
// topics would take more than most bytes.
func (l *Topics) Lacks(read uint64, within func(name string) bool, most int) (names []string, ok bool) {
	if l.missed == 0 || l.forgotten.IsMissed(read) {
		return nil, !l.forgotten.IsMissed(read)
	}
	size := l.owedBytes
	for name, t := range l.byName {
		switch {
		case t.owed || !t.IsMissed(read):
		case name[0] == 0: // see hashOf
			return nil, false
		case within(name):
			names, size = append(names, name), size+topicBytes+len(name)
		}
	}
	return names, size <= most || len(names) == 0
}

// Owe records that the retained send has passed a topic of Lacks.
func (l *Topics) Owe(name string) { l.update(name, func(t *Topic) { t.owed = true }) }

// Owes reports whether the retained send has to come back to a topic.
func (l *Topics) Owes(name string) bool {
	return l.owedBytes > 0 && l.byName[name] != nil && l.byName[name].owed
}

// OwesAny reports whether the retained send has to come back to any topic.
func (l *Topics) OwesAny() bool { return l.owedBytes > 0 }

// Owed returns up to most owed topics, first those that have been quiet for longest.
func (l *Topics) Owed(most int) (names []string) {
	for name, t := range l.byName {
		if t.owed {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(l.byName[a].Last, l.byName[b].Last), strings.Compare(a, b))
	})
	return names[:min(len(names), most)]
}
