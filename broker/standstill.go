package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// This file finds the transient sessions whose oldest message does not move. For durable ones their shards do that.

const (
	// standstillTime is how long the oldest message may wait for its client. After that it is checked each
	// standstillInterval.
	standstillTime     = 2 * time.Minute
	standstillInterval = 5 * time.Second
	// unreadInterval is how often a reader that stands still asks how long its history is.
	unreadInterval = 15 * time.Second
	// maxNamedStalled bounds the list of StalledReaders.
	maxNamedStalled = 16
)

// StalledReader is a transient session whose oldest message has not moved for minutes.
type StalledReader struct {
	Client string
	// Topic is that of the oldest message, or empty if it is not known. It may be shortened.
	Topic string
	Since time.Time
	// Skips: the client has answered later messages.
	Skips bool
	// Unsent are those of Messages that cannot be part of a batch for which it waits. Both include what it has not read
	// of histories.
	Messages, Unsent uint64
}

// stalledReaders has the results of checkStandstill. The zero value is empty. Safe for concurrent use.
type stalledReaders struct {
	mu  sync.Mutex
	all map[*conn]StalledReader
}

// checkStandstill lists c while it stands still, and returns when to check again, zero for no special time. Locked.
func (c *conn) checkStandstill(now time.Time) (again time.Time) {
	if c.accepted.durable || !c.sender.HasUnfinished() {
		c.unlistStalled()
		return time.Time{}
	}
	s, _ := c.turn().Standstill()
	if s.For < standstillTime {
		c.unlistStalled()
		return now.Add(standstillTime - s.For)
	}
	r := StalledReader{
		Client: c.accepted.clientID, Topic: strings.Clone(access.Logged(s.Topic)), Since: now.Add(-s.For), Skips: s.Skips,
		Messages: uint64(s.Messages), Unsent: uint64(s.Unsent),
	}
	for _, h := range c.historyReaders() {
		r.Messages, r.Unsent = r.Messages+h.unread, r.Unsent+h.unread
	}
	l := &c.broker.stalled
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all == nil {
		l.all = map[*conn]StalledReader{}
	}
	l.all[c], c.isStalled = r, true
	return now.Add(standstillInterval)
}

// unlistStalled removes c from Broker.stalled. Locked.
func (c *conn) unlistStalled() {
	if !c.isStalled {
		return
	}
	l := &c.broker.stalled
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, c)
	c.isStalled = false
	for _, h := range c.historyReaders() {
		h.unread = 0
	}
}

// measureUnread sets r.unread. It blocks.
func (c *conn) measureUnread(parent context.Context, r *historyReader, name string) {
	ctx, cancel := context.WithTimeout(parent, findHistoryTimeout)
	defer cancel()
	info, _ := c.broker.cluster.FindHistory(ctx, name)
	if info == nil { // the next measurement may have an answer
		return
	}
	c.io.Lock()
	defer c.unlock()
	cursor, end := r.sub.History, info.End
	if cursor.End != nil {
		end = min(end, *cursor.End)
	}
	r.unread = end - min(end, max(cursor.Offset, info.First))
}

// StalledReaders returns how many transient sessions stand still, and the worst: those that skip a message, and then those
// with most messages.
func (b *Broker) StalledReaders() (worst []StalledReader, count int) {
	b.stalled.mu.Lock()
	all := slices.Collect(maps.Values(b.stalled.all))
	b.stalled.mu.Unlock()
	slices.SortFunc(all, func(x, y StalledReader) int {
		switch {
		case x.Skips == y.Skips:
			return cmp.Or(cmp.Compare(y.Unsent, x.Unsent), cmp.Compare(x.Client, y.Client))
		case x.Skips:
			return -1
		}
		return 1
	})
	return all[:min(len(all), maxNamedStalled)], len(all)
}
