package admission

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLimitsOver: every limit of the more specific ones counts, and only those that are set.
func TestLimitsOver(t *testing.T) {
	var general, specific Limits
	for i := range reflect.TypeFor[Limits]().NumField() {
		for n, l := range []*Limits{&general, &specific} {
			switch f := reflect.ValueOf(l).Elem().Field(i); f.Kind() {
			case reflect.Bool:
				f.SetBool(true)
			case reflect.Float64:
				f.SetFloat(float64(n + 1))
			case reflect.Int, reflect.Int64:
				f.SetInt(int64(n + 1))
			case reflect.Uint16:
				f.SetUint(uint64(n + 1))
			case reflect.String:
				f.SetString([]string{"wait", RefuseWhenStopped}[n])
			case reflect.Pointer:
				f.Set(reflect.New(f.Type().Elem()))
			default:
				t.Fatalf("%s: no value for its type", reflect.TypeFor[Limits]().Field(i).Name)
			}
		}
	}
	general.Queue = &shoalpb.QueueLimits{Messages: 1, Bytes: 1, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_REJECT}
	specific.Queue = &shoalpb.QueueLimits{Bytes: 2}
	got := general.overriddenBy(&specific)
	if q := got.Queue; q.Messages != 1 || q.Bytes != 2 || q.Policy != shoalpb.QueuePolicy_QUEUE_POLICY_REJECT {
		t.Errorf("the queue has %v", q)
	}
	if got.Queue = specific.Queue; got != specific {
		t.Errorf("%+v, want %+v", got, specific)
	}
	if got := general.overriddenBy(&Limits{}); got != general {
		t.Errorf("nothing more specific changes %+v to %+v", general, got)
	}
}

// TestPauseOver: who is to be paused is not disconnected because others are.
func TestPauseOver(t *testing.T) {
	disconnect, pause := Limits{Disconnect: true}, Limits{Pause: true}
	for _, c := range []struct {
		chain []Limits
		want  bool
	}{
		{[]Limits{disconnect, pause}, false},
		{[]Limits{disconnect, pause, {}}, false},
		{[]Limits{pause, disconnect}, true},
		{[]Limits{pause, disconnect, pause}, false},
		{[]Limits{disconnect, {}}, true},
	} {
		l := defaults
		for i := range c.chain {
			l = l.overriddenBy(&c.chain[i])
		}
		if l.Disconnect != c.want {
			t.Errorf("%+v: disconnects %t", c.chain, l.Disconnect)
		}
	}
}

// TestSubscriptionsOfShard: a shard is told the bound of subscriptions with those of the queue.
func TestSubscriptionsOfShard(t *testing.T) {
	queue := &shoalpb.QueueLimits{Messages: 5, Bytes: 6}
	l := Limits{Queue: queue}
	if got := l.withQueueLimits().Queue; got != queue {
		t.Error("a queue is copied without need")
	}
	l.MaxSubscriptions = 7
	if got := l.withQueueLimits().Queue; got.Messages != 5 || got.Bytes != 6 || got.Subscriptions != 7 || queue.Subscriptions != 0 {
		t.Errorf("%v of %v", got, queue)
	}
	if got := (&Limits{}).withQueueLimits().Queue; got != nil {
		t.Errorf("%v without a limit", got)
	}
}

func TestKeepAlive(t *testing.T) {
	for _, c := range []struct {
		most, asked, v3, v5 time.Duration
	}{
		{maxKeepAlive, 0, 0, 0},
		{maxKeepAlive, 10, 10, 10},
		{30, 0, 0, 30},
		{30, 10, 10, 10},
		{30, 60, 60, 30},
	} {
		l := Limits{MaxKeepAlive: c.most}
		if v3, v5 := l.KeepAlive(c.asked, packet.V311), l.KeepAlive(c.asked, packet.V5); v3 != c.v3 || v5 != c.v5 {
			t.Errorf("%+v: %d and %d", c, v3, v5)
		}
	}
}

func TestIsTooLong(t *testing.T) {
	l := Limits{MaxTopicBytes: 5, MaxTopicLevels: 2}
	for name, want := range map[string]bool{"a": false, "a/b": false, "a/b/c": true, "abcde": false, "abcdef": true} {
		if l.IsTooLong(name) != want {
			t.Errorf("%s: %v", name, !want)
		}
	}
	if (&Limits{}).IsTooLong(strings.Repeat("/", 1000)) {
		t.Error("too long without a bound")
	}
}

// TestTable: each limit has a name of its own.
func TestTable(t *testing.T) {
	names := LimitNames()
	slices.Sort(names)
	if names[0] == "" || len(slices.Compact(names)) != int(numLimits) {
		t.Errorf("%q", names)
	}
}
