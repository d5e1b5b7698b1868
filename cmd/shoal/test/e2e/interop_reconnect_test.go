package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// reconnecting is a library, with a program that leaves its settings alone. testdata/interop/README.md says what that does.
type reconnecting struct {
	software string // the name by which INTEROP chooses it
	name     string
	install  func(*testing.T) launcher
	// onlyClean is set if the library has no persistent sessions.
	onlyClean bool
	// mixesAliases is set if the library, with a persistent session, repeats messages with the Topic Aliases of a former connection.
	mixesAliases bool
}

var allReconnecting = []reconnecting{
	{software: "mqttjs", name: "mqttjs", install: installScript("mqttjs", "reconnect.js")},
	{software: "node-red", name: "node-red", install: installNodeRED("reconnect.js")},
	{software: "sparkplug", name: "sparkplug", install: installScript("sparkplug", "reconnect.js"), onlyClean: true},
	{software: "paho", name: "paho", install: installPython("reconnect_paho.py")},
	{software: "aiomqtt", name: "aiomqtt", install: installPython("reconnect_aiomqtt.py")},
	{software: "libmosquitto", name: "libmosquitto", install: installLibmosquitto},
	{software: "hivemq", name: "hivemq", install: installJava("hivemq", "Reconnect")},
	{software: "paho-java", name: "paho-java3", install: installJava("paho-java", "Paho3")},
	{software: "paho-java", name: "paho-java5", install: installJava("paho-java", "Paho5"), mixesAliases: true},
	{software: "spring", name: "spring3", install: installJava("paho-java", "Spring", "3")},
	{software: "spring", name: "spring5", install: installJava("paho-java", "Spring", "5"), mixesAliases: true},
}

const (
	// outage is how long the cluster has no majority. The last node closes its clients, and each library tries again meanwhile.
	outage = 20 * time.Second
	// aliasCure is the setting for libraries that mix up Topic Aliases.
	aliasCure = "no-topic-aliases: true"
)

// libraryDevice is a running program of a library, with a user of its own.
type libraryDevice struct {
	*application
	launcher     launcher
	user         string
	isPersistent bool
	hasCure      bool // its user has aliasCure
	lacksCure    bool // it needs aliasCure, and shows what happens without
	isOut        bool // it has not come back from a fault
}

// libraryFleet is the cluster of checkReconnects with all its clients. Payloads are times in milliseconds, so they compare as strings.
type libraryFleet struct {
	*initFolder
	devices []*libraryDevice

	mu       sync.Mutex
	readings map[string][]string // that the application has received, by user
	commands []string            // that the cluster has acknowledged to the application
}

// checkReconnects takes all libraries at once through the faults of one cluster from shoal init. They have one
// address, that of a balancer, which puts all of them on the first node that runs.
func checkReconnects(t *testing.T, libraries []reconnecting) {
	f := &libraryFleet{initFolder: newInitFolder(t), readings: map[string][]string{}}
	for _, l := range libraries {
		f.addLibrary(l, l.install(t))
	}
	f.startNodes()
	stopCommands := f.startApplication()
	f.startDevices()
	a, b, c := f.nodes[0], f.nodes[1], f.nodes[2]
	f.awaitDevices("the start")

	a.kill()
	f.awaitDevices("a crash")
	f.resume(a)

	for _, n := range []*node{a, b, c} { // the devices are on b, and go to a
		n.stop()
		f.resume(n)
	}
	f.awaitDevices("a rolling restart")

	f.kill(b, c)
	time.Sleep(outage)
	f.resume(b, c)
	f.awaitDevices("a lost majority")

	stopCommands()
	f.checkNothingIsLost()
	f.checkHealth()
}

// addLibrary adds the devices of a library.
func (f *libraryFleet) addLibrary(r reconnecting, l launcher) {
	f.devices = append(f.devices, &libraryDevice{launcher: l, user: r.name})
	if !r.onlyClean {
		f.devices = append(f.devices, &libraryDevice{launcher: l, user: r.name + "-persistent", isPersistent: true, hasCure: r.mixesAliases})
	}
	if r.mixesAliases {
		f.devices = append(f.devices, &libraryDevice{launcher: l, user: r.name + "-aliases", isPersistent: true, lacksCure: true})
	}
}

