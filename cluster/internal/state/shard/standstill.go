package shard

import (
	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
)

// This file finds the queues that do not move, whatever the cause. All replicas follow that, so that it outlasts a
// leader. It is not stored, and no command depends on it.
//
// session.stillSince is the second of the shard's clock since which the oldest message waits for a connected client, or 0.

const (
	// standstillMs is how long the oldest message may wait for a connected client.
	standstillMs = 120_000
	// A client that crashes on a message is connected only now and then. It counts as present for presentMs after each
	// connection, and countedAbsenceMs of each absence count as standstill.
	presentMs        = 60_000
	countedAbsenceMs = 30_000
	// A shard with messages gets an entry each minute, so one without any for outageMs was down. For resumeMs after that,
	// its sessions may be attached to dead processes that are not fenced yet.
	outageMs = 90_000
	resumeMs = 30_000
	// manyMessages is the least size of a large loss and of a long queue, and the largest batch that needs no Receive Maximum.
	manyMessages = 1000
)

// noteAnswered must follow an Ack, of which last is the result of lastAnswered.
func (s *session) noteAnswered(last uint64, isWindowGuessed bool) {
	if first := s.queue.First(); first != 0 && first < last {
		s.marks |= skips
	}
	if isWindowGuessed {
		s.marks |= guessedWindow
	}
}

// noteProgress must follow each change of s. moved says that its oldest entry has left.
func (s *session) noteProgress(moved bool, now uint64) {
	if q := &s.queue; moved {
		if s.stillSince = 0; q.Sent() == 0 || q.SentHi()-q.First() < uint64(q.Sent()) { // no hole is left
			s.marks &^= skips
		}
	}
	switch {
	case s.queue.Len() == 0:
		s.stillSince = 0
	case s.stillSince == 0 && s.attached():
		s.stillSince = uint32(now/1000) + 1
	}
}

// noteAttached must be called when s gets a connection.
func (s *session) noteAttached(now uint64) {
	if s.marks &^= guessedWindow; s.stillSince != 0 {
		s.stillSince += uint32(quota.Free(now, s.detachedAt+countedAbsenceMs) / 1000)
	}
}

// lastAnswered returns the highest of seqs that the client itself finishes, or 0. Its node finishes those of QoS 0.
func lastAnswered(h backlog.Handle, seqs []uint64) (last uint64) {
	for i := len(seqs) - 1; i >= 0; i-- { // they mostly ascend
		if seqs[i] <= last {
			continue
		}
		if r := h.FindSent(seqs[i]); r != nil && r.Flag.QoS() > 0 {
			last = seqs[i]
		}
	}
	return last
}

// reportsStandstill reports whether the standstill of a session is this shard's to tell, and its client's fault.
func (m *machine) reportsStandstill(s *session, x mqtt.Standstill, now uint64) bool {
	isResuming := now > m.now.Clock+outageMs || now < m.resumedAt+resumeMs
	return m.sessions.loading == nil && (x.IsAway || !isResuming) && m.roleOf(s) == backlog.Client && m.Owns(s.client)
}

func (s *session) standstill(now uint64) (x mqtt.Standstill, found bool) {
	q, seen := &s.queue, s.detachedAt
	if s.attached() {
		seen = now
	}
	switch still := quota.Free(seen, uint64(s.stillSince)*1000); {
	case s.isKept():
		return x, false
	case s.stillSince != 0 && still >= standstillMs && now < seen+presentMs:
		x.ForMs, x.Skips = still, s.marks&skips != 0
	case s.owner == nil && (q.Len() >= manyMessages || s.readers().Len() > 0):
		x.ForMs, x.IsAway = quota.Free(now, seen), true
	default:
		return x, false
	}
	inFlight := q.Sent()
	if s.owner != nil { // the connection holds some back. Its window may be half as large again as the shard knows
		inFlight = min(inFlight, q.Window()*3/2)
	}
	if s.marks&guessedWindow != 0 {
		inFlight = min(inFlight, manyMessages)
	}
	x.Client, x.Messages, x.Unsent, x.AgeMs = s.client, uint64(q.Len()), uint64(q.Len()-inFlight), q.OldestMs(now)
	if r := q.Find(q.First()); r != nil {
		x.Topic = r.Body.Message.GetTopic()
	}
	return x, true
}
