package histories

import (
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxReachSeconds is the highest max-age. A limit beyond it is not in sight.
const maxReachSeconds = 100 * 365 * 24 * 3600

// Source is a client or a topic that fills a history.
type Source struct {
	// Name is cut after 256 bytes.
	Name string `json:"name"`
	// Percent is its part of the recent bytes, at least.
	Percent uint32 `json:"percent"`
}

func sourceOf(s *shoalpb.HistorySource) *Source {
	if s == nil {
		return nil
	}
	return &Source{strings.ToValidUTF8(string(s.Name), ""), s.Percent}
}

// addOutlook sets the inflow, and finds the limit that it reaches first. o may be nil.
func (s *Status) addOutlook(o *shoalpb.HistoryOutlook) {
	s.BytesPerHour, s.TopClient, s.TopTopic = o.GetBytesPerHour(), sourceOf(o.GetClient()), sourceOf(o.GetTopic())
	if o.GetDiskRoom() == 0 {
		return
	}
	reach := float64(maxReachSeconds + 1)
	consider := func(limit string, seconds float64) {
		if seconds > 0 && seconds < reach {
			reach, s.LimitedBy, s.ExpectedReachSeconds = seconds, limit, max(uint64(seconds), 1)
		}
	}
	consider("max_age", float64(s.MaxAgeSeconds))
	if perSecond := float64(o.BytesPerHour) / 3600; perSecond > 0 {
		consider("max_bytes", float64(s.MaxBytes)/perSecond)
		consider("disk", float64(o.DiskRoom)/perSecond)
		consider("memory", float64(o.MemoryRoom)/perSecond)
	}
}
