package queue

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// MaxLate is the highest Ref.Late: 49 days.
const MaxLate = math.MaxUint32

// rowLateShift is where a row has Ref.Late, in the number with the flags. Builds that do not know it ignore it.
const rowLateShift = 24

// Age returns how many milliseconds the entry has been queued at the time now.
func (r *Ref) Age(now uint64) uint64 {
	age := r.Body.Age(now)
	return age - min(age, uint64(r.Late))
}

// Aged returns the message, nil if it is not in memory, and the age that counts against its Message Expiry Interval. That
// is Age, unless the caller has to read an expiring message from the state file.
func (r *Ref) Aged(now uint64) (message *shoalpb.Message, ageMs uint64) {
	b := r.Body
	switch age := r.Age(now); {
	case r.Late == 0 || b.Until == body.Never:
		return b.Message, age
	case b.Message == nil:
		return nil, b.Age(now)
	default:
		return b.Remaining(now - age), age
	}
}
