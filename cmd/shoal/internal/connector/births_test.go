package connector

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/field"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// mappedModel is a model that reads Sparkplug B.
type mappedModel struct {
	*model
	mapping *mapping.Mapping
}

func (m mappedModel) Mapping() *mapping.Mapping { return m.mapping }

func startSparkplugRig(t *testing.T, requestsRebirth bool, before func(*rig) fault) *rig {
	return startRig(t, func(r *rig, d *Definition) {
		mapping, err := mapping.NewMapping(mapping.Options{Each: "sparkplug", RequestRebirth: requestsRebirth})
		r.must(err)
		if d.Topics, d.Kind = []string{"spBv1.0/#"}, (Writing{mappedModel{r.target, mapping}}); before != nil {
			r.target.before = func() fault { return before(r) }
		}
	})
}

func (r *rig) publishSparkplug(names ...string) {
	for _, name := range names {
		r.publish(map[bool]string{true: sparkplugtest.DeviceBirth, false: sparkplugtest.DeviceData}[strings.Contains(name, "birth")], 1, sparkplugtest.Sparkplug(name))
	}
}

// awaitMetrics waits until the target has so many messages, and checks the names of their metrics.
func (r *rig) awaitMetrics(messages int) {
	r.t.Helper()
	r.awaitStatus(fmt.Sprint(messages, " messages"), func(s Status) bool { return s.Queued == 0 && len(r.target.payloads()) == messages })
	r.target.set(func() {
		for _, m := range r.target.rows {
			reader, got := MappingOf(r.m.definitions()[0].Kind).NewReader(tt.Source, &m), ""
			for reader.Next() {
				v, _ := reader.Read(mapping.MustParse("${item.name}=${item.value};"))
				got += v.Text
			}
			if got != "temp=21.5;rpm=-900;" {
				r.t.Errorf("entry %d has %q, %v", m.Seq, got, reader.Err())
			}
		}
	})
}

// TestBirthsOutliveTheOwner: the next owner names the aliases of a backlog, although their births have left the queue,
// and later births are committed already.
func TestBirthsOutliveTheOwner(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var dies atomic.Bool
		r := startSparkplugRig(t, false, func(r *rig) fault {
			if dies.Swap(false) {
				r.takeSessionAway()
				return failsBeforeCommit
			}
			return noFault
		})
		r.publishSparkplug("birth")
		r.awaitMetrics(1)
		_, err := r.m.Pause(t.Context(), "c")
		r.must(err)
		r.publishSparkplug("data", "swapped-birth", "swapped-data", "gzipped-birth", "deflated-data", "swapped-birth", "swapped-data")
		dies.Store(true)
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitMetrics(8)

		r.publishSparkplug("birth")
		r.awaitMetrics(9)
		if i, err := r.node.Inventory.ConnectorWithNotes(t.Context(), clientOf("c")); len(i.GetState().GetNotes()) != 2 {
			t.Errorf("want the last birth and the one that it replaces: %v, %v", i, err)
		}
	})
}

// TestSetAsideMessagesKeepTheirNames: a rejected birth counts. When it is sent again, it replaces no later one, and
// data keep the names of their time. Data without a birth take the next one.
func TestSetAsideMessagesKeepTheirNames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startSparkplugRig(t, false, nil)
		r.target.set(func() { r.target.rejects = sparkplugtest.Sparkplug("data")[:1] })
		r.publishSparkplug("swapped-data", "birth", "data")
		r.awaitStatus("all are set aside", func(s Status) bool { return s.SetAside == 3 })
		if page, err := r.m.SetAside(t.Context(), "c", "", 3); err != nil || string(page.Items[2].PayloadBase64) != sparkplugtest.Sparkplug("data") {
			t.Errorf("the list has another payload than was published: %v, %v", page, err)
		}
		r.target.set(func() { r.target.rejects = "" })
		r.takeSessionAway()
		r.publishSparkplug("data", "swapped-birth")
		_, err := r.m.Retry(t.Context(), Selection{Name: "c", All: true})
		r.must(err)
		r.publishSparkplug("swapped-data")
		r.awaitMetrics(6)
	})
}

