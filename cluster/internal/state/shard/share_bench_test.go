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
			sh := f.m.filters.shares["$share/g/t"]
			if sh == nil || len(sh.attached) != members {
				b.Fatal("not all are members")
			}
			pick := &shoalpb.Pick{Share: sh.name}
			for b.Loop() {
				if c := f.m.chooseMember(sh, pick, 1, 100); c.sub == nil {
					b.Fatal("nobody")
				}
			}
		})
	}
}
