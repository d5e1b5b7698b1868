package shard

import (
	"errors"
	"testing"

	"pgregory.net/rapid"
)

// busyRows applies entries between the rows of a checkpoint, and fails at one of them.
type busyRows struct {
	memRows
	each func()
	left int
}

var errFull = errors.New("full")

func (b *busyRows) Put(bucket string, k, v []byte) error {
	if b.left--; b.left == 0 {
		return errFull
	}
	err := b.memRows.Put(bucket, k, v)
	b.each()
	return err
}

func (b *busyRows) Delete(bucket string, k []byte) error {
	if b.left--; b.left == 0 {
		return errFull
	}
	err := b.memRows.Delete(bucket, k)
	b.each()
	return err
}

// TestRandomBusy is like TestRandom, but entries are applied between any two rows of a checkpoint, and it fails at any row.
func TestRandomBusy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, limits: randomLimits(t)}
		config.RestoreBytes = rapid.SampledFrom([]int{1, 1000, 1 << 20}).Draw(t, "restored")
		config.segmentEntries = rapid.SampledFrom([]int{1, 2, 5, 256}).Draw(t, "segment")
		config.inlineEntries = rapid.SampledFrom([]int{1, 3, 32}).Draw(t, "unrowed")
		config.longFilter, config.maxChargedSubscribers = 2, 2
		config.sweepPage = rapid.SampledFrom([]int{1, 2, 1000}).Draw(t, "page")
		config.cache = randomCacheLimits(t)
		w := newWorld(t, config.limits)
		m, plain := New(config), newModel(config)
		w.replays, w.told = plain.pages, func() uint64 { return plain.told }
		w.loading = func() *modelLoading { return plain.loading }
		w.cached = plain.cachedBodies
		r := &replica{t: t, config: config, m: New(config), rows: memRows{}}
		step := func() {
			e := w.entry()
			data, _ := e.MarshalVT()
			l := logged{w.index, data}
			r.log = append(r.log, l)
			results, err := m.Apply(w.index, e, nil)
			if err != nil {
				t.Fatal(err)
			}
			plain.apply(w.index, e)
			r.apply(l)
			w.learn(e, results)
			plain.learnBodies(m)
		}
		for n := rapid.IntRange(1, 40).Draw(t, "steps"); n > 0; n-- {
			switch w.choose(9, "step") {
			case 0:
				r.crash()
			case 8:
				evict(t, r.m)
			case 1, 2:
				c := r.m.Freeze()
				b := &busyRows{memRows: r.rows.clone()}
				steps := 8
				b.each = func() {
					for steps > 0 && w.choose(3, "between") == 0 {
						steps--
						step()
					}
				}
				if w.choose(3, "fail") == 0 {
					b.left = 1 + w.choose(12, "at")
				}
				err := c.Write(b, unlocked)
				if err != nil && !errors.Is(err, errFull) {
					t.Fatal(err)
				}
				if err == nil {
					r.rows = b.memRows
				}
				for k := w.choose(3, "before done"); k > 0; k-- {
					step()
				}
				c.Done(err)
			default:
				step()
			}
			checkCounts(t, r.m)
			checkConns(t, r.m)
			if m.Digest() != r.m.Digest() {
				t.Fatalf("digests differ after entry %d\nmachine: %q\nreplica: %q", w.index, stateLines(t, m, nil), stateLines(t, r.m, r.rows))
			}
		}
		r.crash()
		if m.Digest() != r.m.Digest() {
			t.Fatalf("digests differ at the end")
		}
	})
}
