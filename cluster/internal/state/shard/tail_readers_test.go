package shard

import (
	"fmt"
	"math/rand/v2"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// seededSpill is a spillFixture with random choices, for the models of those who read tails.
type seededSpill struct {
	*spillFixture
	*rand.Rand
}

// eachSeed runs a model with many seeds.
func eachSeed(t *testing.T, run func(seededSpill)) {
	for seed := range uint64(100) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f := seededSpill{newSpillFixture(t, tinyTails, 1<<20), rand.New(rand.NewPCG(seed, 0))}
			run(f)
			f.restart()
			if stats := f.m.Stats(); stats.Account() != nil || stats.Queued+stats.Due+f.m.DiskUsage().Tails > 0 {
				t.Errorf("%v; %d messages are queued and %d due, %d tails are left", stats.Account(), stats.Queued, stats.Due, f.m.DiskUsage().Tails)
			}
		}) {
			return
		}
	}
}

// refillOne proposes one of the refills that are wanted.
func (f seededSpill) refillOne() {
	if list := f.rows.refills(f.t, f.m); len(list) > 0 {
		f.propose(list[f.IntN(len(list))])
	}
}

// skipPart gives up some sealed part of a client's tail, and returns its records.
func (f seededSpill) skipPart(client string) (records []byte) {
	if t, _ := f.m.Tail(client); len(t.Parts) > 0 {
		p := t.Parts[f.IntN(len(t.Parts))]
		for offset := max(p.From, t.Cursor); offset < p.To; offset++ {
			if !IsRemoved(t.Marks, offset) {
				records = append(records, f.rows.records(f.t, f.m, t.ID, offset, offset+1)...)
			}
		}
		f.propose(&shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: t.ID, From: p.From}})
	}
	return records
}

// sendable returns the first few entries after an entry that a connection may send.
func (f seededSpill) sendable(client string, conn, after uint64) []mqtt.Delivery {
	list, _ := f.rows.entries(f.t, f.m, scriptConn{client: client, conn: conn}, after, 1+f.IntN(6), f.m.Clock())
	return list
}

func numberIn(m *shoalpb.Message) int { return int(parseNumber(string(m.Payload))) }
