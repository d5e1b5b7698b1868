package shard

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// BenchmarkChoose is the choice of a member, of many that are connected.
func BenchmarkChoose(b *testing.B) {
	for _, members := range []int{4, 64, 1000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			f := newFixture(b, New(testConfig()))
			for i := range members {
				client := fmt.Sprint("c", i)
				conn := f.open(client)
				f.subscribe(client, conn, "$share/g/t", 1)
			}
			pick := &shoalpb.Pick{Share: "$share/g/t"}
			for b.Loop() {
				if _, ok := f.m.shares.Choose(pick, 1, f.m.loads(100)); !ok {
					b.Fatal("nobody")
				}
			}
		})
	}
}
