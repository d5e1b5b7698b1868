package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// software is a program of others that TestInterop runs.
type software struct {
	name string
	// install fetches the program, and returns the command that runs it.
	install func(t *testing.T) launcher
	// scenario uses the program with one broker, and makes that broker fail once. Without one, there is no comparison.
	scenario   func(t *testing.T, s *site, l launcher) observations
	protocols  []protocol
	exceptions []exception
}

// protocol is how a program talks to its broker.
type protocol struct {
	name    string
	version int    // the protocol level: 4 is MQTT 3.1.1
	scheme  string // mqtt or ws
}

var (
	over311       = protocol{"mqtt311", 4, "mqtt"}
	over5         = protocol{"mqtt5", 5, "mqtt"}
	overWebSocket = protocol{"websocket", 5, "ws"}
	allProtocols  = []protocol{over311, over5, overWebSocket}
)

// observation is one result of a scenario. It must be want with both brokers.
type observation struct{ name, got, want string }

type observations []observation

func (o *observations) add(name string, got any, want string) {
	*o = append(*o, observation{name, fmt.Sprint(got), want})
}

// exception is an observation that may differ from Mosquitto's, or from what is wanted.
type exception struct {
	name    string
	version int    // the protocol level that it applies to; 0 for all
	shoal   string // what Shoal must give; empty if that depends on the moment of the failure
	manual  string // the words with which docs/reference/clients.md names it
}

// singleCopy is the exception for a program that subscribes without Subscription Identifiers.
func singleCopy(want string) exception {
	return exception{"overlapping subscriptions", 5, want, "without Subscription Identifiers"}
}

var allSoftware = []software{
	{"node-red", installNodeRED("settings.js"), libraryScenario, allProtocols, []exception{
		{name: "published without confirmation", manual: "drops messages while it is not connected"}}},
	{"spring", installSpring, springScenario, allProtocols, []exception{
		{name: "timeouts of SUBSCRIBE", version: 4, manual: "may stand still for 30 s"},
		{name: "timeouts of SUBSCRIBE", version: 5, shoal: "0", manual: "does not stall when it resumes its session"}}},
	{"hivemq", installJava("hivemq", "Main"), libraryScenario, allProtocols, []exception{
		{name: "overlapping subscriptions", version: 5, shoal: twiceInEach, manual: "runs both callbacks twice"}}},
	{"paho", installPython("with_paho.py"), libraryScenario, allProtocols, []exception{singleCopy(onceInEach)}},
	{"aiomqtt", installPython("with_aiomqtt.py"), libraryScenario, allProtocols, []exception{singleCopy(onceInAll),
		{name: "published without confirmation", manual: "raises `MqttError` while it is not connected"},
		{name: "published at QoS 1: in order", manual: "new messages may overtake"},
		{name: "published at QoS 2: in order", manual: "new messages may overtake"}}},
	{"mqttjs", installScript("mqttjs", "main.js"), libraryScenario, allProtocols, []exception{singleCopy(onceInAll)}},
	{"sparkplug", installScript("sparkplug", "main.js"), sparkplugScenario, []protocol{over311}, nil},
	{name: "paho-java"}, // it is compared as a part of Spring
	{name: "libmosquitto"},
}

// tlsLibraries are not compared with Mosquitto.
var tlsLibraries = []tlsLibrary{bearSSL, mbedTLS, wolfSSL}

// TestInterop runs each program against Mosquitto, and against three nodes of which the
// program's own is killed, and compares what happens. Before, it takes all their libraries through the
// faults of one cluster. See "make interop" in docs/contributing.md#testing.
func TestInterop(t *testing.T) {
	chosen, libraries := chosenSoftware(t)
	for _, l := range libraries {
		t.Run(l.name, l.check)
	}
	clients := slices.DeleteFunc(slices.Clone(allReconnecting), func(r reconnecting) bool {
		return !slices.ContainsFunc(chosen, func(sw software) bool { return sw.name == r.software })
	})
	if len(clients) > 0 {
		t.Run("reconnect", func(t *testing.T) { checkReconnects(t, clients) })
	}
	for _, sw := range chosen {
		if sw.scenario == nil {
			continue
		}
		t.Run(sw.name, func(t *testing.T) {
			l := sw.install(t)
			for _, p := range sw.protocols {
				t.Run(p.name, func(t *testing.T) { sw.compareBrokers(t, p, l) })
			}
		})
	}
}

