package scenario_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// once returns an error if a key of an object is there twice. Decoders take either
// value, or refuse.
func once(d *json.Decoder) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	if t != json.Delim('{') && t != json.Delim('[') {
		return nil
	}
	seen := map[json.Token]bool{}
	for d.More() {
		if t == json.Delim('{') {
			key, err := d.Token()
			if err != nil {
				return err
			}
			if seen[key] {
				return fmt.Errorf("key %q is there twice", key)
			}
			seen[key] = true
		}
		if err := once(d); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// TestJSONLog: every line of a node's whole life is one object, without a key twice.
func TestJSONLog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--log-format=json", "--log-level=debug")
		for _, version := range []string{"5", "311"} {
			if _, err := shoal(p, "sub", "-V", version, "-i", "reader", "-c", "-q", "1", "-t", "#", "-E"); err != nil {
				t.Error(err)
			}
			if _, err := shoal(p, "pub", "-V", version, "-q", "2", "-t", "a", "-m", "x"); err != nil {
				t.Error(err)
			}
		}
		p.Get("/livez")
		for _, args := range [][]string{{"cluster", "rebalance"}, {"session", "delete", "reader"}, {"client", "kick", "nobody"}} {
			_, err := shoal(p, args...)
			if err != nil && args[0] != "client" {
				t.Errorf("%q: %v", args, err)
			}
		}
		if _, err := shoal(p, "cluster", "drain", "nobody"); err == nil {
			t.Error("a stranger was drained")
		}
		must(p.Machine.Stop())
		lines := strings.Split(strings.TrimSpace(p.Log.String()), "\n")
		for _, line := range lines {
			d := json.NewDecoder(strings.NewReader(line))
			if err := once(d); err != nil || line[0] != '{' || d.More() {
				t.Errorf("%v: %s", err, line)
			}
		}
		if len(lines) < 20 || !strings.Contains(lines[len(lines)-1], `"msg":"stopped"`) {
			t.Errorf("%d lines, the last is %s", len(lines), lines[len(lines)-1])
		}
	})
}
