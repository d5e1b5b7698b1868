package spool

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// formerPart returns the blocks in the file of a part with a record for each second.
func formerPart(byTopic bool) []Block {
	s := newSet().Create(0)
	for i := range uint64(20) {
		m := &shoalpb.Message{Topic: fmt.Sprint("t/", i%3), Payload: []byte("reading"), PublishedUs: 1}
		if i%2 == 0 {
			m.ExpiryMs = new(uint64(15_000))
		}
		s.Append(&Record{Message: m, At: 1000 * i, WallUs: 500 + i, Flag: 1 | queue.Denied}, 100)
	}
	s.Seal()
	if byTopic {
		return sortByTopic(&s.sealed[0].Part, s.sealed[0].blocks)
	}
	return s.sealed[0].blocks
}

// readRestored returns the records that the readers of a file get.
func readRestored(t *testing.T, p *Part, blocks []Block, byTopic bool) (records []byte) {
	if byTopic {
		entries, _, err := ReadByTopic(p, Topics{}, (&sortedPart{pages: blocks}).read)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			records = append(records, e.Data...)
		}
		return records
	}
	for _, b := range blocks {
		data, err := p.Convert(b.Data)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, data...)
	}
	return records
}

func ignoreRecord(uint64, *Record) error { return nil }

func TestRestoredRecordsHaveTheNewClock(t *testing.T) {
	for _, byTopic := range []bool{false, true} {
		blocks := formerPart(byTopic)
		p, err := DescribeFile(blocks, byTopic, 21_000, 7, ignoreRecord)
		if err != nil {
			t.Fatal(err)
		}
		var want []byte
		for i := range uint64(20) {
			m := &shoalpb.Message{Topic: fmt.Sprint("t/", i%3), Payload: []byte("reading")}
			if i%2 == 0 {
				m.ExpiryMs = new(1000 * (max(i, 6) - 6))
			}
			if !byTopic {
				m.ReceivedUs = 500 + i
			}
			want = (&Record{Message: m, At: 7, WallUs: 500 + i, Flag: 1}).AppendTo(want)
		}
		if got := readRestored(t, &p, blocks, byTopic); !bytes.Equal(got, want) {
			t.Errorf("by topic %t:\n%q, want\n%q", byTopic, got, want)
		}
	}
}

// FuzzDescribeFile: if a file is accepted, the manifest describes exactly what its readers get.
func FuzzDescribeFile(f *testing.F) {
	tail, pages := formerPart(false), formerPart(true)
	f.Add(tail[0].Data, tail[1].Data, uint8(tail[0].To), uint8(tail[1].To), false)
	f.Add(tail[0].Data, tail[1].Data, uint8(tail[0].To+1), uint8(tail[1].To), false)
	f.Add(slices.Concat(tombstone, tail[0].Data), tail[1].Data, uint8(tail[0].To+1), uint8(tail[1].To+1), false)
	f.Add(pages[0].Data, pages[1].Data, uint8(1), uint8(20), true)
	f.Add(pages[0].Data, []byte{}, uint8(1), uint8(20), true)
	f.Fuzz(func(t *testing.T, first, second []byte, border, end uint8, byTopic bool) {
		if border == 0 || end <= border { // package storage refuses these
			return
		}
		blocks := []Block{{0, uint64(border), first}, {uint64(border), uint64(end), second}}
		p, err := DescribeFile(blocks, byTopic, 9000, 7, ignoreRecord)
		if err != nil {
			return
		}
		records := readRestored(t, &p, blocks, byTopic)
		want, err := describe(0, records)
		want.Sum, want.FileClock = crc32.Checksum(records, castagnoli), 9000
		if err != nil || p != want || p.Len() != uint64(end) {
			t.Errorf("%+v, want %+v with %d messages: %v", p, want, end, err)
		}
	})
}
