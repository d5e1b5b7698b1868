package ordinary

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// QueueLimit is the limit of a queue in all loads that have one. It is Mosquitto's default.
const QueueLimit = 1000

// ShoalConfig returns the configuration file for a Load.Policy. It has the limit in the section limits, so that it holds
// for clean sessions too.
func ShoalConfig(policy string) string {
	if policy == "" {
		return ""
	}
	return fmt.Sprintf("queue-overflow: %s\nlimits: {client: {max-queued-messages: %d, max-queued-bytes: 2047MiB}}\n", policy, QueueLimit)
}

// Dimensions are the words with which a load begins: one of each list, in this order.
var Dimensions = [][]string{
	{"clean", "persistent", "members", "clean-members"},
	{"v3", "v5", "v5-max"},
	{"same", "other"},
	{"0ms", "50ms", "300ms"},
	{"prompt", "slow", "too-slow", "batches", "side-by-side", "hung"},
	{"steady", "bursts", "backlog"},
	{"qos1", "qos2"},
	{"alone", "plain", "retained"},
	{"small", "large"},
	{"no-limit", "auto", "drop-oldest", "drop-new", "reject", "block"},
}

// Load is a row of the table, without its results.
type Load struct {
	// Name is the text from which it was parsed.
	Name string
	// away is how long a backlog grows before its readers come, 0 for until its last job.
	away time.Duration
	// Nodes is the size of the cluster. Publishers use the first node, and readers the others if there are any.
	Nodes int
	// Policy is the queue-overflow of queues with QueueLimit, or empty if they have no limit.
	Policy string
	// RoundTrip is the distance of the readers.
	RoundTrip time.Duration

	reader reader
	// readers is their number. Several are members of one Shared Subscription.
	readers int
	// jobs are the messages of QoS 1 or 2, and readings those of QoS 0.
	jobs, readings traffic
	// isBacklog: the readers are offline while the jobs are published.
	isBacklog bool
}

// reader describes a subscriber.
type reader struct {
	isPersistent, isMember, isV5 bool
	receiveMaximum               int
	// jobTime and readingTime are how long it reads nothing after a message. With isParallel it goes on reading, and
	// only the answer waits.
	jobTime, readingTime time.Duration
	isParallel           bool
	// batch is how many messages it acknowledges together, unless batchTimeout passes.
	batch int
	// hangs: it stops reading after a few messages, until the traffic is over.
	hangs bool
}

// traffic is a number of bursts, whose beginnings are a fixed time apart.
type traffic struct {
	bursts, burst int
	interval      time.Duration
	bytes, qos    int
	isRetained    bool
}

func (t traffic) total() int { return t.bursts * t.burst }

func (t traffic) duration() time.Duration { return time.Duration(t.bursts) * t.interval }

// ParseLoad reads one word of each of Dimensions, and then any number of key=value, which replace the usual sizes.
func ParseLoad(text string) (Load, error) {
	words := strings.Fields(text)
	for i, choices := range Dimensions {
		if i >= len(words) || !slices.Contains(choices, words[i]) {
			return Load{}, fmt.Errorf("load %q: word %d must be one of %v", text, i+1, choices)
		}
	}
	l := usualLoad(words[:len(Dimensions)])
	l.Name = strings.Join(words, " ")
	for _, word := range words[len(Dimensions):] {
		if err := l.set(word); err != nil {
			return Load{}, fmt.Errorf("load %q: %s: %w", text, word, err)
		}
	}
	return l, nil
}

func usualLoad(words []string) Load {
	has := func(word string) bool { return slices.Contains(words, word) }
	l := Load{Nodes: 1, readers: 1, isBacklog: has("backlog"), jobs: traffic{bytes: 100, qos: 1}}
	l.RoundTrip, _ = time.ParseDuration(words[3]) // it is one of Dimensions
	if has("other") {
		l.Nodes = 3
	}
	if !has("no-limit") {
		l.Policy = words[len(words)-1]
	}
	switch j := &l.jobs; {
	case has("steady"):
		j.bursts, j.burst, j.interval = 50, 48, 120*time.Millisecond
	case has("bursts"):
		j.bursts, j.burst, j.interval = 2, 1200, 3*time.Second
	default:
		j.bursts, j.burst, j.interval = 1, 1200, 3*time.Second
	}
	if has("qos2") {
		l.jobs.qos = 2
	}
	if has("large") {
		l.jobs.bytes = 10_000
	}
	if !has("alone") {
		l.readings = traffic{bursts: 50, burst: 5, interval: 120 * time.Millisecond, bytes: 20, isRetained: has("retained")}
	}
	r := &l.reader
	r.isMember, r.isPersistent = has("members") || has("clean-members"), has("persistent") || has("members")
	if r.isMember {
		l.readers = 2
	}
	if r.isV5 = !has("v3"); has("v5-max") {
		r.receiveMaximum = 500
	}
	switch r.hangs = has("hung"); { // 400 jobs come in a second
	case has("slow"):
		r.jobTime = time.Duration(l.readers) * time.Second / 600
	case has("too-slow"):
		r.jobTime = time.Duration(l.readers) * time.Second / 100
	case has("batches"):
		r.batch = 100
	case has("side-by-side"):
		r.jobTime, r.isParallel = time.Second, true
	}
	return l
}

func (l *Load) set(word string) (err error) {
	key, value, _ := strings.Cut(word, "=")
	numbers := map[string]*int{
		"readers": &l.readers, "max": &l.reader.receiveMaximum, "bursts": &l.jobs.bursts, "burst": &l.jobs.burst, "bytes": &l.jobs.bytes,
		"reading-bursts": &l.readings.bursts, "reading-burst": &l.readings.burst, "reading-bytes": &l.readings.bytes,
	}
	times := map[string]*time.Duration{
		"distance": &l.RoundTrip, "every": &l.jobs.interval, "job": &l.reader.jobTime, "reading": &l.reader.readingTime, "away": &l.away,
	}
	switch {
	case numbers[key] != nil:
		*numbers[key], err = strconv.Atoi(value)
	case times[key] != nil:
		*times[key], err = time.ParseDuration(value)
	default:
		err = fmt.Errorf("unknown key %q", key)
	}
	return err
}
