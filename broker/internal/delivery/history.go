package delivery

import (
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file takes the pages of the histories that a transient session reads.

// HistoryRoom returns how large the next page may be, or 0 messages if it has to wait. Readers leave half of the queue to
// other messages.
func (t *Turn) HistoryRoom() (messages, bytes int) {
	if !t.env.Serving {
		return 0, 0
	}
	c, queue := &t.env.Client, t.ensureQueue().session
	messages, bytes = max(min(historyPageMessages, c.MaxQueuedMessages/3), 1), max(min(historyPageBytes, c.MaxQueuedBytes/3), 1)
	if 2*queue.Queued() > messages || 2*queue.QueuedBytes() > bytes || t.env.Out.Pending() > min(historyPageBytes, t.env.MaxOutputBytes)/2 {
		return 0, 0
	}
	if t.env.Subscribing || t.isGated() || t.env.ShortOfMemory {
		return 0, 0
	}
	return messages, min(bytes, max(t.env.MaxOutputBytes/2, 1))
}

// checkHistoryRoom is called when the client may have room for another page.
func (t *Turn) checkHistoryRoom() {
	if t.env.ReadsHistory {
		messages, _ := t.HistoryRoom()
		t.ready.HistoryRoom = messages > 0
	}
}

// OfferHistory sends or queues the messages of a page that the client may receive. It returns false, and takes none, if
// the page has to be read again.
func (t *Turn) OfferHistory(sub *shoalpb.Subscription, page []*shoalpb.Message) bool {
	if !t.env.Serving || t.isGated() {
		return false
	}
	// With Value, newer messages do not push it out of the queue.
	d := session.Delivery{QoS: uint8(sub.Qos), Value: true, Identifiers: identifiers(sub.Identifier)}
	for _, m := range page {
		if d.Message = m; !t.env.mayReceive(m) {
			continue
		}
		if t.ready.Counts.Matched++; d.QoS == 0 {
			t.writeRequestedQoS0(&d)
		} else {
			t.enqueueUnlimited(&d)
		}
	}
	return true
}
