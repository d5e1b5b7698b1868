package devices

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestDenialsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWorld(t, 1<<20), time.Now()
		a := w.start("a")
		for i := range 2 * maxDenials {
			a.Denied("loud", "", "t", "no")
			a.Denied(fmt.Sprint(i), "", "t", "no")
			time.Sleep(time.Millisecond)
		}
		if lines, loud := w.log.With("WARN"), w.log.With("client=loud"); len(lines) != maxWarnings || len(loud) != 1 {
			t.Errorf("%d warnings, %d of them for one client", len(lines), len(loud))
		}
		if all := a.Denials(); len(all) != maxDenials || all[0].Count != 2*maxDenials || !all[0].Since.Equal(began) {
			t.Errorf("%d clients, the first %+v", len(all), all[0])
		}
		time.Sleep(denialMemory)
		a.Denied("loud", "", "t", "no")
		if all := a.Denials(); len(all) != 1 || all[0].Count != 1 || len(w.log.With("client=loud")) != 2 {
			t.Errorf("after a pause: %+v\n%s", all, &w.log)
		}
	})
}

func TestDenialEndsWithAcceptedPublishes(t *testing.T) {
	w := newWorld(t, 1<<20)
	a := w.start("a")
	connect(a, "x")
	a.Denied("x", "", "t", "no")
	a.Active("x", onePublish)
	w.pass(time.Minute)
	w.expect(a, Query{Denied: true}, "x:connected")
	a.Active("x", onePublish)
	w.expect(a, Query{Denied: true}, "")
}
