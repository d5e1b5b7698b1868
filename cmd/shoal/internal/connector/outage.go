package connector

import (
	"maps"
	"strings"
	"time"
)

// outage decides which failures of a target go into the log: each cause once while the target is away, and
// at most once in logInterval if it comes and goes. The zero value is a target that works.
type outage struct {
	began    time.Time // zero while the target works
	isLogged bool      // a failure was logged since began
	causes   map[string]time.Time
}

// note records a failure, and reports whether it should be logged.
func (o *outage) note(reason string, now time.Time) bool {
	if o.began.IsZero() {
		o.began = now
	}
	if !o.isLogged {
		maps.DeleteFunc(o.causes, func(_ string, logged time.Time) bool { return now.Sub(logged) >= logInterval })
	}
	// The errors of one cause differ in ports and times.
	cause := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, reason)
	if _, known := o.causes[cause]; known || len(o.causes) >= maxLoggedCauses {
		return false
	}
	if o.causes == nil {
		o.causes = map[string]time.Time{}
	}
	o.causes[cause], o.isLogged = now, true
	return true
}

// end records that the target works. logged reports whether the log has named a failure that is over now.
func (o *outage) end(now time.Time) (lasted time.Duration, logged bool) {
	lasted, logged = now.Sub(o.began), o.isLogged
	o.began, o.isLogged = time.Time{}, false
	return lasted, logged
}