// chosenSoftware returns the programs that SHOAL_INTEROP names.
func chosenSoftware(t *testing.T) (chosen []software, libraries []tlsLibrary) {
	names := strings.Fields(os.Getenv("SHOAL_INTEROP"))
	if len(names) == 0 {
		t.Skip("it downloads programs: make interop, or SHOAL_INTEROP=all")
	}
	if slices.Equal(names, []string{"all"}) {
		return allSoftware, tlsLibraries
	}
	var known []string
	for _, sw := range allSoftware {
		known = append(known, sw.name)
	}
	for _, l := range tlsLibraries {
		known = append(known, l.name)
	}
	for _, name := range names {
		switch i := slices.Index(known, name); {
		case i < 0:
			t.Fatalf("no program %q: choose from %s", name, strings.Join(known, ", "))
		case i < len(allSoftware):
			chosen = append(chosen, allSoftware[i])
		default:
			libraries = append(libraries, tlsLibraries[i-len(allSoftware)])
		}
	}
	return chosen, libraries
}

func (sw software) compareBrokers(t *testing.T, p protocol, l launcher) {
	var reference observations
	t.Run("mosquitto", func(t *testing.T) { reference = sw.scenario(t, mosquittoSite(t, p), l) })
	if reference == nil {
		t.Fatal("no run with Mosquitto to compare with")
	}
	// The comparison is part of this subtest, so that a difference prints the logs.
	t.Run("shoal", func(t *testing.T) {
		got := sw.scenario(t, shoalSite(t, p), l)
		var table strings.Builder
		for i, o := range got {
			fmt.Fprintf(&table, "\n%-42s %s", o.name, o.got)
			if reference[i].got != o.got {
				fmt.Fprintf(&table, "   (Mosquitto: %s)", reference[i].got)
			}
		}
		t.Log(table.String())
		for _, problem := range sw.judge(p, reference, got) {
			t.Error(problem)
		}
	})
}

// judge returns what is wrong with the observations of one scenario.
func (sw software) judge(p protocol, mosquitto, shoal observations) (problems []string) {
	for i, o := range shoal {
		theirs := mosquitto[i].got
		at := slices.IndexFunc(sw.exceptions, func(e exception) bool {
			return e.name == o.name && (e.version == 0 || e.version == p.version)
		})
		switch {
		case at >= 0:
			if e := sw.exceptions[at]; e.shoal != "" && o.got != e.shoal {
				problems = append(problems, fmt.Sprintf("%s: Shoal %q, but the manual says %q", o.name, o.got, e.shoal))
			}
		case o.got != theirs:
			problems = append(problems, fmt.Sprintf("%s: Shoal %q, Mosquitto %q", o.name, o.got, theirs))
		case o.got != o.want:
			problems = append(problems, fmt.Sprintf("%s: both brokers %q, want %q", o.name, o.got, o.want))
		}
	}
	return problems
}

// lostAndDoubled counts the acknowledged messages that did not arrive, and the arrivals that
// repeat an earlier one.
func lostAndDoubled(acked, arrived []string) (lost, doubled int) {
	seen := map[string]bool{}
	for _, m := range arrived {
		if seen[m] {
			doubled++
		}
		seen[m] = true
	}
	for _, m := range acked {
		if !seen[m] {
			lost++
		}
	}
	return lost, doubled
}

func TestInteropFindsFaults(t *testing.T) {
	if lost, doubled := lostAndDoubled([]string{"a", "b", "c"}, []string{"a", "a", "c", "unacknowledged"}); lost != 1 || doubled != 1 {
		t.Errorf("%d lost and %d doubled, want 1 and 1", lost, doubled)
	}
	sw := software{exceptions: []exception{{name: "copies", version: 5, shoal: "1"}}}
	for _, c := range []struct {
		p                            protocol
		name, mosquitto, shoal, want string
		problems                     int
	}{
		{over5, "lost", "0", "0", "0", 0},
		{over5, "lost", "0", "1", "0", 1},
		{over5, "lost", "1", "0", "0", 1},
		{over5, "lost", "1", "1", "0", 1},
		{over5, "copies", "2", "1", "1", 0},
		{over5, "copies", "2", "0", "1", 1},
		{over311, "copies", "2", "1", "1", 1},
	} {
		got := sw.judge(c.p, observations{{c.name, c.mosquitto, c.want}}, observations{{c.name, c.shoal, c.want}})
		if len(got) != c.problems {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestInteropExceptionsAreInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/clients.md")
	must(t, err)
	for _, sw := range allSoftware {
		for _, e := range sw.exceptions {
			if e.manual == "" || !strings.Contains(string(page), e.manual) {
				t.Errorf("%s, %s: docs/reference/clients.md does not say %q", sw.name, e.name, e.manual)
			}
		}
	}
	if !strings.Contains(string(page), aliasCure) {
		t.Errorf("docs/reference/clients.md does not say %q", aliasCure)
	}
}
