package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	siteRoundTrip = 30 * time.Millisecond
	// In each siteRound, one site is silent for the first half.
	siteRound = time.Minute
)

// BenchmarkMeasureLostSite measures what devices wait, and that nothing is lost, when one of three sites goes silent.
// The sites are 30 ms apart. 1,000 devices (SHOAL_DEVICES) send a reading a second into PostgreSQL, half of them with QoS 2.
// Each minute for 20 minutes (SHOAL_HICCUPS), the next site is silent for 30 s. It needs root.
func BenchmarkMeasureLostSite(b *testing.B) {
	for _, detection := range []string{"normal", "fast"} {
		b.Run(detection, func(b *testing.B) { inSites(b, func() { measureLostSite(b, detection) }) })
	}
}

func measureLostSite(t testing.TB, detection string) {
	devices, rounds := numberFromEnv(t, "SHOAL_DEVICES", 1000), numberFromEnv(t, "SHOAL_HICCUPS", 20)
	s := newSites(t, 6, siteRoundTrip, siteRoundTrip, siteRoundTrip)
	db := startDatabase(t)
	db.listenAt(islandAddr(0))
	for _, n := range s.nodes {
		n.configure("failure-detection: " + detection + "\n" + db.config("plant/#", "readings"))
	}
	s.serve()
	s.nodes[0].awaitConnector("readings", "it runs", isRunning)
	waits := &siteWaits{}
	l := s.startDevices(devices, waits)
	eventually(t, "devices", l.clients.AllSubscribed)
	s.awaitPreferredLeaders()

	began := waits.begin(rounds)
	for round := range rounds {
		time.Sleep(time.Until(began.Add(time.Duration(round) * siteRound)))
		lost, directory := s.nodes[round%3], s.leader("directory")
		end := s.silence(round % 3)
		time.Sleep(siteRound / 2)
		end()
		time.Sleep(siteRound/2 - 2*time.Second)
		s.failIfEnded()
		t.Logf("%s is silent, and %s led the directory: %v", lost.name, directory.name, waits.of(round))
	}
	s.awaitReady()
	l.stopPublishing()
	var rows []string
	l.awaitWritten("readings", func() []string { rows = db.payloads("readings"); return rows })
	all := len(rows)
	slices.Sort(rows)
	t.Logf("%d readings were acknowledged. PostgreSQL has all in order, and %d repeats, all of QoS 1", l.ackedNow(), all-len(slices.Compact(rows)))
	t.Log(waits.summary())
	l.finish()
}

// listenAt moves the database to an address of this namespace.
func (d *database) listenAt(host string) {
	d.Crash()
	d.WriteFile(d.t, "data/pg_hba.conf", "host all all samenet scram-sha-256\n")
	former := d.Addr
	d.Addr = net.JoinHostPort(host, "5432")
	d.url = strings.Replace(d.url, former, d.Addr, 1)
	d.urlFile = targettest.File(d.t, d.url)
	d.Resume(d.t)
}

// startDevices starts publishers with persistent sessions. Nine of ten are in a site, and know only its node. The others
// are outside, and go to another site when theirs has been silent for five seconds.
func (s *sites) startDevices(count int, waits *siteWaits) *load {
	h := servertest.NewHistory(nil)
	l := &load{t: s.t, c: s.cluster, history: h, ledger: servertest.NewLedger(h), nodes: s.addrs()}
	locals := map[string]*localDevice{}
	roles := make([]servertest.Role, count)
	for i := range roles {
		name := fmt.Sprint("device-", i)
		roles[i] = servertest.Role{Name: name, Version: packet.V5, Topic: "plant/" + name, QoS: packet.QoS(1 + i%2), Window: 64, Pace: time.Second, Padding: 50}
		if i/2%10 == 0 {
			roles[i].Silence = 5 * time.Second
		} else {
			locals[name] = &localDevice{site: i % 3, waits: waits, due: map[uint16]time.Time{}}
		}
	}
	connect := func(ctx context.Context, r *rand.Rand, role servertest.Role, hello *packet.Connect) *servertest.Conn {
		d := locals[role.Name]
		if d == nil {
			return l.connect(ctx, r, role, hello)
		}
		ctx, cancel := context.WithTimeout(ctx, devicePatience)
		defer cancel()
		socket, err := s.dialAt(ctx, d.site)
		if err != nil {
			return nil
		}
		c := servertest.NewConn(h, socket, s.nodes[d.site].name, servertest.Untimed{})
		if !c.Connect(ctx, hello) {
			c.Close()
			return nil
		}
		c.Watcher = d
		return c
	}
	l.clients = servertest.NewLoad(l.ledger, servertest.LoadConfig{Connect: connect, Backoff: 2 * time.Second})
	s.t.Cleanup(func() {
		if l.clients.Stop(); h.HasFailed() {
			s.t.Error(h.Report())
		}
	})
	r := rand.New(rand.NewPCG(1, 1))
	for _, role := range roles {
		l.clients.Add(r, role)
	}
	return l
}

// dialAt connects to the i-th node from its own site.
func (s *sites) dialAt(ctx context.Context, i int) (net.Conn, error) {
	return dialIn(filepath.Join("/run/netns", s.prefix+"-"+s.nodes[i].name))(ctx, "tcp", s.nodes[i].mqtt)
}

