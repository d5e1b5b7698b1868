package server

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// groupFacts describes the messages of Shared Subscriptions that must wait, or that members have left unanswered.
func (s *Server) groupFacts(now time.Time) (f health.GroupFacts) {
	for _, w := range s.node.Leads.GroupWaits() {
		list := &f.Untaken
		if w.IsSent {
			list = &f.Sent
		}
		if list.Add(w.Client, uint64(w.Messages), time.Time{}) {
			list.Example = health.Clip(w.Share)
		}
	}
	for _, u := range s.broker.Unanswered() {
		f.AddUnanswered(health.Unanswered{Share: u.Share, Topic: u.Topic, Sum: u.Sum, Clients: u.Clients, LastAgo: now.Sub(u.Last)})
	}
	return f
}
