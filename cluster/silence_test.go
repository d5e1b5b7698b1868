package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/routing"
)

// Where nobody can take over, a disk that pauses delays acknowledgements. Nobody is closed, and no Will is
// published, also if the pause is longer than a request may wait otherwise.
func TestScenarioDiskPausesWithoutSuccessor(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, test := range []struct {
		name   string
		size   int
		dead   string
		pauses []string
	}{
		{"single node", 1, "", []string{"n1"}},
		{"the leader of two", 2, "", []string{"n1"}},
		{"a follower, with the third node dead", 3, "n3", []string{"n2"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := newScenario(t, test.size, 1)
			defer c.healDisks()
			c.lead(0, "n1")
			c.lead(1, "n1")
			if test.dead != "" {
				c.kill(test.dead)
				eventually(t, "the dead node is fenced", func() error {
					if !c.node("n1").view.IsFenced(routing.Process{Node: test.dead, Boot: 1}) {
						return errors.New("it is up")
					}
					return nil
				})
			}
			sub := c.node("n1").open(t, "sub", true, 1000)
			sub.subscribe("#", 1)
			var clients []*client
			for _, n := range c.up() {
				clients = append(clients, n.openWith(t, willOf("gone-"+n.config.NodeID, 0, 0, false), nil))
			}

			for _, name := range test.pauses {
				c.disk(name).hang()
			}
			acked, subscribed := clients[0].publishing("a", 1, "late"), sub.subscribing("b")
			for _, n := range c.up() {
				eventually(t, n.config.NodeID+" is unready", func() error { return unready(n, "disk") })
			}
			select {
			case err := <-acked:
				t.Fatalf("the publish is answered during the pause: %v", err)
			case err := <-subscribed:
				t.Fatalf("the subscription is answered during the pause: %v", err)
			case <-time.After(leader.AwayTimeout):
			}
			c.healDisks()
			for _, answer := range []<-chan error{acked, subscribed} {
				if err := wait(t, "an acknowledgement", answer); err != nil {
					t.Fatal(err)
				}
			}
			c.ready()
			clients[len(clients)-1].publish("a", 1, "after")
			sub.expect("late", "after")
			for _, x := range append(clients, sub) {
				if len(x.lost) > 0 {
					t.Errorf("a client of %s was closed", x.n.config.NodeID)
				}
			}
		})
	}
}

func TestVoterDisks(t *testing.T) {
	well, away := voterDisk{node: "b"}, voterDisk{node: "c", away: true}
	stalls, hangs := voterDisk{node: "d", stalls: true}, voterDisk{node: "e", stalls: true, hangs: true}
	for _, test := range []struct {
		name    string
		others  voterDisks
		goesOn  bool
		awaited []string
	}{
		{"alone", nil, false, []string{"a"}},
		{"one of two", voterDisks{well}, false, []string{"a"}},
		{"one of three", voterDisks{well, well}, true, nil},
		{"another is down", voterDisks{well, away}, false, []string{"a"}},
		{"another may be about to hang", voterDisks{well, stalls}, false, nil},
		{"another hangs", voterDisks{well, hangs}, false, []string{"a", "e"}},
		{"two of five", voterDisks{well, well, well, hangs}, true, nil},
	} {
		voters := append(voterDisks{{node: "a", stalls: true, hangs: true}}, test.others...)
		if goesOn, awaited := voters.canGoOnWithout("a"), voters.awaited(); goesOn != test.goesOn || !slices.Equal(awaited, test.awaited) {
			t.Errorf("%s: goes on %v, waits for %v; want %v, %v", test.name, goesOn, awaited, test.goesOn, test.awaited)
		}
	}
}
