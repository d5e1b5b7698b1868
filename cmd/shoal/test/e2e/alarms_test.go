package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

const (
	readToken = "the-token-of-prometheus"
	// silence replaces the rules' ten minutes.
	silence = 20 * time.Second
)

// alarmsPage returns the first submatch of a pattern in the manual.
func alarmsPage(t *testing.T, pattern string) string {
	page, err := os.ReadFile("../../../../docs/reference/alarms.md")
	must(t, err)
	m := regexp.MustCompile(pattern).FindSubmatch(page)
	if m == nil {
		t.Fatalf("reference/alarms.md has no %s", pattern)
	}
	return string(m[1])
}

// replaceEach replaces texts that must be there.
func replaceEach(t *testing.T, text string, pairs ...string) []byte {
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("there is no %q in\n%s", pair[0], text)
		}
	}
	return []byte(strings.NewReplacer(pairs...).Replace(text))
}

// prometheusServer is a real one.
type prometheusServer struct {
	t    *testing.T
	addr string
}

// startPrometheus runs the manual's job and rules, with shorter times and without TLS. changes are pairs of texts to
// replace in the job. With the window 0, the job has none, and the rules are those for the latest values.
func startPrometheus(t *testing.T, c *cluster, window time.Duration, changes ...string) *prometheusServer {
	file, parameter := "readings.yaml", ""
	if window > 0 {
		file, parameter = "readings-window.yaml", fmt.Sprintf("window: [%v], ", window)
	}
	changes = append(changes, "window: [auto], ", parameter, "readings-window.yaml", "readings.yaml")
	p, dir := &prometheusServer{t, unusedAddr(t)}, t.TempDir()
	write := func(name string, text []byte) { must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600)) }
	write("shoal-token", []byte(readToken))
	write("prometheus.yml", replaceEach(t, alarmsPage(t, "(?s)```yaml\n(.*?)```"), append(changes, "15s", "2s", "scheme: https", "", "tls_config: {ca_file: ca.crt}", "",
		"a:18083", c.nodes[0].http, "b:18083", c.nodes[1].http, "c:18083", c.nodes[2].http)...))
	write("readings.yaml", nil) // until the first scrape, which the shorter times leave no room for
	cmd := exec.Command("prometheus", "--config.file="+dir+"/prometheus.yml", "--storage.tsdb.path="+dir+"/data", "--web.listen-address="+p.addr)
	var log logtest.Buffer
	cmd.Stderr = &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		if cmd.Wait(); t.Failed() {
			t.Logf("prometheus:\n%s", log.String())
		}
	})
	p.await(`count(max by (instance) (shoal_readings_incomplete) == 0) == 3`, "")
	rules, err := os.ReadFile("../../../../helm/shoal/files/" + file)
	must(t, err)
	rules = replaceEach(t, string(rules), `field="temp"} > 80`, `field=~"temp|.*Payload.T"} > 80`) // the hall's second threshold
	// A gap is reported only when it has lasted longer than a silence.
	write("readings.yaml", replaceEach(t, string(rules), "15s", "1s", "for: 2m", "for: 2s",
		"> 600", fmt.Sprint("> ", silence.Seconds()), "> 180", fmt.Sprint("> ", silence.Seconds()+5)))
	must(t, cmd.Process.Signal(syscall.SIGHUP))
	return p
}

// query returns the alert and the topic of each series of the result.
func (p *prometheusServer) query(expr string) (found []string, err error) {
	resp, err := httpClient.Get("http://" + p.addr + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var answer struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	err = json.NewDecoder(resp.Body).Decode(&answer)
	for _, r := range answer.Data.Result {
		found = append(found, strings.TrimSpace(r.Metric["alertname"]+" "+r.Metric["topic"]))
	}
	slices.Sort(found)
	return found, err
}

func (p *prometheusServer) await(expr string, want ...string) {
	p.t.Helper()
	want = slices.Sorted(slices.Values(want))
	eventually(p.t, expr, func() error {
		got, err := p.query(expr)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("it gives %q, want %q", got, want)
		}
		return err
	})
}

