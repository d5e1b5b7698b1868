package shard

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// longer gives some clients and topics long names, wherever an entry has them.
func longer(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		text := f.Kind() == protoreflect.StringKind && nameFields[string(f.Name())]
		switch {
		case f.IsMap():
		case f.IsList():
			for i, l := 0, v.List(); i < l.Len(); i++ {
				if text {
					l.Set(i, protoreflect.ValueOfString(lengthened(l.Get(i).String())))
				} else if f.Message() != nil {
					longer(l.Get(i).Message())
				}
			}
		case text:
			m.Set(f, protoreflect.ValueOfString(lengthened(v.String())))
		case f.Message() != nil:
			longer(v.Message())
		}
		return true
	})
}

var nameFields = map[string]bool{"client": true, "publisher": true, "passed": true, "topic": true, "after": true, "next_after": true}

func lengthened(name string) string {
	switch name {
	case "c1", "c2":
		return name + strings.Repeat("x", 300*int(name[1]-'0'))
	case "a/c":
		return name + "/" + strings.Repeat("x", 300)
	case "a-b":
		return name + "/" + strings.Repeat("x", 900)
	}
	return name
}

// TestRandomLongNames is like TestRandom, with names and topics that count for more than one session, entry or
// message. There is no model of that: two replicas must count and decide the same, also if one restarts.
func TestRandomLongNames(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, limits: randomLimits(t)}
		config.segmentEntries = rapid.SampledFrom([]int{1, 5, 256}).Draw(t, "segment")
		config.inlineEntries, config.longFilter, config.maxChargedSubscribers = 3, 2, 2
		w := newWorld(t, config.limits)
		w.skipFormat1()
		m, plain := New(config), newModel(config)
		w.replays, w.told = plain.pages, func() uint64 { return plain.told }
		w.loading = func() *modelLoading { return plain.loading }
		r := &replica{t: t, config: config, m: New(config), rows: memRows{}}
		step := func() {
			e := w.entry()
			plain.apply(w.index, e)
			data, _ := e.MarshalVT()
			long := &shoalpb.Entry{}
			if err := long.UnmarshalVT(data); err != nil {
				t.Fatal(err)
			}
			longer(long.ProtoReflect())
			data, _ = long.MarshalVT()
			l := logged{w.index, data}
			r.log = append(r.log, l)
			results, err := m.Apply(w.index, long, nil)
			if err != nil {
				t.Fatal(err)
			}
			compareResults(t, "replica", results, answers(r.apply(l)))
			w.learn(e, results)
		}
		for n := rapid.IntRange(1, 40).Draw(t, "steps"); n > 0; n-- {
			switch w.choose(9, "step") {
			case 0:
				r.crash()
			case 1, 2:
				r.checkpoint(step, w.choose(3, "fail") == 0)
			default:
				step()
			}
			checkCounts(t, m)
			checkCounts(t, r.m)
			if m.quotas.Total() != r.m.quotas.Total() {
				t.Fatalf("%+v, and the replica %+v", m.quotas.Total(), r.m.quotas.Total())
			}
			if m.Digest() != r.m.Digest() {
				t.Fatalf("digests differ after entry %d\nmachine: %q\nreplica: %q", w.index, stateLines(t, m, nil), stateLines(t, r.m, r.rows))
			}
		}
	})
}
