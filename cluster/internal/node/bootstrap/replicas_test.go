package bootstrap

import (
	"testing"

	"pgregory.net/rapid"
)

// TestFoundersAgreeOnReplicas: no cluster is created while one founder wants another number of replicas.
func TestFoundersAgreeOnReplicas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &world{t: t, expect: 3, healed: true}
		for _, name := range []string{"a", "b", "c"} {
			n := &simNode{name: name}
			w.nodes = append(w.nodes, n)
			w.newDisk(n)
			w.start(n)
			n.proc.b.c.Replicas = 5
		}
		born := func() (count int) {
			for range 4 {
				for _, n := range w.nodes {
					if _, _, err := n.proc.b.round(t.Context()); err != nil {
						t.Fatal(err)
					}
				}
			}
			for _, n := range w.nodes {
				if n.disk.cluster != "" {
					count++
				}
			}
			return count
		}
		odd := w.nodes[w.draw(0, 2, "the odd one")].proc.b
		odd.c.Replicas = 0
		if n := born(); n != 0 {
			t.Fatalf("%d nodes have created a cluster", n)
		}
		odd.c.Replicas = 5
		if n := born(); n != 3 {
			t.Fatalf("all agree, and %d belong to a cluster", n)
		}
	})
}
