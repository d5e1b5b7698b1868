package sys

import (
	"maps"
	"math"
	"sync"
	"time"
)

// Figures are numbers by the names of their topics, without $SYS/broker/ or $SYS/brokers/{node}/.
type Figures map[string]float64

// The figures that a node counts. The first five are gauges, the others are counters since the
// node's start.
const (
	Connected        = "clients/connected"
	Subscriptions    = "subscriptions/count"
	Shared           = "shared_subscriptions/count"
	Memory           = "heap/current"
	OutputBytes      = "packet/out/bytes"
	Sockets          = "connections/socket/count"
	Connects         = "clients/mqttconnects/total" // as FlashMQ calls it
	BytesReceived    = "bytes/received"
	BytesSent        = "bytes/sent"
	PacketsReceived  = "messages/received"
	PacketsSent      = "messages/sent"
	MessagesReceived = "publish/messages/received"
	MessagesSent     = "publish/messages/sent"
	MessagesDropped  = "publish/messages/dropped"
)

const (
	version = "version"
	uptime  = "uptime" // in seconds
	load    = "load/"  // begins the names of averages
	// Only the whole cluster has these.
	sessions     = "clients/total"
	disconnected = "clients/disconnected"
	retained     = "retained messages/count"
	stored       = "store/messages/count"
	storedBytes  = "store/messages/bytes"
)

// clusterOnly lists the figures that only the whole cluster has, in the order in which they are
// published.
var clusterOnly = []string{sessions, disconnected, retained, stored, storedBytes}

// legacyNames are older names of figures that Mosquitto still publishes. Programs for monitoring use
// them, so the whole cluster has them too.
var legacyNames = []struct{ name, now string }{
	{"clients/active", Connected},
	{"clients/inactive", disconnected},
	{"messages/stored", stored},
}

// nodeFigures lists the figures of a node. load is the name of the figure's averages below load/, and
// peak that of its highest value since the node's start; empty for none.
var nodeFigures = []struct{ name, load, peak string }{
	{name: Connected, peak: "clients/maximum"},
	{name: Subscriptions},
	{name: Shared},
	{name: Memory, peak: "heap/maximum"},
	{name: OutputBytes},
	{name: Sockets, load: "sockets"},
	{name: Connects, load: "connections"},
	{name: BytesReceived, load: "bytes/received"},
	{name: BytesSent, load: "bytes/sent"},
	{name: PacketsReceived, load: "messages/received"},
	{name: PacketsSent, load: "messages/sent"},
	{name: MessagesReceived, load: "publish/received"},
	{name: MessagesSent, load: "publish/sent"},
	{name: MessagesDropped, load: "publish/dropped"},
}

// windows are the times over which loads are averaged.
var windows = []struct {
	name   string
	length time.Duration
}{{"1min", time.Minute}, {"5min", 5 * time.Minute}, {"15min", 15 * time.Minute}}

// names lists all topics of a node except its version, in the order in which they are published.
var names = func() (list []string) {
	list = append(list, uptime)
	for _, f := range nodeFigures {
		list = append(list, f.name)
		if f.peak != "" {
			list = append(list, f.peak)
		}
	}
	for _, f := range nodeFigures {
		for _, w := range windows {
			if f.load != "" {
				list = append(list, load+f.load+"/"+w.name)
			}
		}
	}
	return list
}()

// history has the figures that depend on earlier ones: the highest values, and moving averages of how
// much a node's counters grow in a minute. Like the load of a Unix system the averages forget
// exponentially, as Mosquitto's do. Safe for concurrent use.
type history struct {
	mu       sync.Mutex
	at       time.Time // time of the latest sample
	last     Figures   // in the latest sample
	averages Figures
	peaks    Figures
}

// sample brings the averages up to date.
func (l *history) sample(now time.Time, counts Figures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.updatePeaks(counts)
	passed := now.Sub(l.at)
	if passed <= 0 {
		return
	}
	if l.averages == nil {
		l.averages = make(Figures)
	}
	for _, f := range nodeFigures {
		if f.load == "" {
			continue
		}
		perMinute := (counts[f.name] - l.last[f.name]) / passed.Minutes()
		for _, w := range windows {
			name := load + f.load + "/" + w.name
			l.averages[name] = perMinute + math.Exp(-passed.Seconds()/w.length.Seconds())*(l.averages[name]-perMinute)
		}
	}
	l.at, l.last = now, counts
}

// updatePeaks brings the highest values up to date. Locked.
func (l *history) updatePeaks(counts Figures) {
	if l.peaks == nil {
		l.peaks = make(Figures)
	}
	for _, f := range nodeFigures {
		if v, ok := counts[f.name]; ok && f.peak != "" {
			l.peaks[f.peak] = max(l.peaks[f.peak], v)
		}
	}
}

// addTo adds the highest values and the averages to the present figures f. There are no averages
// before the first sample.
func (l *history) addTo(f Figures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.updatePeaks(f)
	maps.Copy(f, l.peaks)
	maps.Copy(f, l.averages)
}
