package shard

import "testing"

func TestFormer(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	first, second := f.open("c"), f.open("c")
	if former, owner := f.m.Former("c", second); !owner || len(former) != 1 || former[0].Conn != first {
		t.Errorf("the second connection: former %v, owner %t", former, owner)
	}
	if former, owner := f.m.Former("c", first); owner || former != nil {
		t.Errorf("the first connection: former %v, owner %t", former, owner)
	}
}
