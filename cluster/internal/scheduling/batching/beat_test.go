package batching

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const longest = stretch * shortest

var start = time.Unix(1_800_000_000, 0)

// TestTempo: a group's interval follows its share of the log.
func TestTempo(t *testing.T) {
	var tempo Tempo
	now := start
	for _, step := range []struct {
		name   string
		bytes  []int
		relays bool
		want   string // in units of the shortest interval
	}{
		{"one application", []int{100, 0}, false, "14"},
		{"retained readings", []int{7, 1, 1, 1, 1, 1}, false, "144444"},
		{"readings at QoS 2", []int{7, 1, 1, 1, 1, 1}, true, "122222"},
		{"a few at QoS 2", []int{70, 1, 1, 1, 1, 1}, true, "144444"},
		{"three readers", []int{0, 5, 5, 5}, false, "4222"},
		{"all alike", []int{9, 9, 9, 9, 9, 9}, false, "444444"},
	} {
		for end := now.Add(4 * tempoBeats * longest); now.Before(end); now = now.Add(longest) {
			for g, bytes := range step.bytes {
				tempo.Count(uint32(g), bytes, step.relays, now)
			}
		}
		got := ""
		for g := range step.bytes {
			got += fmt.Sprint(int(tempo.Interval(uint32(g)) / shortest))
		}
		if got != step.want {
			t.Errorf("%s: %s, want %s", step.name, got, step.want)
		}
	}
}

// TestTempoFollowsReadings: the readings after a storm of connects soon get the shortest interval, and a gap does not take it away.
func TestTempoFollowsReadings(t *testing.T) {
	const storm, readings = 1, 2
	var tempo Tempo
	for i, step := range []struct {
		busy uint32
		want time.Duration
	}{{storm, shortest}, {readings, longest}, {storm, shortest}, {storm, shortest}, {storm, longest}} {
		tempo.Count(step.busy, 100, false, start.Add(time.Duration(i)*120*time.Millisecond))
		if got := tempo.Interval(readings); got != step.want {
			t.Errorf("period %d begins with %v, want %v", i, got, step.want)
		}
	}
}

// TestTempoInStorm: while many clients connect, every group has the shortest interval, which is the operator's. A fleet
// whose devices reconnect now and then does not pay for that.
func TestTempoInStorm(t *testing.T) {
	const group, period = 1, 10 * time.Millisecond
	for _, chosen := range []time.Duration{shortest, 15 * time.Millisecond} {
		tempo, now := Tempo{Shortest: chosen}, start
		for _, step := range []struct {
			perSecond int
			want      time.Duration
		}{{100, 4 * chosen}, {1000, chosen}, {0, 4 * chosen}} {
			for end := now.Add(time.Second); now.Before(end); now = now.Add(period) {
				tempo.Count(group+1, 100, false, now)
				tempo.CountConnects(step.perSecond / int(time.Second/period))
			}
			if got := tempo.Interval(group); got != step.want {
				t.Errorf("%d connects a second with commit-interval %v: %v, want %v", step.perSecond, chosen, got, step.want)
			}
		}
	}
}

func TestChosenInterval(t *testing.T) {
	const ms = time.Millisecond
	for chosen, quiet := range map[time.Duration]time.Duration{4 * ms: 16 * ms, 15 * ms: 60 * ms, 28 * ms: 56 * ms, 60 * ms: 60 * ms} {
		tempo := Tempo{Shortest: chosen}
		tempo.Count(1, 100, false, start)
		tempo.Count(1, 100, false, start.Add(tempoBeats*MaxInterval))
		if tempo.Interval(1) != chosen || tempo.Interval(2) != quiet {
			t.Errorf("with %v the intervals are %v and %v", chosen, tempo.Interval(1), tempo.Interval(2))
		}
	}
}

// TestOnlyBusyGroupsWait: a few entries in a row are made at once, and again after a pause.
func TestOnlyBusyGroupsWait(t *testing.T) {
	var s Schedule
	now := start.Add(2 * window)
	for range 2 {
		for i := range burst + 2 {
			s.Came("a")
			due := s.Due(now, now, longest)
			if waits, busy := due.After(now), i > burst; waits != busy || (s.Close(due, longest).Interval > 0) != busy {
				t.Fatalf("entry %d is due after %v", i, due.Sub(now))
			}
		}
		now = now.Add(time.Minute)
	}
}

