package e2e

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// storedDefinitions are two paused connectors that the cluster defines, with their secrets. "metrics" knows
// Sparkplug births, and "archive" is behind in a history.
type storedDefinitions struct {
	t *testing.T

	mu  sync.Mutex
	got map[string][]string // the lines that each connector has posted, without repeats
}

const (
	// A fixture has the URL of the target, but no port is always free. So the target is the nodes' HTTP proxy.
	definedURL    = "http://target.localhost/%s?key=url-secret"
	definedBearer = "Bearer header-secret"
)

var definedConnectors = []string{"metrics", "archive"}

// storedSecretsKey is the key that encrypts the secrets in fixtures.
var storedSecretsKey = base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("key."), 8)) + "\n"

func secretsKeyConfig(t *testing.T) string {
	return fmt.Sprintf("secrets-key-file: %q\n", tt.File(t, storedSecretsKey))
}

// startTarget starts the target for a cluster that has not started.
func (s *storedDefinitions) startTarget(t *testing.T, c *cluster) {
	s.t, s.got = t, map[string][]string{}
	target := httptest.NewServer(http.HandlerFunc(s.take))
	t.Cleanup(target.Close)
	for _, n := range c.nodes {
		n.under = []string{"env", "HTTP_PROXY=" + target.URL, "NO_PROXY=", "no_proxy="}
	}
}

func (s *storedDefinitions) take(_ http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	if auth := r.Header.Get("Authorization"); r.URL.String() != fmt.Sprintf(definedURL, name) || auth != definedBearer {
		s.t.Errorf("a request to %s with %q lacks a secret", r.URL, auth)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil { // its node has ended, and the next one repeats it
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range strings.Lines(string(body)) {
		words := strings.Fields(line)
		if line = strings.Join(words[:min(2, len(words))], " "); !slices.Contains(s.got[name], line) { // without a point's time
			s.got[name] = append(s.got[name], line)
		}
	}
}

// expect waits until a connector has posted these lines since the last call, and has nothing more.
func (s *storedDefinitions) expect(n *node, name string, want ...string) {
	s.t.Helper()
	eventually(s.t, "the requests of "+name, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Equal(slices.Sorted(slices.Values(s.got[name])), slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("%q, want %q", s.got[name], want)
		}
		return nil
	})
	n.awaitConnector(name, "all is written", func(s connector.Status) bool { return isRunning(s) && s.Queued+s.HistoryUnread+s.SetAside == 0 })
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.got, name)
}

// secrets returns the flags that give a connector its secrets.
func (s *storedDefinitions) secrets(name string) []string {
	return []string{"--http=" + fmt.Sprintf(definedURL, name), "--set=http.headers-file=" + tt.File(s.t, "Authorization: "+definedBearer+"\n")}
}

func (s *storedDefinitions) publish(c *cluster, topic string, payloads ...string) {
	s.t.Helper()
	clients := &storedState{t: s.t, c: c, name: "definitions"}
	p := clients.person("publisher")
	defer p.leave()
	for _, payload := range payloads {
		clients.publish(p, packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1})
	}
}

// points returns the lines for a birth or the data of each Sparkplug device.
func points(devices ...string) (lines []string) {
	for _, d := range devices {
		lines = append(lines, "mqtt,device="+d+",group=g,metric=temp,node=n value=21.5", "mqtt,device="+d+",group=g,metric=rpm,node=n value=-900")
	}
	return lines
}

// store makes the state, and calls halfWay in the middle.
func (s *storedDefinitions) store(c *cluster, halfWay func()) {
	s.t.Helper()
	n := c.nodes[0]
	n.ownShoal("history", "add", "short", "--topic=stored/definitions/#")
	for name, keys := range map[string]string{
		"metrics": "--topic=spBv1.0/# --set=exclude-topics=[spBv1.0/+/DCMD/#] --set=http.format=line --set=http.each=sparkplug",
		"archive": "--topic=stored/definitions/# --set=history=short --set=start=earliest --set=http.format=raw",
	} {
		n.ownShoal(slices.Concat([]string{"connector", "add", name}, strings.Fields(keys), s.secrets(name))...)
		n.awaitConnector(name, "it runs", isRunning)
	}
	s.publish(c, sparkplugtest.DeviceBirth, sparkplugtest.Sparkplug("birth"))
	s.expect(n, "metrics", points("d")...)
	s.publish(c, "stored/definitions/a", "written")
	s.expect(n, "archive", "written")
	halfWay()

	s.publish(c, sparkplugtest.DeviceBirth+"2", sparkplugtest.Sparkplug("swapped-birth"))
	s.expect(n, "metrics", points("d2")...)
	for _, name := range definedConnectors {
		n.ownShoal("connector", "pause", name)
	}
	s.checkWaiting(n)
	s.publish(c, sparkplugtest.DeviceData, sparkplugtest.Sparkplug("data"))
	s.publish(c, "stored/definitions/a", "unread")
}

// checkWaiting asks a node for the state, and changes nothing.
func (s *storedDefinitions) checkWaiting(n *node) {
	s.t.Helper()
	for _, name := range definedConnectors {
		n.awaitConnector(name, "it is paused, and the cluster defines it", func(s connector.Status) bool { return s.State == connector.Paused && s.InCluster })
	}
}

// check lets the connectors go on. They lack their secrets only after the restore of a backup that could not encrypt them.
func (s *storedDefinitions) check(c *cluster, lacksSecrets bool) {
	s.t.Helper()
	n := c.nodes[0]
	s.checkWaiting(n)
	for _, name := range definedConnectors {
		if lacksSecrets {
			n.shoal(append([]string{"connector", "edit", name}, s.secrets(name)...)...)
		}
		n.shoal("connector", "resume", name)
	}
	s.publish(c, "spBv1.0/g/DCMD/n/excluded", sparkplugtest.Sparkplug("birth"))
	s.publish(c, sparkplugtest.DeviceData+"2", sparkplugtest.Sparkplug("swapped-data"))
	s.publish(c, "stored/definitions/a", "new")
	s.expect(n, "metrics", points("d", "d2")...)
	s.expect(n, "archive", "unread", "new")
}
