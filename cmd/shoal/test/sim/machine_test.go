package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	mqttPort    = servertest.MQTTPort
	limitedPort = 1884 // its clients have queues of limitedQueue messages
	usersPort   = 1885 // its clients are users of the cluster
	plantPort   = 1886 // its clients have limits that the seed draws

	limitedUsersPort = 1887 // it is like both limitedPort and usersPort

	limitedQueue = 10
)

// configFile returns the configuration file of all nodes.
func (s settings) configFile() string {
	return fmt.Sprintf(`listeners:
- {name: limited, addr: "127.0.0.1:%d", limits: {client: {max-queued-messages: %d}}}
- {name: users, addr: "127.0.0.1:%d", allow-anonymous: false, authentication: [cluster: {}]}
- {name: plant, addr: "127.0.0.1:%d", limits: {client: {%s}}}
- {name: limited-users, addr: "127.0.0.1:%d", allow-anonymous: false, authentication: [cluster: {}], limits: {client: {max-queued-messages: %[2]d}}}
`, limitedPort, limitedQueue, usersPort, plantPort, strings.ReplaceAll(strings.Join(s.plantLimits, ", "), "=", ": "), limitedUsersPort) + s.site.config()
}

// machine is a machine with what the simulator knows of it.
type machine struct {
	*servertest.Machine
	// process is nil while none runs.
	process atomic.Pointer[process]
	rand    *rand.Rand // for its steps; the world's mu guards it

	// power is held by the fault or the operator that stops and starts the node. It guards stopped.
	power   sync.Mutex
	stopped time.Time // when its last process ended
}

// process is a process with what the simulator knows of it.
type process struct {
	*servertest.Process
	*machine
	began time.Time

	// The world's mu guards these.
	readySince    time.Time // zero while it is not ready
	minoritySince time.Time // zero unless it is cut off from the majority
	stopping      bool
	// mayEnd: its disk is about to fail.
	mayEnd atomic.Bool
	// hadStuckReader: see noteBurstReader.
	hadStuckReader atomic.Bool
	// hadSlowReader: one of its displays has fallen behind, or its link was slow.
	hadSlowReader atomic.Bool
}

// start starts the node of a machine. The caller holds m.power.
func (w *world) start(m *machine) {
	if !m.IsOn() {
		w.noteBoot(m)
	}
	if w.neighbours != nil {
		m.Flags = w.neighbours.diskFlags()
	}
	p := &process{machine: m, began: time.Now()}
	var err error
	if p.Process, err = m.Start(); err != nil {
		w.Violate(nodeRuns, "", "%s does not start: %v", m, err)
		return
	}
	m.process.Store(p)
	w.changed("%s starts", m)
	w.tasks.Go(func() { w.watchReady(p) })
}

// prepare gives a server what no flag can.
func (w *world) prepare(p *servertest.Process, c *config.Config, env *server.Env) {
	all := w.machines()
	if int(p.Machine.Host) > len(all) { // a copy, which keeps its log to itself
		return
	}
	m := all[p.Machine.Host-1]
	c.QueueMemory = int64(w.queueMemory)
	env.Log = io.MultiWriter(logWriter{w.History, p.Alive}, logWatcher{w, m})
	env.Net.Step = func(ctx context.Context, what string) { w.step(ctx, m, what) }
	env.Connectors = w.definitions(p, 1)
	if w.archive != nil {
		env.NewKind = w.archive.kindAt(p)
	} else if w.site != nil {
		env.NewKind = bridgeAt(p)
	}
}

// logWatcher tells the ledger when the log of a machine announces an exception of the manual.
type logWatcher struct {
	w *world
	m *machine
}

func (l logWatcher) Write(line []byte) (int, error) {
	switch w := l.w; {
	case bytes.Contains(line, []byte(claimLogged)):
		w.ledger.NoteClaim(l.m.Name)
		w.plain.noteClaim(l.m)
	case !w.isRestored.Load() && (bytes.Contains(line, []byte("DIFFERENT HISTORIES")) || bytes.Contains(line, []byte("restored to different times"))):
		w.Violate(nodeRuns, "", "%s suspects a restore: %s", l.m, line)
	case bytes.Contains(line, []byte(ntpWaitLogged)):
		w.excuseNTPWait(l.m)
	case w.neighbours != nil && w.connector != nil && bytes.Contains(line, []byte("a connector drops rejected messages")): // they fill the disks
		w.connector.written.Load().LacksRoomAside()
	}
	return len(line), nil
}

// watchReady notes since when a process is ready.
func (w *world) watchReady(p *process) {
	for wasReady := false; worldtest.Pause(p.Alive, task.Beat(task.Grid)); {
		if err := cmp.Or(p.Err(), p.Node().Live()); err != nil {
			if w.setReady(p, false); !p.mayEnd.Load() {
				w.Violate(nodeRuns, "", "%s stops: %v", p, err)
			}
			return
		}
		err := p.Ready()
		w.setReady(p, err == nil)
		if err == nil && !wasReady {
			w.Note("%s is ready", p)
		} else if err != nil && wasReady {
			w.Note("%s is not ready: %v", p, err)
		}
		wasReady = err == nil
	}
}

// stop stops the node of a machine in order. The caller holds m.power.
func (w *world) stop(m *machine) {
	p := m.process.Load()
	if p == nil {
		return
	}
	w.mu.Lock()
	p.stopping, p.readySince = true, time.Time{}
	w.mu.Unlock()
	w.changed("%s gets SIGTERM", m)
	if err := m.Stop(); err != nil { // a disk that hangs is a reason
		w.Note("%s cannot stop in order: %v", m, err)
	}
	w.ended(m, "exits")
}

// kill ends the processes of machines at the same moment. The caller holds their power.
func (w *world) kill(machines ...*machine) {
	for _, m := range machines {
		w.ended(m, "is killed")
		m.Kill()
	}
}

// powerOff is kill, but nobody is told, and what was not flushed may be lost.
func (w *world) powerOff(machines ...*machine) {
	for _, m := range machines {
		w.ended(m, "loses power")
		if lost := m.PowerOff(); len(lost) > 0 {
			w.Note("%s loses what was not flushed: %v", m, lost)
			w.Count("disks that forgot")
		}
	}
}

func (w *world) ended(m *machine, how string) {
	if p := m.process.Swap(nil); p != nil {
		m.stopped = time.Now()
		w.setReady(p, false)
		w.changed("%s %s", m, how)
	}
}

// wipe gives a stopped machine an empty disk. The caller holds m.power.
func (w *world) wipe(m *machine) {
	m.Wipe()
	w.Note("%s gets an empty disk", m)
}