// fleet is a model of three nodes whose messages come at random, and of their leader.
type fleet struct {
	perSecond        float64
	interval, commit time.Duration
	distance         time.Duration // from the last node to the leader, one way
}

type modelSender struct {
	pace          Pace
	distance      time.Duration
	waiting, sent []time.Time // when the messages came
	left          time.Time   // when sent left
	isInEntry     bool
	answer        time.Time // when it arrives; zero if the leader has not given it
	beats         Beats
}

// run returns the entries a second, and the mean time from a message to its commit.
func (f fleet) run() (entries float64, latency time.Duration) {
	const step, length = 50 * time.Microsecond, 5 * time.Second
	random, senders := rand.New(rand.NewPCG(1, 2)), []*modelSender{{}, {}, {distance: f.distance}}
	var s Schedule
	var committed time.Time
	messages := 0
	for now := start; now.Before(start.Add(length)); now = now.Add(step) {
		isOpen := false
		for i, x := range senders {
			if random.Float64() < f.perSecond/3*step.Seconds() {
				x.waiting = append(x.waiting, now)
			}
			if !x.answer.IsZero() && !now.Before(x.answer) {
				x.pace.Answered(x.beats, now)
				x.sent, x.answer = nil, time.Time{}
			}
			if x.sent == nil && x.waiting != nil && x.pace.Rest(now) == 0 {
				x.pace.Sent()
				x.sent, x.waiting, x.left = x.waiting, nil, now
			}
			if x.isInEntry = x.sent != nil && x.answer.IsZero() && now.Sub(x.left) > x.distance; x.isInEntry {
				s.Came(fmt.Sprint(i))
				isOpen = true
			}
		}
		if !isOpen || now.Before(committed) || s.Due(now, committed, f.interval).After(now) {
			continue
		}
		beats := s.Close(now, f.interval)
		committed, entries = now.Add(f.commit), entries+1/length.Seconds()
		for _, x := range senders {
			if x.isInEntry {
				x.answer, x.beats = committed.Add(x.distance), Beats{beats.At.Add(-x.distance), beats.Interval}
				for _, came := range x.sent {
					messages, latency = messages+1, latency+committed.Sub(came)
				}
			}
		}
	}
	return entries, latency / time.Duration(messages)
}

// TestFleet: a message waits for half an interval on average, and not for one more at the leader. Slow disks set their
// own pace, and keep the senders in step too.
func TestFleet(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		fleet
		entries float64
		latency time.Duration
	}{
		"lone messages":   {fleet{20, shortest, ms, 0}, 30, ms + ms/5},
		"a small plant":   {fleet{100, shortest, ms, 0}, 80, shortest/2 + ms + window},
		"one busy group":  {fleet{2000, shortest, ms, 0}, 1.05 / shortest.Seconds(), shortest/2 + ms + window/2},
		"six busy groups": {fleet{330, longest, ms, 0}, 1.1 / longest.Seconds(), longest/2 + ms + window + ms},
		"a distant node":  {fleet{2000, longest, ms, 4 * ms}, 1.1 / longest.Seconds(), longest/2 + ms + window + 2*ms},
		"a slow disk":     {fleet{2000, shortest, 8 * ms, 0}, 125, 12*ms + window},
	} {
		if entries, latency := tc.run(); entries > tc.entries || latency > tc.latency {
			t.Errorf("%s: %.0f entries a second and %v, want at most %.0f and %v", name, entries, latency, tc.entries, tc.latency)
		}
	}
}

// TestPace: a batch keeps the beat that it was given, and an old beat is forgotten.
func TestPace(t *testing.T) {
	var p Pace
	p.Answered(Beats{start, longest}, start)
	if rest := p.Rest(start.Add(longest / 2)); rest != longest/2 {
		t.Errorf("between two beats it rests for %v", rest)
	}
	if rest := p.Rest(start.Add(longest + longest/2)); rest != 0 {
		t.Errorf("after a late timer it rests for %v", rest)
	}
	p.Sent()
	if rest := p.Rest(start.Add(beatExpiry + longest/2)); rest != 0 {
		t.Errorf("after a silence it rests for %v", rest)
	}
}
