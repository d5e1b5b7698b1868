package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// narrowNoticeTime is how long nodes may take to notice that large packets are lost. The cluster's grace begins then.
const narrowNoticeTime = 5 * time.Second

// wrongMTU lets all links of a machine, or one of them, lose large packets in one direction or both.
func wrongMTU(w *world, r *rand.Rand, span time.Duration) bool {
	from, to := w.sides(r, 1)
	if len(to) == 0 {
		return false
	}
	if oneIn(r, 3) {
		to = to[:1]
	}
	if oneIn(r, 2) {
		from, to = to, from
	}
	both, mtu := oneIn(r, 2), pick(r, 1280, 1400, 1450, 1500, 1500)
	var mends []func()
	for _, a := range from {
		for _, b := range to {
			if mends = append(mends, w.cluster.Net.Narrow(a.Host, b.Host, mtu)); both {
				mends = append(mends, w.cluster.Net.Narrow(b.Host, a.Host, mtu))
			}
		}
	}
	w.changed("packets above %d bytes are lost from %v to %v (and back: %v)", mtu, from, to, both)
	ctx, cancel := context.WithTimeout(w.running, span)
	defer cancel()
	var senders sync.WaitGroup
	for _, m := range w.machines() {
		name := fmt.Sprint("large", r.IntN(1e6))
		if !w.isForRestore { // a restore refuses clients, and sends large messages itself
			senders.Go(func() { w.sendLarge(ctx, m, name) })
		}
	}
	if worldtest.Pause(ctx, narrowNoticeTime) {
		w.changed("the nodes have had time to notice that large packets are lost")
	}
	<-ctx.Done()
	for _, mend := range mends {
		mend()
	}
	w.changed("large packets pass again from %v to %v", from, to)
	senders.Wait()
	return true
}

// sendLarge makes the node of a machine send 3 kB to other nodes every few seconds, whatever the load of the seed is.
// It connects with a large Will, which leaves nothing behind.
func (w *world) sendLarge(ctx context.Context, m *machine, name string) {
	will := &packet.Will{Topic: "large/will", Payload: make([]byte, 3000)}
	for more := true; more; more = worldtest.Pause(ctx, 2*time.Second) {
		if p := m.process.Load(); p != nil {
			if c := w.connect(ctx, p, mqttPort, &packet.Connect{Version: packet.V5, ClientID: name, CleanStart: true, Will: will}, time.Minute); c != nil {
				c.Disconnect()
			}
		}
	}
}

// withoutNarrowLinks returns who can talk to whom with packets of any size. A node behind narrow links may keep its
// lease, but the others have to serve without it.
func (w *world) withoutNarrowLinks(talks map[worldtest.Host]hosts) map[worldtest.Host]hosts {
	wide := maps.Clone(talks)
	for a := range talks {
		for b := range talks {
			if w.cluster.Net.IsNarrow(a, b) {
				wide[a] &^= 1 << b
			}
		}
	}
	return wide
}
