package mapping

import (
	"cmp"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
)

// ReadsTimes reports whether the configuration says how to read times.
func (m *Mapping) ReadsTimes() bool { return m.times != field.TimeReader{} }

// Time reads a field with a time in the form of time-format or of ISO 8601, or a number since 1970. The result is in
// time-zone, or else in UTC.
func (r *Reader) Time(f Field) (t time.Time, exists bool, err error) {
	if t = r.message.Received; !f.IsReceived() {
		if f.conversion == toTime {
			f.conversion = unconverted
		}
		v, err := r.Read(f)
		if err != nil || v.Kind == field.Missing {
			return t, false, err
		}
		if t, err = r.timeOf(v); err != nil {
			return t, false, err
		}
	}
	return t.In(cmp.Or(r.mapping.times.Zone(), time.UTC)), true, nil
}

func (r *Reader) timeOf(v field.Value) (time.Time, error) {
	t, err := r.mapping.times.Read(v, r.message.Received)
	if err != nil {
		err = fmt.Errorf("%.100q %w", v.Text, err)
	}
	return t, err
}
