package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the part waits: applications that share small disks or little memory. Some fill these, and the others must not
// notice. Each has topics of its own, so the scenario knows which queues keep a message. waits_rules_test.go judges the publishers.

const (
	stoppedMessages = "stopped messages"

	// The names of the users of siteTenant begin with its own. refusedUser has when-stopped: refuse, and sleepingUser has a rule.
	siteTenant, refusedUser, sleepingUser = "acme", "backend", "sleeper"

	// A sender of largeBytes, or one for sleepingFleet, fills its queues within fillTime.
	largeBytes, smallBytes, sleepingFleet = 16_000, 400, 24
	fillTime                              = 30 * time.Second
)

// The kinds of applications.
const (
	forgottenApp = "forgotten" // a session that is away, and gets large messages
	fleetApp     = "fleet"     // many sessions that are away, and get small broadcasts
	workerApp    = "worker"    // is away at first; then it publishes a result to its own queue before each acknowledgement
	replayApp    = "replay"    // a persistent reader of a history that is away
	nappingApp   = "napping"   // often restarts, and gets small messages meanwhile
	wideApp      = "wide"      // a connected device gets many commands, which a sleeper's wide filter matches and its rules deny
	uplinkApp    = "uplink"    // a bridge without a target throws much QoS 0 away, and a local panel gets alarms
)

// app is one application. A site has at most one of each kind, which is also the first level of its topics.
type app struct {
	kind string
	// readsAs and sendsAs are users of one tenant, or of none.
	readsAs, sendsAs string
	// These are those of its senders.
	version packet.Version
	qos     packet.QoS
	// window is the Receive Maximum of its readers, or 0. A queue that is all in flight stops nobody.
	window uint16
	// ends says what an operator does about readers that are away: "erase", "delete", or with "" only that they return.
	ends string
}

// sitePlan is what a seed draws for the part waits.
type sitePlan struct {
	apps []app
	// tenantTotal is the max-backlog-bytes of siteTenant, or 0.
	tenantTotal  int
	whileOffline string // of the bridge
	isRestored   bool   // it moves to a new cluster while its queues are full
}

func newSitePlan(seed uint64) *sitePlan {
	r := rand.New(rand.NewPCG(seed, 21))
	s := &sitePlan{tenantTotal: pick(r, 0, 0, smallestDisk/4), whileOffline: pick(r, section.OfflineDropQoS0, section.OfflineDrop), isRestored: oneIn(r, 3)}
	kinds := append(few(r, forgottenApp, fleetApp, workerApp, replayApp, wideApp, uplinkApp), nappingApp, pick(r, forgottenApp, fleetApp, workerApp, replayApp))
	slices.Sort(kinds)
	for _, kind := range slices.Compact(kinds) {
		a := app{
			kind: kind, readsAs: pick(r, "plant", "plant", "guest"), sendsAs: pick(r, "plant", "plant", "guest", refusedUser),
			version: pick(r, packet.V311, packet.V5), qos: pick(r, packet.QoS1, packet.QoS1, packet.QoS2), window: pick[uint16](r, 0, 8, 8),
		}
		if oneIn(r, 3) && kind != replayApp && kind != uplinkApp { // these are the operator's
			a.readsAs, a.sendsAs = siteTenant+a.readsAs, siteTenant+a.sendsAs
		}
		if ends := pick(r, "", "erase", "delete"); kind == forgottenApp || kind == fleetApp || kind == replayApp {
			a.ends = ends
		}
		s.apps = append(s.apps, a)
	}
	return s
}

func (s *sitePlan) has(kind string) bool {
	return slices.ContainsFunc(s.apps, func(a app) bool { return a.kind == kind })
}

func (s *sitePlan) flags() []string {
	flags := []string{fmt.Sprint("--max-backlog-bytes=", smallestDisk)}
	if s.has(fleetApp) {
		flags = append(flags, fmt.Sprint("--max-total-queued-messages=", shortQueued))
	}
	return flags
}

// config returns its part of the configuration file. s may be nil.
func (s *sitePlan) config() (text string) {
	if s == nil {
		return ""
	}
	if slices.ContainsFunc(s.apps, func(a app) bool { return strings.HasSuffix(a.sendsAs, refusedUser) }) {
		text = fmt.Sprintf("limits: {users: {%s: {client: {when-stopped: refuse}}, %s%[1]s: {client: {when-stopped: refuse}}}}\n", refusedUser, siteTenant)
	}
	if s.has(uplinkApp) {
		text += fmt.Sprintf("connectors: [{name: %s, mqtt: {url: 'mqtt://%s', out: [{topic: '%[1]s/#', while-offline: %[3]s}]}}]\n", uplinkApp, otherAddr, s.whileOffline)
	}
	return text
}

