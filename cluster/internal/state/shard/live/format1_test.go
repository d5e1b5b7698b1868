package live

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A retained send may outlast an upgrade. A replica that restarts meanwhile must decide as the others do.
func TestRecordOfFormat1SurvivesRestart(t *testing.T) {
	row := func(l *Topics) *shoalpb.ReplayRow {
		r := &shoalpb.ReplayRow{}
		l.Record(r)
		return r
	}
	var running Topics
	running.AddOfAnybody("a")
	running.Add("a", "sensor", 5, false)
	running.Queued("a", 7)
	restarted := Restore(row(&running))
	running.PushedOut(7, false, 6)
	restarted.PushedOut(7, false, 6)
	if got, want := row(&restarted).String(), row(&running).String(); got != want {
		t.Errorf("the restarted replica has %s, the other %s", got, want)
	}
}
