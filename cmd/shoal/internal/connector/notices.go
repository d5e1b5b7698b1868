package connector

import (
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// SetNotices replaces the notices in the connector's status, and logs the new ones.
func (s *Session) SetNotices(list []target.Notice) {
	list = slices.Clone(list[:min(len(list), maxNotices)])
	for i := range list {
		list[i].Text = shorten(list[i].Text)
	}
	j := s.job
	j.mu.Lock()
	before := j.progress.Notices
	j.progress.Notices = list
	j.mu.Unlock()
	j.logNotices(list, before)
}

// logNotices logs those of list that are not in before.
func (j *job) logNotices(list, before []target.Notice) {
	for _, n := range list {
		switch {
		case slices.Contains(before, n):
		case n.Level == target.Note:
			j.log.Info("a connector has a note", "note", n.Text)
		default:
			j.log.Warn("a connector needs attention", "reason", n.Text)
		}
	}
}

// note adds a notice about where messages go. It stays while this node has the definition.
func (p *pump) note(text string) {
	if j, n := p.session.job, (target.Notice{Level: target.Note, Text: text}); !slices.Contains(j.targetNotices, n) {
		j.targetNotices = append(j.targetNotices, n)
	}
}

// readNotices collects the notices about fields, about births, and of a Writer.
func (p *pump) readNotices(w target.Writer) {
	var own []target.Notice
	if n, ok := w.(target.Noticer); ok {
		own = n.Notices()
	}
	p.session.SetNotices(slices.Concat(own, p.session.job.targetNotices, p.births.notices(), MappingOf(p.session.job.Kind).Notices()))
}
