package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestBrowser: a page in Chromium with MQTT.js shows what is published elsewhere,
// its own messages arrive, and when its node is killed it comes back on another
// and gets what was queued.
func TestBrowser(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	bundle := "node/node_modules/mqtt/dist/mqtt.min.js"
	if _, err := os.Stat(bundle); err != nil {
		unavailable(t, "no mqtt.js: cd cmd/shoal/test/e2e/node && npm ci")
	}
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(t, "no chromium: apt-get install chromium")
	}
	c, d := startEndpoints(t)
	mux := http.NewServeMux()
	mux.HandleFunc("/mqtt.min.js", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, bundle) })
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, "testdata/page.html") })
	pages := httptest.NewServer(mux)
	defer pages.Close()
	p := openPage(t, chromium, pages.URL+"/#"+strings.Join(d.addrs["ws"][:2], ","))
	p.shows("#state", "subscribed")

	other := mqtttest.DialTest(t, c.nodes[2].mqtt, packet.V5)
	other.AutoAck = true
	other.Connect(mqtttest.ID("beside the browser"))
	publish := func(id uint16, text string) {
		t.Helper()
		must(t, other.Send(&packet.Publish{Topic: []byte("browser/in/a"), Payload: []byte(text), QoS: 1, PacketID: id}))
		for {
			switch p := other.Next().(type) {
			case *packet.Publish: // the page repeats its message if its node died before PUBACK
				continue
			case *packet.Ack:
				if !p.Code.Failed() {
					return
				}
			}
			t.Fatalf("PUBLISH of %q failed", text)
		}
	}
	publish(1, "live")
	p.shows("#messages", "browser/in/a: live")

	other.SubscribeAll(packet.Subscription{Filter: "browser/out", QoS: 1})
	if m, ok := other.Next().(*packet.Publish); !ok || string(m.Payload) != "hello from the page" {
		t.Fatalf("the page's message is %s", mqtttest.Describe(m))
	}

	c.home("browser").kill()
	publish(2, "queued or live")
	p.shows("#state", "back")
	p.shows("#messages", "queued or live")
	if path := os.Getenv("SHOAL_SCREENSHOT"); path != "" {
		p.screenshot(path)
	}
}

// page is a page of a browser, spoken to by Chromium's DevTools protocol.
type page struct {
	t    testing.TB
	ws   *websocket.Conn
	last int
}

// openPage opens a page in a browser of its own, which ends with the test.
func openPage(t testing.TB, chromium, url string) *page {
	t.Helper()
	profile, err := os.MkdirTemp("", "shoal-browser-")
	must(t, err)
	t.Cleanup(func() { // the browser's own processes write there until they notice its end
		eventually(t, "the browser's profile is removed", func() error { return os.RemoveAll(profile) })
	})
	cmd := exec.Command(chromium, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
		"--disable-background-networking", "--disable-component-update", "--no-first-run",
		"--remote-debugging-port=0", "--user-data-dir="+profile, url)
	cmd.SysProcAttr = endWithParent()
	log, err := os.Create(filepath.Join(profile, "log"))
	must(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })

	var at string
	eventually(t, "Chromium's page", func() error {
		b, err := os.ReadFile(filepath.Join(profile, "DevToolsActivePort"))
		if err != nil {
			said, _ := os.ReadFile(log.Name())
			return fmt.Errorf("%w; it says: %s", err, said)
		}
		port, _, _ := strings.Cut(string(b), "\n")
		r, err := httpClient.Get("http://127.0.0.1:" + port + "/json/list")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		var targets []struct {
			Type, URL string
			WebSocket string `json:"webSocketDebuggerUrl"`
		}
		if err := json.NewDecoder(r.Body).Decode(&targets); err != nil {
			return err
		}
		for _, x := range targets {
			if x.Type == "page" && x.URL == url {
				at = x.WebSocket
				return nil
			}
		}
		return fmt.Errorf("%v has no %s", targets, url)
	})
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	ws, _, err := websocket.Dial(ctx, at, nil)
	must(t, err)
	t.Cleanup(func() { ws.CloseNow() })
	ws.SetReadLimit(64 << 20) // screenshots
	p := &page{t: t, ws: ws}
	p.awaitLoad(url)
	return p
}

// open goes to another document.
func (p *page) open(url string) {
	p.t.Helper()
	p.do("Page.navigate", map[string]any{"url": url}, nil)
	p.awaitLoad(url)
}

// awaitLoad waits, because the browser knows the address of a page before it has the page.
func (p *page) awaitLoad(url string) {
	p.t.Helper()
	eventually(p.t, "the page is loaded", func() error {
		var r struct{ Result struct{ Value string } }
		err := p.try("Runtime.evaluate", map[string]any{"expression": "document.readyState + ' ' + location.href"}, &r)
		if err == nil && r.Result.Value != "complete "+url {
			err = fmt.Errorf("it is %s", r.Result.Value)
		}
		return err
	})
}

// do sends a command and returns its result. No events are asked for.
func (p *page) do(method string, params map[string]any, result any) {
	p.t.Helper()
	if err := p.try(method, params, result); err != nil {
		p.t.Fatal(err)
	}
}

// try is do for a command that the browser may refuse.
func (p *page) try(method string, params map[string]any, result any) error {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	p.last++
	must(p.t, wsjson.Write(ctx, p.ws, map[string]any{"id": p.last, "method": method, "params": params}))
	answer := struct {
		Result any
		Error  any
	}{Result: result}
	must(p.t, wsjson.Read(ctx, p.ws, &answer))
	if answer.Error != nil {
		return fmt.Errorf("%s: %v", method, answer.Error)
	}
	return nil
}

// shows waits until the text of an element has this.
func (p *page) shows(selector, want string) {
	p.t.Helper()
	eventually(p.t, fmt.Sprintf("%q in %s", want, selector), func() error {
		var r struct{ Result struct{ Value string } }
		read := map[string]any{"expression": fmt.Sprintf("document.querySelector(%q)?.innerText ?? ''", selector)}
		if err := p.try("Runtime.evaluate", read, &r); err != nil { // the browser refuses while it goes to another page
			return err
		}
		if !strings.Contains(r.Result.Value, want) {
			return fmt.Errorf("it shows %q", r.Result.Value)
		}
		return nil
	})
}

// screenshot writes a PNG.
func (p *page) screenshot(path string) {
	var r struct{ Data []byte }
	p.do("Page.captureScreenshot", nil, &r)
	must(p.t, os.WriteFile(path, r.Data, 0o600))
}
