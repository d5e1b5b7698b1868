package shard

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// rowTypes has the message of each bucket's rows.
var rowTypes = map[string]proto.Message{
	statefile.BucketMeta: &shoalpb.ShardMeta{}, statefile.BucketBodies: &shoalpb.BodyRow{}, statefile.BucketSessions: &shoalpb.SessionRow{},
	statefile.BucketQueues: &shoalpb.QueueRow{}, statefile.BucketFilters: &shoalpb.FilterRow{}, statefile.BucketOutbox: &shoalpb.OutboxRow{},
	statefile.BucketRetained: &shoalpb.RetainedRow{}, statefile.BucketDue: &shoalpb.DueRow{}, statefile.BucketCached: &shoalpb.CachedRow{},
}

// spoolRowTypes is rowTypes for the buckets of format 14. Those with nil have records.
var spoolRowTypes = map[string]proto.Message{
	"shard.spools": &shoalpb.SpoolRow{}, "shard.manifest": &shoalpb.PartRow{}, "shard.open-blocks": nil, filesBucket: nil,
}

// TestRowsOfOldFormats: as long as entries have the format of a release, so have all rows. Nodes of that
// release read them when they get a copy of the state, and when an upgrade is undone.
//
//test:short
func TestRowsOfOldFormats(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		format := rapid.SampledFrom(formats).Draw(t, "release")
		config := Config{Group: 1, Life: 1, limits: randomLimits(t), segmentEntries: 2, inlineEntries: 1, longFilter: 2, maxChargedSubscribers: 2, sweepPage: 2}
		config.limits.Presence, config.limits.SeparateCopies = false, false // only a proposal turns them on
		w, m, plain, rows := newWorld(t, config.limits), New(config), newModel(config), memRows{}
		w.replays, w.told, w.loading = plain.pages, func() uint64 { return plain.told }, func() *modelLoading { return plain.loading }
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			w.format = format
			made, e := w.entry(), &shoalpb.Entry{Format: format}
			e.ClockMs = made.ClockMs
			for _, p := range made.Proposals {
				if isEarly(m, p.GetDispatch()) {
					continue
				}
				if data, err := compat.Downgrade(format, p, statefile.Encode(p)); err == nil && proto.Unmarshal(data, p) == nil {
					e.Proposals = append(e.Proposals, p)
				}
			}
			results, err := m.Apply(w.index, e, nil)
			if err != nil {
				t.Fatal(err)
			}
			plain.apply(w.index, e)
			w.learn(e, results)
			checkRowsOf(t, format, m, rows)
		}
	})
}

// TestRowsOfRecordedLogs is TestRowsOfOldFormats for the logs that each release has in its own format. They also have
// connectors, tails, histories and transfers.
func TestRowsOfRecordedLogs(t *testing.T) {
	if testing.Short() {
		t.Skip("applies the recordings")
	}
	for _, r := range recordtest.Read(t) {
		for _, l := range r.Logs {
			if !slices.Equal(l.Formats, []uint32{r.Format}) {
				continue
			}
			m, rows := New(testConfig()), memRows{}
			for _, x := range l.Entries {
				applyRecorded(t, m, x, nil)
				checkRowsOf(t, r.Format, m, rows)
			}
		}
	}
}

func applyRecorded(t *testing.T, m *Machine, x recordtest.Entry, eff *Effects) {
	t.Helper()
	e := &shoalpb.Entry{}
	if err := e.UnmarshalVT(x.Data); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Apply(x.Index, e, eff); err != nil {
		t.Fatal(err)
	}
}

// checkRowsOf takes a checkpoint, and checks that a release with a format knows all that is in the rows.
func checkRowsOf(t failer, format uint32, m *Machine, rows memRows) {
	t.Helper()
	save(t, m, rows)
	for bucket, all := range rows {
		message, isKnown := rowTypes[bucket]
		if _, ofSpools := spoolRowTypes[bucket]; ofSpools && format >= logformat.FormatLosses {
			message, isKnown = spoolRowTypes[bucket], true
		}
		for _, row := range all {
			if !isKnown {
				t.Fatal("format", format, "has no bucket", bucket)
			}
			if message == nil {
				continue
			}
			if old, err := compat.Downgrade(format, message, row); err != nil || !bytes.Equal(old, row) {
				decoded := proto.Clone(message)
				t.Fatal("a row in", bucket, "is too new for format", format, err, proto.Unmarshal(row, decoded), decoded)
			}
		}
	}
}

// isEarly reports whether d dispatches a message that Due does not name, which no leader does.
func isEarly(m *Machine, d *shoalpb.Dispatch) bool {
	for due := range m.Due {
		if due.ID == d.GetDue() {
			return false
		}
	}
	return d != nil
}