// localDevice watches a device that stays in its site. A reading waits from the second in which it is due until PUBACK or
// PUBREC, also if the device has to connect again first.
type localDevice struct {
	site  int
	waits *siteWaits
	next  time.Time
	due   map[uint16]time.Time
}

func (d *localDevice) Sent(p packet.Packet) {
	if m, is := p.(*packet.Publish); is && !m.Dup {
		if d.next.IsZero() {
			d.next = time.Now()
		}
		d.due[m.PacketID], d.next = d.next, d.next.Add(time.Second)
	}
}

func (d *localDevice) Received(p packet.Packet) {
	if a, is := p.(*packet.Ack); is && a.Type != packet.TypePubcomp {
		due := d.due[a.PacketID]
		d.waits.note(d.site, due, func(w *roundWaits, isSilent bool) {
			if isSilent {
				w.silent = max(w.silent, time.Since(due))
			} else {
				w.back = max(w.back, time.Since(due))
			}
		})
	}
}

func (d *localDevice) Ended() {
	d.waits.note(d.site, time.Now(), func(w *roundWaits, _ bool) { w.closed++ })
}

// roundWaits is what the devices of the other two sites have noticed in a round.
type roundWaits struct {
	silent, back time.Duration // the longest wait while the site is silent, and after its return
	closed       int           // connections
}

func (w roundWaits) String() string {
	return fmt.Sprintf("the others wait up to %.2f s, and %.2f s when it returns; %d of their connections end", w.silent.Seconds(), w.back.Seconds(), w.closed)
}

type siteWaits struct {
	mu     sync.Mutex
	began  time.Time
	rounds []roundWaits
}

// begin returns when the first round is to begin.
func (s *siteWaits) begin(rounds int) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began, s.rounds = time.Now().Add(5*time.Second), make([]roundWaits, rounds)
	return s.began
}

// note calls change for the round of an event, unless that is its own site's round. A round takes the events of the
// second before it, too: those readings are still under way.
func (s *siteWaits) note(site int, at time.Time, change func(w *roundWaits, isSilent bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since := at.Add(time.Second).Sub(s.began)
	if round := int(since / siteRound); since >= 0 && round < len(s.rounds) && round%3 != site {
		change(&s.rounds[round], since%siteRound < siteRound/2)
	}
}

func (s *siteWaits) of(round int) roundWaits {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rounds[round]
}

func (s *siteWaits) summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var worst roundWaits
	var waits []time.Duration
	for _, w := range s.rounds {
		worst = roundWaits{max(worst.silent, w.silent), max(worst.back, w.back), worst.closed + w.closed}
		waits = append(waits, w.silent)
	}
	slices.Sort(waits)
	return fmt.Sprintf("in all rounds, %v. The longest wait of a silence is at least %.2f s, and %.2f s in the median", worst, waits[0].Seconds(), waits[len(waits)/2].Seconds())
}

// BenchmarkMeasureSites measures CONNACK, PUBACK and SUBACK at each of three sites.
// These are 30 ms apart, or two of them are halls 2 ms apart. Sixty clients at each site act one after the other. It needs root.
func BenchmarkMeasureSites(b *testing.B) {
	b.Run("apart", func(b *testing.B) { inSites(b, func() { measureSites(b, siteRoundTrip) }) })
	b.Run("halls", func(b *testing.B) { inSites(b, func() { measureSites(b, 2*time.Millisecond) }) })
}

func measureSites(t testing.TB, ab time.Duration) {
	const clients = 60
	s := newSites(t, 6, ab, siteRoundTrip, siteRoundTrip)
	s.serve()
	time.Sleep(40 * time.Second) // leaderships have settled by then
	t.Logf("%s leads the directory", s.leader("directory").name)
	for line := range strings.Lines(s.members(s.nodes[0])) {
		t.Log(strings.TrimSpace(line))
	}
	for i, n := range s.nodes {
		times := map[string][]time.Duration{}
		timed := func(what string, f func() error) {
			began := time.Now()
			must(t, f())
			times[what] = append(times[what], time.Since(began))
		}
		for k := range clients {
			socket, err := s.dialAt(context.Background(), i)
			must(t, err)
			c, name := mqtttest.NewConn(socket, packet.V5), fmt.Sprint(n.name, "/", k)
			p := &person{conn: c}
			c.AutoAck = true
			timed("CONNACK", func() error {
				_, err := c.Connect(packet.Connect{ClientID: name, HasSessionExpiry: true, SessionExpiry: 600}, patience)
				return err
			})
			timed("SUBACK", func() error { return p.subscribe(nil, packet.Subscription{Filter: name, QoS: packet.QoS1}) })
			timed("PUBACK", func() error {
				return p.publish(packet.Publish{Topic: []byte(name), QoS: packet.QoS1, Payload: []byte("1")}, nil)
			})
			p.leave()
		}
		for _, what := range []string{"CONNACK", "PUBACK", "SUBACK"} {
			list := times[what]
			slices.Sort(list)
			at := func(percent int) time.Duration { return list[len(list)*percent/100].Round(100 * time.Microsecond) }
			t.Logf("%s at %s: p10 %v, median %v, p90 %v", what, n.name, at(10), at(50), at(90))
		}
	}
}