// bridgeAt keeps the bridges of a process in the virtual network.
func bridgeAt(p *servertest.Process) func(*config.Connector) (string, connector.Kind, error) {
	return func(c *config.Connector) (string, connector.Kind, error) {
		kind, err := bridge.NewVia(*c.MQTT, p.Stack)
		return "mqtt", kind, err
	}
}

// site runs a sitePlan. Only the goroutine of the run changes its fields, and only while no client runs.
type site struct {
	*sitePlan
	w       *world
	model   *queueModel
	secrets map[string]string // by user
	senders []*sender
	readers map[string][]*reader // by the kind of their application

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// runSite lets the queues fill, and disturbs the cluster. Then it takes the causes of the shortage away, one after the other.
func (p plan) runSite(t *testing.T, h *servertest.History, r *rand.Rand) {
	p.site = cmp.Or(p.site, newSitePlan(p.seed))
	p.settings.flags, p.clockBehind = slices.Concat(p.settings.flags, p.site.flags()), 0
	h.Note("%+v", *p.site)
	s := &site{sitePlan: p.site, w: newWorld(t, h, r, p.settings), secrets: map[string]string{}, readers: map[string][]*reader{}}
	defer func() { s.w.close() }()
	if !s.w.awaitHealed() || !s.setUp(r) {
		return
	}
	s.start(s.senders)
	defer s.stop()
	worldtest.Pause(s.ctx, fillTime+goesOnWithin)
	faults, cancel := context.WithTimeout(s.ctx, p.lasts/2)
	defer cancel()
	s.w.disturb(faults, r, p)
	if h.HasFailed() || !s.w.awaitHealed() || s.isRestored && !s.moveToNewCluster(r) {
		return
	}
	s.w.awaitServing()
	worldtest.Pause(s.ctx, 2*goesOnWithin)
	for _, i := range r.Perm(len(s.apps)) {
		s.relieve(r, s.apps[i])
	}
	if s.stop(); !h.HasFailed() {
		s.checkNoLoss()
	}
}

func tenantOf(user string) string {
	if strings.HasPrefix(user, siteTenant) {
		return siteTenant
	}
	return ""
}

// setUp adds the users and the clients, and lets the readers subscribe.
func (s *site) setUp(r *rand.Rand) bool {
	s.model = &queueModel{bytes: smallestDisk * 15 / 16, totals: map[string]int{}}
	if s.has(fleetApp) {
		s.model.messages = shortQueued
	}
	if s.tenantTotal > 0 {
		s.model.totals[siteTenant] = s.tenantTotal
	}
	if err := s.w.command(r, "add the users", s.define); err != nil {
		s.w.Violate(available, "", "without faults, the users cannot be added: %v", err)
		return false
	}
	var subscribing sync.WaitGroup
	for _, a := range s.apps {
		s.addClients(r, a)
		for _, x := range s.readers[a.kind] {
			subscribing.Go(func() { x.subscribe(s.w.running) })
		}
	}
	subscribing.Wait()
	return !s.w.HasFailed()
}

// define adds the tenant, the users and the history.
func (s *site) define(ctx context.Context, at *process) error {
	tenant := &shoalpb.StoredTenant{
		Name: siteTenant, Mountpoint: siteTenant + "/", CreatedUs: uint64(time.Now().UnixMicro()), Limits: &shoalpb.TenantLimits{MaxBacklogBytes: uint64(s.tenantTotal)},
	}
	err := at.Node().ChangeUsers(ctx, func(*directory.Users) ([]*shoalpb.UserChange, error) {
		return []*shoalpb.UserChange{{Tenant: tenant}}, nil
	})
	if err != nil {
		return err
	}
	for _, tenant := range []string{"", siteTenant} {
		for _, name := range []string{"plant", "guest", refusedUser, sleepingUser} {
			user := types.NewUser{Name: tenant + name, Tenant: tenant}
			if name == sleepingUser {
				user.Rules = []types.Rule{{Deny: []string{"subscribe"}, Topics: []string{wideApp + "/awake"}}}
			}
			added, err := at.Users().Add(ctx, user)
			if err != nil {
				return err
			}
			s.secrets[user.Name] = added.Secret
		}
	}
	if !s.has(replayApp) {
		return nil
	}
	d := &shoalpb.HistoryDefinition{Name: replayApp, Filters: []string{replayApp + "/#"}, MaxBytes: 1 << 30}
	return at.Node().ChangeHistory(ctx, &shoalpb.HistoryCommand{Action: shoalpb.HistoryCommand_ACTION_ADD, Definition: d})
}

func (s *site) addClients(r *rand.Rand, a app) {
	suffix := fmt.Sprint("-", r.IntN(1000)) // the names decide the shards
	client := func(name, user string) siteClient {
		return siteClient{site: s, name: a.kind + "-" + name + suffix, user: user, version: a.version, rand: fork(r)}
	}
	source := &sender{siteClient: client("source", a.sendsAs), topic: a.kind + "/data", qos: a.qos, bytes: largeBytes, floods: true}
	s.senders = append(s.senders, source)
	addReader := func(name, user string, isAway bool) *reader {
		x := &reader{siteClient: client(name, user), filter: a.kind + "/#"}
		x.version, x.window = packet.V5, a.window
		x.isAway.Store(isAway)
		x.queue = s.model.add(x.name, cmp.Or(tenantOf(user), user))
		s.readers[a.kind], source.feeds = append(s.readers[a.kind], x), append(source.feeds, x.queue)
		return x
	}
	switch a.kind {
	case forgottenApp:
		addReader("reader", a.readsAs, true)
	case fleetApp:
		source.bytes = 4
		for i := range sleepingFleet {
			addReader(fmt.Sprint("device", i), a.readsAs, true)
		}
	case workerApp:
		x := addReader("in", a.readsAs, true)
		x.results = &sender{siteClient: client("out", a.readsAs), topic: a.kind + "/results", qos: packet.QoS1, bytes: 4, feeds: source.feeds, own: x.queue}
	case replayApp:
		x := addReader("reader", a.readsAs, true)
		x.filter = history.Topic(replayApp) + "/earliest/" + x.filter
	case nappingApp:
		addReader("reader", a.readsAs, false).naps = true
		source.bytes, source.floods = smallBytes, false
	case wideApp:
		addReader("sleeper", tenantOf(a.readsAs)+sleepingUser, true)
		source.topic, source.feeds = a.kind+"/awake", nil
		addReader("awake", a.readsAs, false)
	case uplinkApp:
		addReader("panel", a.readsAs, false).filter = source.topic
		if source.bytes = 4; s.whileOffline == section.OfflineDropQoS0 {
			source.feeds = append(source.feeds, s.model.add(uplinkApp, uplinkApp))
		}
		s.senders = append(s.senders, &sender{siteClient: client("sensor", a.sendsAs), topic: a.kind + "/vibration", bytes: 4 * largeBytes, floods: true})
	}
}

// start runs all readers and some senders until stop.
func (s *site) start(senders []*sender) {
	s.ctx, s.cancel = context.WithCancel(s.w.running)
	s.model.sample(false)
	s.running.Go(func() {
		for worldtest.Pause(s.ctx, 250*time.Millisecond) {
			s.model.sample(s.w.isCalm())
		}
	})
	for _, x := range senders {
		s.running.Go(func() { x.run(s.ctx) })
	}
	for _, list := range s.readers {
		for _, x := range list {
			s.running.Go(func() { x.run(s.ctx) })
		}
	}
}

func (s *site) stop() {
	s.cancel()
	s.running.Wait()
}

// moveToNewCluster restores a backup that is taken while no client runs, so that the queues stay as the model has them.
func (s *site) moveToNewCluster(r *rand.Rand) bool {
	old := s.w
	old.awaitServing()
	s.stop()
	if time.Sleep(time.Second); !takeBackup(old, r, 0) {
		old.Violate(backups, "", "without faults, a backup fails")
		return false
	}
	old.close()
	old.Note("a new cluster for the backup")
	s.w = newWorld(old.t, old.History, r, old.settings)
	if !s.w.awaitHealed() || !s.w.restore(r, old.backup.Load()) {
		return false
	}
	s.w.Count("restores")
	s.start(s.senders)
	return worldtest.Pause(s.ctx, fillTime)
}

// relieve does something about the readers of an application that are away, and gives its publishers time to go on.
func (s *site) relieve(r *rand.Rand, a app) {
	readers := s.readers[a.kind]
	if a.kind == wideApp || !readers[0].isAway.Load() || s.ctx.Err() != nil {
		return
	}
	if a.ends != "" {
		before := s.model.nextNumber()
		if err := s.w.command(r, a.ends+" "+a.kind, func(ctx context.Context, p *process) error { return s.delete(ctx, p, a) }); err != nil {
			s.w.Violate(available, "", "without faults, %s fails: %v", a.ends, err)
		}
		for _, x := range readers {
			s.model.noteDeleted(x.queue, before, a.ends == "delete")
		}
		if worldtest.Pause(s.ctx, goesOnWithin+patience); a.ends == "delete" {
			return
		}
	}
	s.w.Note("the readers of %s return", a.kind)
	for _, x := range readers {
		x.isAway.Store(false)
	}
	worldtest.Pause(s.ctx, goesOnWithin+patience)
}

// delete erases the messages of an application, or deletes its sessions.
func (s *site) delete(ctx context.Context, p *process, a app) error {
	topics, clients := "", ""
	if tenantOf(a.readsAs) != "" {
		topics, clients = siteTenant+"/", "$tenant/"+siteTenant+"/"
	}
	if a.ends == "delete" {
		for _, x := range s.readers[a.kind] {
			if _, err := p.Node().Inventory.DeleteSession(ctx, clients+x.name); err != nil {
				return err
			}
		}
		return nil
	}
	q := report.EraseQuery{Erasure: &shoalpb.Erasure{Filters: []string{topics + a.kind + "/#"}}}
	for {
		done, err := p.Node().Eraser.Erase(ctx, q)
		if q.Cursor = done.Next; err != nil || q.Cursor == "" {
			return err
		}
	}
}

// checkNoLoss lets the readers go on without the senders.
func (s *site) checkNoLoss() {
	s.start(nil)
	for _, x := range s.senders {
		if err := until(time.Minute, x.allRead); err != nil && !s.w.HasFailed() {
			s.w.Violate(servertest.NoLoss, x.name, "in the end %v", err)
		}
	}
	s.stop()
	s.w.awaitInTurn([]lastCheck{{healing, s.w.replicasAgree}})
}

// TestNobodyWaitsWithoutNeed has the smallest sites in which publishers could be stopped for a wrong reason, or in a wrong way.
func TestNobodyWaitsWithoutNeed(t *testing.T) {
	of := func(kind, readsAs, sendsAs string) app {
		return app{kind, readsAs, sendsAs, packet.V311, packet.QoS1, 8, ""}
	}
	const acme = siteTenant + "plant"
	for name, c := range map[string]struct {
		sitePlan
		stops bool // somebody has to be stopped
	}{
		"other-topics":     {sitePlan{apps: []app{of(forgottenApp, "plant", "plant"), of(nappingApp, "plant", "plant"), of(wideApp, "guest", "guest")}}, true},
		"other-tenant":     {sitePlan{apps: []app{of(fleetApp, acme, acme), of(nappingApp, "guest", "guest")}}, true},
		"two-connections":  {sitePlan{apps: []app{of(workerApp, "plant", "plant")}}, true},
		"bridge-drops":     {sitePlan{apps: []app{of(uplinkApp, "plant", "plant")}, whileOffline: section.OfflineDropQoS0}, false},
		"restored-sleeper": {sitePlan{apps: []app{of(wideApp, "plant", "guest")}, isRestored: true}, false},
		"mqtt5-waits":      {sitePlan{apps: []app{{forgottenApp, "plant", "guest", packet.V5, packet.QoS1, 0, "erase"}}}, true},
		"mqtt5-refused":    {sitePlan{apps: []app{{replayApp, "plant", refusedUser, packet.V5, packet.QoS2, 0, "delete"}}}, true},
		"denied-in-tenant": {sitePlan{apps: []app{of(wideApp, acme, acme), of(nappingApp, acme, acme)}, tenantTotal: smallestDisk / 16}, false},
		"tenant-total":     {sitePlan{apps: []app{{workerApp, acme, acme, packet.V5, packet.QoS1, 8, ""}}, tenantTotal: smallestDisk / 4}, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := plan{settings: usual(1, 2), seed: 1, parts: []string{"waits"}}
			p.site = &c.sitePlan
			simulate(t, "waits-"+name, func(t *testing.T, h *servertest.History) {
				if p.run(t, h); c.stops && !h.HasFailed() && h.Counted(stoppedMessages) == 0 {
					t.Error("nobody was stopped")
				}
			})
		})
	}
}
