package server

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// This file has the facts about clients that do not take their messages. Shards know those of persistent sessions, and
// the broker those of clean ones.

func readerFacts(queues session.Standstills) health.Readers {
	f := health.Readers{Count: queues.Count}
	for _, q := range queues.Named {
		f.Named = append(f.Named, health.Reader{
			Client: health.Clip(q.Client), Skips: q.Skips, Messages: q.Messages, Unsent: q.Unsent, Topic: health.Clip(q.Topic),
			For: time.Duration(q.ForMs) * time.Millisecond, Age: time.Duration(q.AgeMs) * time.Millisecond,
		})
	}
	return f
}

func (s *Server) stalledCleanSessions(now time.Time) health.Readers {
	worst, count := s.broker.StalledReaders()
	f := health.Readers{Count: count}
	for _, r := range worst {
		f.Named = append(f.Named, health.Reader{
			Client: health.Clip(r.Client), IsClean: true, Skips: r.Skips, Messages: r.Messages, Unsent: r.Unsent, Topic: health.Clip(r.Topic), For: now.Sub(r.Since),
		})
	}
	return f
}

func (s *Server) rejections(now time.Time) (list []health.Loss) {
	for _, r := range s.broker.RecentRefusals() {
		list = append(list, health.Loss{
			Client: health.Clip(r.Client), Cause: health.RefusedByClient, Messages: r.Messages, FirstAgo: now.Sub(r.First), LastAgo: now.Sub(r.Last), PerMinute: r.PerMinute,
		})
	}
	return list
}
