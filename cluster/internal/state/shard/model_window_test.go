package shard

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func (s *modelSession) mostShared() int {
	if s.shareWindow == 0 || s.shareWindow > 255 {
		return math.MaxInt
	}
	return int(s.shareWindow)
}

func (m *model) advance(s *modelSession, acked int) {
	if !m.attached(s) || s.bid != nil {
		return
	}
	ahead := acked > 0 || m.format < logformat.FormatFlow
	if messages, bytes := m.limitsOf(s); m.format < logformat.FormatTaken || messages < 4096 || bytes < 1<<20 {
		acked = 0
	}
	if len(s.queue) == 0 {
		return
	}
	limit, top, sent, bytes := max(int(2*s.window), 64), min(s.seq, s.queue[0].seq+65534), 0, 0
	inWindow := func() bool {
		messages, size := m.limitsOf(s)
		large := sent < min(messages/2, 65536) && bytes < min(size/2, 128<<20) && (sent < 1024 || !m.isCrowded())
		return sent < limit && (m.format < logformat.FormatFlow || sent < 256 || large)
	}
	room := func() bool {
		return inWindow() || sent < min(4*acked, 1024) && bytes < 256<<10
	}
	for _, e := range s.queue {
		if e.seq > top {
			break
		}
		if e.seq > s.sentHi {
			if !room() || e.share != "" && (!inWindow() || !ahead && sent >= int(s.window) || sent >= s.mostShared()) {
				return
			}
			s.sentHi = e.seq
		}
		sent++
		bytes += body.ContentBytes(e.message)
	}
	if room() { // numbers without an entry count as sent
		s.sentHi = max(s.sentHi, top)
	}
}

func (m *model) ack(s *modelSession, c *shoalpb.Ack) {
	acked, had := 0, len(s.queue)
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
		if slices.Contains(c.Seqs, e.seq) && e.seq <= s.sentHi {
			if acked++; slices.Contains(c.Refused, e.seq) {
				s.dropped++
			}
			return true
		}
		return slices.Contains(c.Expired, e.seq) && (e.seq > s.openHi || m.format >= logformat.FormatLoans && e.qos == 1) && !e.released
	})
	hasReturned := false
	for _, seq := range c.Passed {
		s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
			if e.seq != seq || e.seq > s.sentHi {
				return false
			}
			share, _, _ := strings.Cut(e.share, "\x00")
			hasReturned = hasReturned || share != "" && s.subs[share] == nil
			m.refused(s, e)
			return true
		})
	}
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
		if e.seq > s.sentHi || !slices.Contains(slices.Concat(c.Denied, c.TooLarge), e.seq) {
			return false
		}
		acked++
		s.dropped++
		return true
	})
	if m.endOperatorLimits(s); c.Loan != nil {
		m.setLoan(s, *c.Loan)
	}
	mostShared := s.mostShared()
	s.window, s.shareWindow = cmp.Or(c.Window, s.window), cmp.Or(c.ShareWindow, s.shareWindow)
	awaitsAnswer := hasReturned && acked == 0 && s.mostShared() < math.MaxInt && len(s.queue) > 0 && s.queue[0].seq <= s.sentHi
	if len(s.queue) < had && !awaitsAnswer || c.Window != 0 || s.mostShared() != mostShared {
		m.advance(s, acked)
	}
}
