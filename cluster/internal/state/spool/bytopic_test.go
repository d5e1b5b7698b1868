package spool

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sortedPart is a part with the pages of its file, and with its records in the order of arrival.
type sortedPart struct {
	Part
	pages   []Block
	entries []Entry
}

func newSortedPart(from uint64, messages []*shoalpb.Message) *sortedPart {
	s, p := newSet().CreateByTopic(0), &sortedPart{}
	s.SkipTo(from)
	for i, m := range messages {
		r := &Record{Message: m, At: uint64(i), WallUs: uint64(1000 - i%1000)}
		s.Append(r, 4<<10)
		p.entries = append(p.entries, Entry{Offset: from + uint64(i), WallUs: r.WallUs, Topic: m.Topic, Data: r.AppendTo(nil)})
	}
	s.Seal()
	p.Part = s.sealed[0].Part
	p.pages = sortByTopic(&p.Part, s.sealed[0].blocks)
	return p
}

func (p *sortedPart) read(from, to uint64) ([]Block, error) {
	return slices.DeleteFunc(slices.Clone(p.pages), func(b Block) bool { return b.To <= from || b.From >= to }), nil
}

func sameEntry(a, b Entry) bool {
	return a.Offset == b.Offset && a.WallUs == b.WallUs && a.Topic == b.Topic && bytes.Equal(a.Data, b.Data)
}

// randomLevels returns levels that share beginnings, sort around the separator, and end before, at and behind keyBytes.
func randomLevels(r *rand.Rand) []string {
	long := strings.Repeat("k", keyBytes-2)
	choices := []string{"", "a", "a!", "ab", "b", "ä", long, long + "kk", long + "kkk", long + "kkl"}
	levels := make([]string, 1+r.IntN(3))
	for i := range levels {
		levels[i] = choices[r.IntN(len(choices))]
	}
	return levels
}

func randomFilter(r *rand.Rand) string {
	levels := randomLevels(r)
	switch r.IntN(4) {
	case 0:
		levels[r.IntN(len(levels))] = "+"
	case 1:
		levels[len(levels)-1] = "#"
	}
	return strings.Join(levels, "/")
}

// TestReadByTopicFindsAllMatches compares the index with a plain search, in parts of one record and of many pages.
func TestReadByTopicFindsAllMatches(t *testing.T) {
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 0))
		messages := make([]*shoalpb.Message, []int{1, 2, 40, 1500}[seed%4])
		for i := range messages {
			messages[i] = &shoalpb.Message{Topic: cmp.Or(strings.Join(randomLevels(r), "/"), "/"), Payload: make([]byte, r.IntN(300))}
		}
		if seed%3 == 0 { // one record takes most of the part
			messages[r.IntN(len(messages))].Payload = make([]byte, 1<<20)
		}
		p := newSortedPart(seed<<50, messages)
		for next, i := p.From, 0; next < p.To; next, i = p.pages[i].To, i+1 { // package storage insists on this
			if b := p.pages[i]; b.From != next || b.To <= next || b.To > p.To {
				t.Fatalf("seed %d: page %d has the range %d to %d", seed, i, b.From, b.To)
			}
		}
		for range 60 {
			filters := []string{randomFilter(r), randomFilter(r)}[:(1+r.IntN(5))/2]
			isOther := func(e Entry) bool {
				return len(filters) > 0 && !slices.ContainsFunc(filters, func(f string) bool { return topic.MatchOne(f, e.Topic) })
			}
			if slices.Contains(filters, "") {
				continue
			}
			got, _, err := ReadByTopic(&p.Part, TopicsOf(filters), p.read)
			got, want := slices.DeleteFunc(got, isOther), slices.DeleteFunc(slices.Clone(p.entries), isOther)
			if err != nil || !slices.EqualFunc(got, want, sameEntry) {
				t.Fatalf("seed %d: %q finds %d of %d records, or in another order (%v)", seed, filters, len(got), len(want), err)
			}
		}
	}
}

// TestOneTopicReadsLittle: less than a fiftieth of a part, whether that has many records of it or few.
func TestOneTopicReadsLittle(t *testing.T) {
	for _, topics := range []int{500, 20_000} {
		messages := make([]*shoalpb.Message, 20_000)
		for i := range messages {
			messages[i] = &shoalpb.Message{Topic: fmt.Sprintf("plant/%d/temp", i%topics), Payload: make([]byte, 170)}
		}
		p := newSortedPart(0, messages)
		for n := 0; n < topics; n += topics / 100 {
			got, size, err := ReadByTopic(&p.Part, TopicsOf([]string{messages[n].Topic}), p.read)
			if err != nil || len(got) != len(messages)/topics || uint64(size) > p.Bytes/50 {
				t.Fatalf("topic %d of %d: %d records for %d of %d bytes (%v)", n, topics, len(got), size, p.Bytes, err)
			}
		}
	}
}

// FuzzPages: whatever a file has, the result is ErrPage or records of the part in their order.
func FuzzPages(f *testing.F) {
	p := newSortedPart(10, []*shoalpb.Message{{Topic: "b"}, {Topic: "a/b", Payload: []byte("p")}, {Topic: "a"}})
	first, second := p.pages[0].Data, p.pages[1].Data
	for n := range len(first) + 1 {
		f.Add(first[:n], second, "a", n%2 == 0)
	}
	for n := range len(second) + 1 {
		f.Add(first, second[:n], "", false)
	}
	f.Add(first, slices.Concat([]byte{1}, second[1:]), "", false)
	f.Add(first, slices.Concat([]byte{3}, second[1:]), "", false)
	f.Fuzz(func(t *testing.T, first, second []byte, prefix string, exact bool) {
		file, topics := &sortedPart{pages: []Block{{10, 11, first}, {11, 13, second}}}, Topics{prefix, exact}
		got, _, err := ReadByTopic(&p.Part, topics, file.read)
		if err != nil && !errors.Is(err, ErrPage) {
			t.Fatal(err)
		}
		for i := 0; err == nil && i < len(got); i++ {
			if e := got[i]; e.Offset < p.From || e.Offset >= p.To || i > 0 && e.Offset < got[i-1].Offset || !topics.has(e.Topic) {
				t.Fatalf("entry %d of %+v is %+v", i, topics, e)
			}
		}
	})
}
