//test:package serial

package retained

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func newStore(l Limits) *Store {
	bodies, quotas := body.NewStore(), quota.NewBook()
	st := NewStore(Config{
		Rules: new(format.RulesOf(format.Newest)), File: statefile.New(bodies, quotas.UserOf), Bodies: bodies, Quotas: quotas,
		SlotOf: func(key string) int { return len(key) % 3 },
	})
	st.SetLimits(l)
	return st
}

func message(name string, size int) *shoalpb.Message {
	return &shoalpb.Message{Topic: name, Payload: make([]byte, size), Retain: true, Publisher: "c", Payer: 7}
}

func (st *Store) put(m *shoalpb.Message, by Publisher) Outcome {
	return st.Put(new(*body.Body), m, by, 0)
}

// sizes returns the size of each payload that a subscriber would get.
func (st *Store) sizes(now uint64) map[string]int {
	all := map[string]int{}
	st.View().Messages("#", "", now, func(m *shoalpb.Message, _ body.Stored) bool {
		all[m.Topic] = len(m.Payload)
		return true
	})
	return all
}

func TestMessageThatDoesNotFit(t *testing.T) {
	for _, isAnswered := range []bool{true, false} {
		st, by := newStore(Limits{Messages: 10, Bytes: 1000}), Publisher{IsAnswered: isAnswered}
		st.put(message("a", 10), by)
		if got := st.put(message("a", 2000), by); got != Refused {
			t.Errorf("outcome %d", got)
		}
		if _, stays := st.sizes(0)["a"]; stays != isAnswered {
			t.Errorf("the publisher is told: %t, and the former message stays: %t", isAnswered, stays)
		}
		if l, is := st.CrowdedBySize(refusalMs - 1); !is || l.User != 7 {
			t.Errorf("the limit counts as reached: %t, by user %d", is, l.User)
		}
		if _, is := st.CrowdedBySize(refusalMs); is {
			t.Error("an old refusal still counts")
		}
	}
}

func TestValuesChangeBeyondLimits(t *testing.T) {
	st := newStore(Limits{Messages: 10, Bytes: 1000})
	st.put(message("a", 500), Publisher{})
	st.SetLimits(Limits{Messages: 1, Bytes: 1})
	got := []Outcome{st.put(message("a", 500), Publisher{}), st.put(message("b", 1), Publisher{}), st.Import(message("c", 9), quota.Key{}, 0), st.Import(message("a", 9), quota.Key{}, 0)}
	if want := []Outcome{Kept, Refused, Kept, NotKept}; !slices.Equal(got, want) {
		t.Errorf("outcomes %v, want %v", got, want)
	}
}

func TestTenantLimitCountsTopics(t *testing.T) {
	st, by := newStore(Limits{Messages: 10, Bytes: 1000}), Publisher{TenantLimit: new(uint64(1))}
	got := []Outcome{st.put(message("a", 1), by), st.put(message("b", 1), by), st.put(message("a", 2), by)}
	if want := []Outcome{Kept, Refused, Kept}; !slices.Equal(got, want) {
		t.Errorf("outcomes %v, want %v", got, want)
	}
}

// TestRandomChanges compares a Store with a map, and counts its indexes and charges anew.
func TestRandomChanges(t *testing.T) {
	type value struct {
		size  int
		until uint64
	}
	names := rapid.SampledFrom([]string{"a", "b", "a/b", "cc", "d\x01", strings.Repeat("x", 2*LongTopic)})
	rapid.Check(t, func(t *rapid.T) {
		st, want, now := newStore(Limits{Messages: 100, Bytes: 1 << 20}), map[string]value{}, uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				m, until, next := message(names.Draw(t, "topic"), rapid.IntRange(0, 3).Draw(t, "size")), uint64(body.Never), st.NextExpiry()
				if m.ExpiryMs = rapid.Ptr(rapid.Uint64Range(0, 5), true).Draw(t, "expiry"); m.ExpiryMs != nil {
					until = now + *m.ExpiryMs
				}
				if outcome := st.Put(new(*body.Body), m, Publisher{}, now); st.NextExpiry() < next && outcome != KeptExpiresNext {
					t.Fatalf("outcome %d hides an earlier deadline", outcome)
				}
				want[m.Topic] = value{len(m.Payload), until}
			},
			"wait": func(*rapid.T) { now++; st.Expire(now, 100) },
			"give a slot away": func(t *rapid.T) {
				slot := rapid.IntRange(0, 2).Draw(t, "slot")
				st.RemoveSlot(slot)
				maps.DeleteFunc(want, func(name string, _ value) bool { return st.slotOf(name) == slot })
			},
			"": func(t *rapid.T) {
				maps.DeleteFunc(want, func(_ string, v value) bool { return v.size == 0 || v.until <= now })
				if got := st.sizes(now); !maps.EqualFunc(got, want, func(size int, v value) bool { return size == v.size }) {
					t.Fatalf("the store has %v, want %v", got, want)
				}
				var count, bytes, long uint64
				for _, slot := range st.Slots() {
					for e := range st.InSlot(slot, "") {
						count, bytes, long = count+1, bytes+uint64(e.Body.Size), long+longTopicCharge(e.Topic)
					}
				}
				user := st.cfg.Quotas.Of(quota.Key{User: 7})
				got := fmt.Sprint(len(want), st.Len(), st.cfg.Bodies.Count(), user.Retained, st.Bytes(), user.RetainedBytes, st.longTopics, user.Long)
				if counted := fmt.Sprint(count, count, count, count, bytes, bytes, long, long); got != counted {
					t.Fatalf("the sums are %s, and counted anew %s", got, counted)
				}
				if _, has := want["d\x01"]; has != (len(slices.Collect(st.View().WithControl())) == 1) {
					t.Fatal("the topics with control characters are wrong")
				}
			},
		})
	})
}

func TestSlotIsReadInPages(t *testing.T) {
	st := newStore(Limits{Messages: 10, Bytes: 1000})
	for _, name := range []string{"a", "b", "c", "dd"} {
		st.put(message(name, 1), Publisher{})
	}
	all := slices.Collect(st.InSlot(1, "dd"))
	if rest := slices.Collect(st.InSlot(1, all[0].Topic)); len(all) != 3 || !slices.Equal(rest, all[1:]) {
		t.Errorf("the slot has %v, and behind the first %v", all, rest)
	}
}
