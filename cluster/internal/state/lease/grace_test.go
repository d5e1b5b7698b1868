package lease

import (
	"testing"
	"time"
)

func TestGraceOfAFencedProcess(t *testing.T) {
	const began, outage = time.Hour, 20 * time.Second
	d := withGrace(Normal)
	whole := d.Keep() - d.DeadAfter
	for name, test := range map[string]struct {
		isOver      bool
		isOutage    bool
		least, most time.Duration
	}{
		"silence":              {least: whole, most: whole + d.Renew},
		"its end is reported":  {isOver: true},
		"there is no majority": {isOutage: true, least: outage + whole - d.Lease, most: outage + whole + maxComeback},
	} {
		l := NewTable(began, d.Renew, 1, []Process{{abc[0], d.Patience}})
		l.SetGrace(d, began)
		l.SetKept(began, abc[2:])
		if test.isOver {
			l.Over(began, Member{abc[2].Node, abc[2].Boot + 1})
		}
		now := began
		for ; len(l.EndedGraces(now)) == 0 && now < began+time.Minute; now += d.Renew {
			l.Renew(now, Report{Node: "a", Boot: 1, Applied: 1}, !test.isOutage || now > began+outage)
		}
		if took := now - began; took < test.least || took > test.most {
			t.Errorf("%s: the grace ends after %v", name, took)
		}
	}
}

// TestFenceDoesNotProlongTheWait: a node that is fenced again and again without ever getting a lease must let its clients go.
func TestFenceDoesNotProlongTheWait(t *testing.T) {
	d := withGrace(Normal)
	h, now := NewHolder(d), time.Hour
	h.Granted(now)
	for ; !h.CloseClients(now); now += d.Renew {
		if now > time.Hour+d.Lease {
			h.Resume(now - d.Renew)
		}
		if now > time.Hour+d.Lease+d.Keep()+d.Renew {
			t.Fatal("the clients stay")
		}
	}
}
