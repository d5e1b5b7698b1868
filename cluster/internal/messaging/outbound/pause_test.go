package outbound

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestMovedCommandsGoFirst: commands that waited while their slot moved to a new shard go before later ones of the
// same client.
func TestMovedCommandsGoFirst(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, n := wired(t)
		shards := func(shard uint32) *[directory.Slots]uint32 {
			return (*[directory.Slots]uint32)(slices.Repeat([]uint32{shard}, directory.Slots))
		}
		p.Resume(shards(1))
		n.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 3}})
		p.Pause()
		p.ToSession(7, &Command{Data: []byte("older")})
		p.slots.shards.Store(shards(3)) // as Resume does first
		p.ToSession(7, &Command{Data: []byte("newer")})
		if early := p.Source(3).backlog.take(); len(early) > 0 {
			t.Errorf("%s does not wait for the older command", early[0].Data)
		}
		p.Resume(shards(3))
		got := ""
		for _, c := range p.Source(3).backlog.take() {
			got += fmt.Sprintf("%s ", c.Data)
		}
		if got != "older newer " {
			t.Errorf("sent are %s", got)
		}
	})
}

// TestPauseIsNoSilence: a shard is not asked while slots move, so CONNECTs must not give up on it.
func TestPauseIsNoSilence(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		shards := (*[directory.Slots]uint32)(slices.Repeat([]uint32{1}, directory.Slots))
		if p.Resume(shards); p.Source(1).SinceAnswer() < time.Hour {
			t.Error("the shard counts as having answered, although there was no pause")
		}
		if p.Pause(); p.Source(1).SinceAnswer() != 0 {
			t.Error("the shard counts as silent during the pause")
		}
		if p.Resume(shards); p.Source(1).SinceAnswer() >= time.Hour {
			t.Error("its silence is not counted from the end of the pause")
		}
	})
}