// startNodes starts three nodes with the files of shoal init, to which it adds only aliasCure.
func (f *libraryFleet) startNodes() {
	f.init(program, 3)
	limits := "\nlimits:\n  users:\n"
	for _, d := range f.devices {
		if d.hasCure {
			limits += fmt.Sprintf("    %s: {client: {%s}}\n", d.user, aliasCure)
		}
	}
	var join []string
	for _, name := range []string{initHost, initHost + "-2", initHost + "-3"} {
		join = append(join, f.plan(name).gossip)
	}
	for _, n := range f.nodes {
		file := filepath.Join(f.path, n.name, "shoal.yaml")
		config, err := os.ReadFile(file)
		must(f.t, err)
		must(f.t, os.WriteFile(file, []byte(strings.Replace(string(config), "\nlimits:\n", limits, 1)), 0o600))
		f.configure(n, program, "--join="+strings.Join(join, ","))
	}
	f.resume(f.nodes...)
}

// resume starts the nodes that do not run, and waits until these are ready.
func (f *libraryFleet) resume(nodes ...*node) {
	f.start()
	for _, n := range nodes {
		f.awaitClients(n)
	}
}

var timePayload = regexp.MustCompile(`\d{13}`)

func timeAsPayload() string { return fmt.Sprint(time.Now().UnixMilli()) }

// startApplication reads all readings with a persistent session, and sends ten commands a second until stopCommands.
func (f *libraryFleet) startApplication() (stopCommands func()) {
	f.shoal(f.nodes[0], chosenPassword, "user", "add", "application", "--group=applications", "--stdin")
	f.shoal(f.nodes[0], "", "rule", "add", "allow", "subscribe", "commands/all")
	f.shoal(f.nodes[0], "", "rule", "add", "allow", "publish,subscribe", "spBv1.0/#", "STATE/#")
	var over, isSilent atomic.Bool
	var reading, sending sync.WaitGroup
	f.t.Cleanup(func() { over.Store(true); isSilent.Store(true); reading.Wait(); sending.Wait() })
	client := func(id string) *person {
		p := newPerson(f.addrs(), 2, packet.Connect{ClientID: id, HasSessionExpiry: true, SessionExpiry: forEver})
		p.access = &access{tls: f.tls(), user: "application", password: chosenPassword}
		return p
	}
	for i, filter := range []string{"devices/+/time", "spBv1.0/plant/NDATA/+"} {
		reader, subscribed := client(fmt.Sprint("reader-", i)), make(chan struct{})
		reading.Go(func() {
			if err := reader.listen(&over, packet.Subscription{Filter: filter, QoS: 1}, f.record, sync.OnceFunc(func() { close(subscribed) })); err != nil {
				f.t.Errorf("the application reads: %v", err)
			}
		})
		<-subscribed
	}
	sender := client("sender")
	sending.Go(func() {
		for ; !isSilent.Load(); time.Sleep(100 * time.Millisecond) {
			if err := f.sendCommand(sender); err != nil {
				f.t.Errorf("the application sends a command: %v", err)
				return
			}
		}
	})
	return func() { isSilent.Store(true); sending.Wait() }
}

func (f *libraryFleet) record(m *packet.Publish) {
	levels := strings.Split(string(m.Topic), "/")
	user := levels[1]
	if levels[0] == "spBv1.0" {
		user = levels[3]
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readings[user] = append(f.readings[user], string(timePayload.Find(m.Payload)))
}

func (f *libraryFleet) sendCommand(sender *person) error {
	now := timeAsPayload()
	if err := sender.publish(packet.Publish{Topic: []byte("commands/all"), QoS: 1, Payload: []byte(now)}, nil); err != nil {
		return err
	}
	f.mu.Lock()
	f.commands = append(f.commands, now)
	f.mu.Unlock()
	return sender.publish(packet.Publish{Topic: []byte("spBv1.0/plant/NCMD/sparkplug"), QoS: 1, Payload: []byte(sparkplugCommand(now))}, nil)
}

// startDevices starts one after the other, because a first connect that times out is not repeated by every library.
func (f *libraryFleet) startDevices() {
	t := f.t.(*testing.T)
	ca, trustStore := filepath.Join(f.path, "ca.crt"), filepath.Join(f.dir, "trust.p12")
	if slices.ContainsFunc(f.devices, func(d *libraryDevice) bool { return d.launcher.args[0] == "java" }) {
		command(t, "", "keytool", "-importcert", "-noprompt", "-file", ca, "-keystore", trustStore, "-storepass", "changeit")
	}
	env := []string{"BROKER=mqtts://" + startBalancer(t, f.addrs()).addr, "MQTT_PASSWORD=" + chosenPassword, "NODE_EXTRA_CA_CERTS=" + ca, "SSL_CERT_FILE=" + ca,
		"JAVA_TOOL_OPTIONS=-Djavax.net.ssl.trustStorePassword=changeit -Djavax.net.ssl.trustStore=" + trustStore}
	for _, d := range f.devices {
		f.shoal(f.nodes[0], chosenPassword, "user", "add", d.user, "--group=devices", "--stdin")
		d.application = d.launcher.start(t, t.TempDir(), append(env, "MQTT_USER="+d.user, "PERSISTENT="+map[bool]string{true: "yes"}[d.isPersistent])...)
		d.awaitLong(d.user+" starts", func() bool { return f.isServed(d, "") })
	}
}

// payloads returns the payloads of the lines "acked" or "message".
func (d *libraryDevice) payloads(kind string) (payloads []string) {
	for _, words := range d.events(kind) {
		payloads = append(payloads, words[0])
	}
	return payloads
}

func (f *libraryFleet) readingsOf(d *libraryDevice) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.readings[d.user])
}