func TestRebirthIsRequestedOnlyIfAllowed(t *testing.T) {
	for _, isAllowed := range []bool{false, true} {
		worldtest.Run(t, func(t *testing.T) {
			r := startSparkplugRig(t, isAllowed, nil)
			wantRequests := func(want int) {
				t.Helper()
				time.Sleep(rebirthInterval + time.Second)
				requests := slices.DeleteFunc(r.target.payloads(), func(p string) bool { return !strings.Contains(p, "Node Control/Rebirth") })
				if isAllowed && len(requests) != want || !isAllowed && len(requests) > 0 {
					t.Fatalf("allowed %v: %d requests", isAllowed, len(requests))
				}
			}
			r.publishSparkplug("data", "data")
			wantRequests(1)
			r.publishSparkplug("birth", "data")
			wantRequests(1)
			r.publish("spBv1.0/g/NDEATH/n", 1, "")
			r.publishSparkplug("data")
			wantRequests(2)
		})
	}
}

// TestRebirthIsRequestedAfterALoss: the aliases of a dropped birth have names, but the wrong ones.
func TestRebirthIsRequestedAfterALoss(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, d *Definition) {
			mapping, err := mapping.NewMapping(mapping.Options{Each: "sparkplug", RequestRebirth: true})
			r.must(err)
			d.Topics, d.Kind = []string{"spBv1.0/#"}, Writing{mappedModel{r.target, mapping}}
			d.Queue.Messages, d.Queue.Policy = 3, shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW
		})
		r.publishSparkplug("birth")
		r.awaitMetrics(1)
		_, err := r.m.Pause(t.Context(), "c")
		r.must(err)
		r.publishSparkplug("birth", "birth", "birth", "swapped-birth")
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitMetrics(4)
		for range 2 {
			r.publishSparkplug("swapped-data")
			time.Sleep(rebirthInterval + time.Second)
		}
		if n := strings.Count(strings.Join(r.target.payloads(), ""), "Node Control/Rebirth"); n != 1 {
			t.Errorf("%d requests", n)
		}
	})
}

// TestRejectionsWithLongNamesAreAllSetAside: with their names they are larger than a batch, and take several steps.
func TestRejectionsWithLongNamesAreAllSetAside(t *testing.T) {
	if testing.Short() {
		t.Skip("sets megabytes aside")
	}
	worldtest.Run(t, func(t *testing.T) {
		const messages, nameBytes = 20, batchBytes / 8
		r := startSparkplugRig(t, false, nil)
		metric := protowire.AppendString([]byte("\x10\x01\x0a"), strings.Repeat("x", nameBytes)) // alias 1 and its name
		r.publish(sparkplugtest.DeviceBirth, 1, string(protowire.AppendBytes([]byte("\x12"), metric)))
		r.awaitStatus("the birth is written", func(s Status) bool { return s.Queued == 0 && len(r.target.payloads()) == 1 })
		_, err := r.m.Pause(t.Context(), "c")
		r.must(err)
		data := string(protowire.AppendString([]byte("\x12\x02\x10\x01\x2a"), strings.Repeat("x", 1000))) // alias 1 and a body
		r.target.set(func() { r.target.rejects = data })
		for range messages {
			r.publish(sparkplugtest.DeviceData, 1, data)
		}
		r.publishSparkplug("birth")
		_, err = r.m.Resume(t.Context(), "c")
		r.must(err)
		r.awaitStatus("all are set aside, and the next is written", func(s Status) bool {
			return s.SetAside == messages && s.Queued == 0 && len(r.target.payloads()) == 2
		})
	})
}

// TestDataWithoutTypeWaitForABirth: the value is -5 or 4294967291.
func TestDataWithoutTypeWaitForABirth(t *testing.T) {
	data := string(protowire.AppendBytes([]byte("\x12"), protowire.AppendVarint([]byte("\x0a\x03rpm\x50"), 1<<32-5)))
	worldtest.Run(t, func(t *testing.T) {
		r := startSparkplugRig(t, true, nil)
		r.publishSparkplug("birth")
		r.publish(sparkplugtest.DeviceData, 1, data, strings.Replace(data, "rpm", "new", 1))
		r.awaitStatus("it asks for the births", func(Status) bool { return len(r.target.payloads()) == 4 })
		r.target.set(func() {
			for i, want := range []string{"-5", `"new" has no type`} {
				reader, got := MappingOf(r.m.definitions()[0].Kind).NewReader(tt.Source, &r.target.rows[1+i]), field.Value{}
				for reader.Next() {
					got, _ = reader.Read(mapping.MustParse("item.value"))
				}
				if !strings.Contains(fmt.Sprint(got.Text, reader.Err()), want) {
					t.Errorf("got %s and %v, want %s", got.Text, reader.Err(), want)
				}
			}
		})
	})
}
