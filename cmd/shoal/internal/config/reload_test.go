package config

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// fakeNode records the calls that it gets. Methods that a test does not expect panic.
type fakeNode struct {
	Running
	calls []string
	fails error // of SetLimits
}

func (n *fakeNode) SetLogLevel(level slog.Level) { n.calls = append(n.calls, level.String()) }

func (n *fakeNode) SetConnectors(*Config) error { return nil }

func (n *fakeNode) SetLimits(c *Config) error {
	n.calls = append(n.calls, fmt.Sprint("limits ", c.MaxQueuedMessages))
	return n.fails
}

func loadNode(t *testing.T, args ...string) *Config {
	t.Helper()
	c, err := load(t, nil, append([]string{"--node-id=a"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestOnlyAppliedValuesAreInForce follows one node through reloads that succeed, fail and change nothing.
func TestOnlyAppliedValuesAreInForce(t *testing.T) {
	t.Chdir(t.TempDir())
	node := &fakeNode{}
	r := NewReloader(loadNode(t), node)
	const changed = "--max-queued-messages=7 --queue-overflow=block --log-level=debug --connect-rate=5 --shards=2"
	for _, step := range []struct {
		name, args             string
		fails                  error
		calls, result, inForce string
	}{
		{"nothing has changed", "", nil, "[]", "{[] [] [] []}", "auto auto info 0 6"},
		{"one function fails", changed, errors.New("no"), "[limits 7 DEBUG]",
			"{[log-level] [{[max-queued-messages queue-overflow] no}] [connect-rate] [shards]}", "auto auto debug 0 6"},
		{"it is tried again", changed, nil, "[limits 7]", "{[max-queued-messages queue-overflow] [] [connect-rate] [shards]}", "7 block debug 0 6"},
		{"the same again", changed, nil, "[]", "{[] [] [connect-rate] [shards]}", "7 block debug 0 6"},
		{"back to the start", "", nil, "[limits 0 INFO]", "{[max-queued-messages queue-overflow log-level] [] [] []}", "auto auto info 0 6"},
	} {
		node.calls, node.fails = nil, step.fails
		result := fmt.Sprint(r.Reload(loadNode(t, strings.Fields(step.args)...)))
		v := r.Values()
		inForce := strings.Join([]string{v["max-queued-messages"], v["queue-overflow"], v["log-level"], v["connect-rate"], v["shards"]}, " ")
		if calls := fmt.Sprint(node.calls); calls != step.calls || result != step.result || inForce != step.inForce {
			t.Errorf("%s: calls %s, result %s, in force %s\nwant %s, %s, %s", step.name, calls, result, inForce, step.calls, step.result, step.inForce)
		}
	}
}

// TestReloadEndsLogLevelOverride: the configured level returns, although the configuration is unchanged.
func TestReloadEndsLogLevelOverride(t *testing.T) {
	t.Chdir(t.TempDir())
	node, c := &fakeNode{}, loadNode(t)
	r := NewReloader(c, node)
	r.OverrideLogLevel(slog.LevelError)
	during := r.Values()["log-level"]
	r.Reload(c)
	if after := r.Values()["log-level"]; during != "error" || after != "info" || !slices.Equal(node.calls, []string{"ERROR", "INFO"}) {
		t.Errorf("in force: %s, then %s; calls %v", during, after, node.calls)
	}
}

// TestValuesInForceHideURLQueries: a query may contain a secret. A change of it must be noticed all the same.
func TestValuesInForceHideURLQueries(t *testing.T) {
	t.Chdir(t.TempDir())
	withKey := func(key string) *Config {
		write(t, "c.yaml", "authentication:\n- http: {url: 'https://a/login?key="+key+"'}\n")
		return loadNode(t, "--config=c.yaml")
	}
	r := NewReloader(withKey("first"), &fakeNode{})
	if shown := r.Values()["authentication"]; !strings.Contains(shown, "login?...") || strings.Contains(shown, "first") {
		t.Errorf("shown: %s", shown)
	}
	if got := r.Reload(withKey("second")).NeedRestart; !slices.Equal(got, []string{"authentication"}) {
		t.Errorf("need a restart: %v", got)
	}
}