// isServed reports whether a reading and a command that were made after a time have arrived.
func (f *libraryFleet) isServed(d *libraryDevice, after string) bool {
	isLater := func(payload string) bool { return payload > after }
	return slices.ContainsFunc(f.readingsOf(d), isLater) && slices.ContainsFunc(d.payloads("message"), isLater)
}

// awaitDevices waits until the devices are served from now on. One that is not fails the test, and the others go on.
func (f *libraryFleet) awaitDevices(fault string) {
	begin, after := time.Now(), timeAsPayload()
	waiting := slices.DeleteFunc(slices.Clone(f.devices), func(d *libraryDevice) bool { return d.isOut || d.lacksCure })
	var times strings.Builder
	for ; len(waiting) > 0 && time.Since(begin) < patience; time.Sleep(500 * time.Millisecond) {
		waiting = slices.DeleteFunc(waiting, func(d *libraryDevice) bool {
			isBack := f.isServed(d, after)
			if isBack {
				fmt.Fprintf(&times, "\n%-24s %.0f s", d.user, time.Since(begin).Seconds())
				if n := len(d.events("gave up")); n > 0 {
					fmt.Fprintf(&times, "; times that its program has had to start the library again: %d", n)
				}
			}
			return isBack
		})
	}
	f.t.Logf("served after %s:%s", fault, &times)
	for _, d := range waiting {
		d.isOut = true
		f.t.Errorf("%s is not served %v after %s", d.user, patience, fault)
	}
}

// checkHealth checks that health names each device that lacks aliasCure, and that setting.
func (f *libraryFleet) checkHealth() {
	for _, d := range f.devices {
		if !d.lacksCure {
			continue
		}
		eventually(f.t, "health names the cure for "+d.user, func() error {
			out, _ := exec.Command(program, append([]string{"health", "--output=json"}, f.operator(f.nodes[0])...)...).Output() // it exits with 3
			var health struct{ Problems []json.RawMessage }
			if err := json.Unmarshal(out, &health); err != nil {
				return err
			}
			for _, p := range health.Problems {
				if strings.Contains(string(p), d.user) && strings.Contains(string(p), aliasCure) {
					return nil
				}
			}
			return fmt.Errorf("it says %s", out)
		})
	}
}

// checkNothingIsLost checks that the application has each reading that a library has reported as acknowledged, and
// that a persistent session has each command since its first.
func (f *libraryFleet) checkNothingIsLost() {
	acked := make([][]string, len(f.devices))
	for i, d := range f.devices {
		acked[i] = d.payloads("acked")
	}
	for i, d := range f.devices {
		if d.isOut || d.lacksCure {
			continue
		}
		var commands []string
		if first := slices.Min(d.payloads("message")); d.isPersistent {
			commands = slices.DeleteFunc(slices.Clone(f.commands), func(c string) bool { return c < first })
		}
		var lostReadings, lostCommands int
		isComplete := d.settles(func() bool {
			lostReadings, _ = lostAndDoubled(acked[i], f.readingsOf(d))
			lostCommands, _ = lostAndDoubled(commands, d.payloads("message"))
			return lostReadings+lostCommands == 0
		})
		report := f.t.Logf
		if !isComplete {
			report = f.t.Errorf
		}
		report("%s: %d of %d acknowledged readings are lost, and %d of %d commands for a persistent session; %d publishes failed",
			d.user, lostReadings, len(acked[i]), lostCommands, len(commands), len(d.events("failed")))
	}
}