// startWatchedCluster starts three nodes that know readToken. The file has an admin's token first.
func startWatchedCluster(t *testing.T, flags ...string) (c *cluster, tokenFile string) {
	skipIfShort(t)
	for _, tool := range []string{"prometheus", "promtool"} {
		if _, err := exec.LookPath(tool); err != nil {
			unavailable(t, "no %s: .ci/setup installs it", tool)
		}
	}
	c = newCluster(t, 3, 2)
	tokenFile = filepath.Join(c.dir, "tokens")
	must(t, os.WriteFile(tokenFile, []byte("admin:ann:the-token-of-an-admin\nread:prometheus:"+readToken), 0o600))
	for _, n := range c.nodes {
		n.flags = append(append(n.flags, flags...), "--http-token-file="+tokenFile)
	}
	return c.serve(), tokenFile
}

// TestPrometheusTellsOfHotAndSilentSensors follows docs/reference/alarms.md. The alerts neither end nor multiply when the history's
// leader dies, or the majority.
//
//test:long
func TestPrometheusTellsOfHotAndSilentSensors(t *testing.T) {
	c, tokens := startWatchedCluster(t)
	c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", "--http-token-file="+tokens)
	sensors := openClient(t, c.options("sensors"))
	publish := func(topic, payload string) error {
		if err := sensors.Publish(t.Context(), &packet.Publish{Topic: []byte("plant/" + topic), QoS: 1, Payload: []byte(payload)}); err != nil {
			return err
		}
		return sensors.Settle(t.Context())
	}
	for topic, temp := range map[string]string{"hot": "95", "cooling": "95", "broken": `"ERR"`, `fine "\`: "60", "silent": "60"} {
		must(t, publish(topic, `{"temp": `+temp+`}`))
	}
	var hasStalled atomic.Bool // the sensors could not publish for longer than a silence
	go func() {
		for before := time.Now(); ; time.Sleep(time.Second / 2) {
			began := time.Now()
			for _, topic := range []string{"hot", "cooling", "broken", `fine "\`} {
				if publish(topic, `{"rpm": 1}`) != nil {
					return // the test has ended
				}
			}
			if time.Since(before) > silence {
				hasStalled.Store(true)
			}
			before = began
		}
	}()

	const firing = `ALERTS{alertstate="firing"}`
	const cooling = "ShoalReadingOutside plant/cooling"
	lasting := []string{"ShoalReadingOutside plant/hot", "ShoalReadingUnchecked plant/broken", "ShoalTopicSilent plant/silent"}
	p := startPrometheus(t, c, 0)
	p.await(firing, append(lasting, cooling)...)
	checkScrape(t, c)

	var history histories.Status
	must(t, json.Unmarshal([]byte(c.nodes[0].shoal("history", "show", "plant", "-o", "json", "--http-token-file="+tokens)), &history))
	leader := c.byName(history.Node)
	leader.kill()
	must(t, publish("cooling", `{"temp": 60}`))
	p.await(firing, lasting...)

	c.nodes[(slices.Index(c.nodes, leader)+1)%3].kill()
	lasting = append(lasting, "ShoalReadingsIncomplete")
	p.await(firing, lasting...)
	ever := "count_over_time(" + firing + "[1h])"
	if hasStalled.Load() {
		t.Log("the sensors were really silent for a while, so these alerts about them are right")
		ever += ` unless count_over_time(ALERTS{alertname="ShoalTopicSilent", topic!="plant/silent"}[1h])`
	}
	p.await(ever, append(lasting, cooling)...)
	// The value of this series is when its alert began, so it changes if an alert ends and begins again.
	p.await(`changes(ALERTS_FOR_STATE[1h]) == 0 and ignoring (alertstate) (`+ever+`)`, append(lasting, cooling)...)
}

// checkScrape gives a scrape to promtool.
func checkScrape(t *testing.T, c *cluster) {
	r, err := http.NewRequest(http.MethodGet, "http://"+c.nodes[2].http+"/api/v1/readings/metrics", nil)
	must(t, err)
	r.Header.Set("Authorization", "Bearer "+readToken)
	resp, err := httpClient.Do(r)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	if out := command(t, string(text), "promtool", "check", "metrics"); out != "" || !strings.Contains(string(text), "shoal_reading_value{") {
		t.Errorf("promtool says %q of\n%s", out, text)
	}
}
