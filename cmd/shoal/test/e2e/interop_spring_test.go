package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Python has SQLite built in, so these tests need no driver for it.
const (
	printReadings = `
import sqlite3, sys
for row in sqlite3.connect(sys.argv[1]).execute("SELECT machine, measured_at, value FROM reading WHERE machine <> 'probe'"):
    print(*row)`
	lockDatabase = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=120)
db.execute("BEGIN EXCLUSIVE")
print("locked\t", flush=True)
input()`
)

// springRun is one run of springScenario.
type springRun struct {
	t        *testing.T
	site     *site
	launcher launcher
	dir      string
	app      *application
	timeouts int // of SUBSCRIBE, in the runs of the application that have ended
	factory  *counterpart
	clock    time.Time // of the last reading
	rows     []string  // what the database must have
}

// springScenario publishes readings to the application of docs/examples/spring. Its broker
// fails, it is killed while it stores, and it is killed while its database is locked.
func springScenario(t *testing.T, s *site, l launcher) (seen observations) {
	r := &springRun{t: t, site: s, launcher: l, dir: t.TempDir(), clock: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.factory = connectCounterpart(t, s, "factory", 3600)
	r.start()
	r.app.await("the application subscribes", func() bool {
		r.factory.publish("factory/probe/readings", 1, r.reading(0))
		return strings.Contains(r.app.text(), "Stored probe")
	})
	for _, invalid := range []string{"", "null", "{}", "21.5 °C", `{"time":"yesterday","value":1}`} {
		r.factory.publish("factory/press/readings", 1, invalid)
	}
	r.flush()

	s.failDuring(t, 2000, r.burst)
	r.burst()
	r.flush()

	s.fail = func(int) { r.kill() }
	s.failDuring(t, 2000, r.burst)
	r.burst()
	r.factory.awaitAcknowledged()
	r.start()
	r.flush()

	// Readings that have arrived and cannot be committed must not be acknowledged.
	lock := launcher{args: []string{"python3", "-c", lockDatabase, r.database()}}.start(t, r.dir)
	lock.await("the database is locked", func() bool { return len(lock.events("locked")) > 0 })
	r.burst()
	r.factory.awaitAcknowledged()
	r.app.await("the application finds the lock", func() bool { return strings.Contains(r.app.text(), "Cannot store") })
	r.kill()
	lock.kill()
	r.start()
	r.flush()
	r.kill()

	rows := strings.Split(strings.TrimSpace(command(t, "", "python3", "-c", printReadings, r.database())), "\n")
	lost, doubled := lostAndDoubled(r.rows, rows)
	t.Logf("%d acknowledged, %d rows, %d connections", len(r.rows), len(rows), s.balancer.connections())
	seen.add("readings: lost", lost, "0")
	seen.add("readings: doubled", doubled, "0")
	seen.add("rows", len(rows), fmt.Sprint(len(r.rows)))
	seen.add("timeouts of SUBSCRIBE", r.timeouts, "0")
	return seen
}

func (r *springRun) database() string { return filepath.Join(r.dir, "readings.db") }

func (r *springRun) start() {
	r.app = r.launcher.start(r.t, r.dir, "MQTT_URLS="+strings.Replace(r.site.url(), "mqtt://", "tcp://", 1),
		"MQTT_VERSION="+map[int]string{4: "3", 5: "5"}[r.site.protocol.version], "LOGGING_LEVEL_COM_EXAMPLE=debug")
	r.app.awaitLong("the application starts", func() bool { return strings.Contains(r.app.text(), "Started Application") })
}

func (r *springRun) kill() {
	r.app.kill()
	r.timeouts += strings.Count(r.app.text(), "Error subscribing")
}

// reading returns a payload with the time of the clock.
func (r *springRun) reading(value float64) string {
	return fmt.Sprintf(`{"time":%q,"value":%.1f}`, r.clock.Format(time.RFC3339), value)
}

// next returns the payload of a machine's next reading, which the database must then have.
func (r *springRun) next(machine string) string {
	r.clock = r.clock.Add(time.Second)
	value := float64(len(r.rows)) + 0.5
	r.rows = append(r.rows, fmt.Sprintf("%s %d %.1f", machine, r.clock.UnixMilli(), value))
	return r.reading(value)
}

// springMachines are the machines of the factory, with the QoS at which they publish.
var springMachines = map[string]byte{"press": 1, "lathe": 2}

// burst starts more readings of each machine, which then repeats the last of them. A repeat of the
// first would hide that it was acknowledged, but not stored, while the database was locked.
func (r *springRun) burst() {
	for machine, qos := range springMachines {
		var payloads []string
		for range burstSize {
			payloads = append(payloads, r.next(machine))
		}
		r.factory.enqueue("factory/"+machine+"/readings", qos, append(payloads, payloads[burstSize-1]))
	}
}

// flush waits until the application has stored one more reading of each machine.
func (r *springRun) flush() {
	r.factory.awaitAcknowledged()
	for machine, qos := range springMachines {
		r.factory.publish("factory/"+machine+"/readings", qos, r.next(machine))
		line := fmt.Sprintf("Stored %s at %s", machine, r.clock.Format(time.RFC3339))
		r.app.awaitLong(line, func() bool { return strings.Contains(r.app.text(), line) })
	}
}
