package histories

import "github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"

// LeftOut counts what may be a value of a query's fields, but is not in the answer.
type LeftOut struct {
	// TooLate: samples that are left out, because they came more than 72 hours after the time that the history's key time finds.
	TooLate uint64 `json:"too_late,omitempty"`
	// InList: selected messages that have a field only in the elements of an array that is no batch.
	InList uint64 `json:"in_list,omitempty"`
	// Broken: selected messages with a batch or array that cannot be read to its end. The answer has the samples before that.
	Broken uint64 `json:"broken,omitempty"`
	// WithoutBirth: selected messages of Sparkplug B with a metric that may be a field, but that no birth in the history declares.
	WithoutBirth uint64 `json:"without_birth,omitempty"`
	// Historical: samples that are left out, because Sparkplug B marks them as historical.
	Historical uint64 `json:"historical,omitempty"`
}

// Add adds the counts of another page or message.
func (l *LeftOut) Add(x LeftOut) {
	*l = LeftOut{l.TooLate + x.TooLate, l.InList + x.InList, l.Broken + x.Broken, l.WithoutBirth + x.WithoutBirth, l.Historical + x.Historical}
}

// Total counts messages and samples alike.
func (l *LeftOut) Total() uint64 {
	return l.TooLate + l.InList + l.Broken + l.WithoutBirth + l.Historical
}

// noteOmitted adds to the counts of the visited message what the reader has omitted of a field. found has its readings.
func (f *fieldScan) noteOmitted(l *LeftOut, field *payload.Field, found []payload.Reading) {
	if !f.cameInRange() {
		return
	}
	o := f.reader.Omitted(f.message.Topic, f.message.Payload, field, found)
	l.Historical += uint64(o.Historical)
	if o.InList {
		l.InList = 1
	}
	if o.IsBroken {
		l.Broken = 1
	}
	if o.LacksBirth {
		l.WithoutBirth = 1
	}
}
