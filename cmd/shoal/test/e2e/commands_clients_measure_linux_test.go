package e2e

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// This file has the jobs of BenchmarkMeasureCommands that need a browser, a client or a target.

// call measures a job without a process.
func (r *commandRun) call(job, yardstick string, calls int, f func()) {
	r.measure(job, yardstick, calls, func() *os.ProcessState { f(); return nil })
}

// openConsole measures the time until each page shows its first rows.
func (r *commandRun) openConsole() {
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(r.t, "no chromium: apt-get install chromium")
	}
	p := &consolePage{openPage(r.t, chromium, "about:blank")}
	p.resize(1920, 1080)
	show := func(page, text string) {
		p.open("http://" + r.c.nodes[0].http + "/console/#/" + page)
		p.shows("main", text)
		p.open("about:blank")
	}
	show("users", "declared-") // the browser's first page is slow
	for _, page := range [][2]string{{"clients", "east-"}, {"devices", " devices, "}, {"users", "declared-"}, {"topics", "status"}, {"readings?filter=plant/data/%2B", "sensor-"}} {
		name, _, _ := strings.Cut(page[0], "?")
		r.call("console: "+name, "", 3, func() { show(page[0], page[1]) })
	}
}

// publishSingly measures publishers that wait for each answer, and one beside a trace of something else.
func (r *commandRun) publishSingly() {
	const byMQTT, calls = "a publish by MQTT", 500
	n := r.c.nodes[0]
	r.c.read(r.t, "device", "single", new(readingTally)).Close()
	c := openClient(r.t, r.c.options("back-end"))
	publish := func(name string, count int) {
		for range count {
			must(r.t, c.Publish(r.t.Context(), &packet.Publish{Topic: []byte(name), QoS: 1, Payload: []byte("1")}))
		}
		must(r.t, c.Settle(r.t.Context()))
	}
	r.call(byMQTT, "", calls, func() { publish("single", 1) })
	r.call("POST publish", byMQTT, calls, func() {
		answer, err := n.surface.Post("http://"+n.http+"/api/v1/publish", "application/json", strings.NewReader(`{"topic": "single", "payload": "1"}`))
		must(r.t, err)
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK {
			r.t.Fatalf("%s: %s", answer.Status, text)
		}
	})
	const plain = "publishes to nobody"
	r.call(plain, "", 1, func() { publish("nobody", readingsOfDevice*r.devices) })
	trace, err := http.Get("http://" + n.http + "/api/v1/trace?topic=other&for=10m")
	must(r.t, err)
	defer trace.Body.Close()
	if trace.StatusCode != http.StatusOK {
		r.t.Fatalf("trace: %s", trace.Status)
	}
	r.call(plain+", beside a trace", plain, 1, func() { publish("nobody", readingsOfDevice*r.devices) })
}

// replay is the yardstick of connectors.
const replay = "history replay plant --since=1d --to=reader"

// deliver measures the ways by which the readings of the history reach an application or a target.
func (r *commandRun) deliver() {
	n, readings := r.c.nodes[0], readingsOfDevice*r.devices
	got := new(readingTally)
	reader := r.c.read(r.t, "reader", sensorFilter, got)
	r.shoal(replay, 0)
	got.await(r.t, "the replay", readings)
	reader.Close()

	var posted atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, post *http.Request) {
		body, _ := io.ReadAll(post.Body)
		posted.Add(int64(bytes.Count(body, []byte("plant/data/"))))
	}))
	defer server.Close()
	db, kafka := startDatabase(r.t), startKafkaSink(r.t)
	for _, target := range [][]string{
		{"http", "--http=" + server.URL, "--set=http.batch=500"},
		{"postgres", "--postgres=" + db.url, "--table=readings"},
		{"kafka", "--kafka=" + kafka.relay.Addr, "--set=kafka.topic=plant"},
	} {
		name := target[0]
		r.call("a connector writes the history: "+name, replay, 1, func() {
			n.shoal(append([]string{"connector", "add", name, "--topic=" + sensorFilter, "--set=history=plant", "--set=start=-1d"}, target[1:]...)...)
			r.awaitDrained(name)
		})
		n.shoal("connector", "remove", name)
	}
	if rows, records := len(db.payloads("readings")), len(kafka.read()); rows != readings || records != readings || posted.Load() != int64(readings) {
		r.t.Errorf("of %d readings, the table has %d, Kafka %d and the server %d", readings, rows, records, posted.Load())
	}
}

// bridge measures a bridge that sends its backlog to Mosquitto, which has a subscriber.
func (r *commandRun) bridge() {
	n, readings, got := r.c.nodes[0], readingsOfDevice*r.devices, new(readingTally)
	mosquitto, _ := startStoringMosquitto(r.t, "")
	o := r.c.options("cloud")
	o.Servers, o.Subscribe.Subscriptions = []string{mosquitto}, []packet.Subscription{{Filter: "cloud", QoS: 1}}
	o.Message = func(p *packet.Publish) bool { got.count(p.Payload); return true }
	defer openClient(r.t, o).Close()
	n.shoal("connector", "add", "cloud", "--set=mqtt.url=mqtt://"+mosquitto, "--set=mqtt.out=[{topic: cloud, qos: 1}]")
	n.shoal("connector", "pause", "cloud")
	c, random := openClient(r.t, r.c.options("gateway")), rand.New(rand.NewPCG(1, 1))
	defer c.Close()
	for i := range readings {
		must(r.t, c.Publish(r.t.Context(), &packet.Publish{Topic: []byte("cloud"), QoS: 1, Payload: reading(random, i)}))
	}
	must(r.t, c.Settle(r.t.Context()))
	r.call("a bridge sends its backlog to Mosquitto", replay, 1, func() {
		n.shoal("connector", "resume", "cloud")
		r.awaitDrained("cloud")
	})
	got.await(r.t, "the bridge", readings)
	n.shoal("connector", "remove", "cloud")
}

func (r *commandRun) awaitDrained(connector string) {
	within(r.t, 10*patience, "the connector "+connector, func() error {
		time.Sleep(50 * time.Millisecond)
		if s := r.c.nodes[0].awaitConnector(connector, "it runs", isRunning); s.Queued > 0 {
			return fmt.Errorf("%d messages are left", s.Queued)
		}
		return nil
	})
}
