//test:package serial

package lease

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// TestDetectionsFit checks the rules in the comment of Detection, with the time that an election
// takes on a busy machine.
func TestDetectionsFit(t *testing.T) {
	for name, pause := range map[string]time.Duration{"fast": 200 * time.Millisecond, "normal": time.Second, "slow": 1300 * time.Millisecond} {
		d := Detections[name]
		// how late anything may be in an interval of Renew
		late := d.Renew / 3
		if d.Renew+d.Gather()+pause+late > d.Lease {
			t.Errorf("%s: a node loses its lease after a pause of %v", name, pause)
		}
		if d.Gather() > Normal.Gather() {
			t.Errorf("%s: the leader lets renewals of nodes with other values wait longer than the default does", name)
		}
		if pause+task.OnGrid(d.Election/5)+late/2 > d.Election {
			t.Errorf("%s: a leader loses its place after a pause of %v", name, pause)
		}
		if d.Renew+d.Gather()+d.Election+d.Election/10+late > d.Lease+d.CloseAfter {
			t.Errorf("%s: all clients are disconnected when the machine of the directory's leader fails", name)
		}
		if d.CloseAfter+d.CloseAfter/20+100*time.Millisecond > d.DeadAfter {
			t.Errorf("%s: a node counts as dead before it has disconnected its clients", name)
		}
		if d.Lease > Slow.Lease {
			t.Errorf("%s: builds that do not know Patience count a lease for a shorter time", name)
		}
		if Recorded(d.Recorded()) != d.Patience {
			t.Errorf("%s: the directory records other times", name)
		}
	}
}
