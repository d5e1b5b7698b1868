package config

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// TestValues has the edges of what the parsers take.
func TestValues(t *testing.T) {
	long := strings.Repeat("n", 126)
	for _, tc := range []struct {
		what  string
		check func(string) error
		good  []string
		bad   []string
	}{
		{
			what: "node id", check: checkNodeID,
			good: []string{"a", "7", "node-1.example.com", "a_b", "a" + long + "z"},
			bad:  []string{"", "-a", "a-", "a b", "a/b", "a@b", "ä", "a" + long + "yz"},
		},
		{
			what: "host name", check: checkHostName,
			good: []string{"a", "localhost", "node-1.example.com.", "10.0.0.1", "::1", "fe80::1", "a_b"},
			bad:  []string{"", ".", "-a", "a:1", "[::1]", "http://a", "a b", strings.Repeat("h", 254)},
		},
		{
			what: "address", check: checkAddress,
			good: []string{":0", "127.0.0.1:65535", "[::1]:1883", "node-1:1"},
			bad:  []string{"", "1883", "a", "a:", "a:b", "a:65536", "::1:1883", "a b:1", "a:1:2"},
		},
		{
			what: "address that others can dial", check: checkDialable,
			good: []string{"mqtt.example.com:8883", "10.0.0.1:1"},
			bad:  []string{":8883", "a:0", "a", "off"},
		},
		{
			what: "gossip address of another node", check: checkJoinTarget,
			good: []string{"node-1", "node-1:7946", "10.0.0.1", "[::1]:7946", "::1"},
			bad:  []string{"", ":7946", "node-1:x", "node 1", "-", "http://node-1"},
		},
		{
			what: "host or zone", check: checkHostOrZone,
			good: []string{"", "eu-1/a#7", "~", strings.Repeat("p", 253)},
			bad:  []string{" ", "a b", "a\tb", "zürich", strings.Repeat("p", 254)},
		},
		{
			what: "path of a URL", check: checkURLPath,
			good: []string{"", "/", "/mqtt", "/a/b"},
			bad:  []string{"mqtt", "/a?b", "/a#b", "/a b"},
		},
		{
			what: "path of a socket", check: checkSocketPath,
			good: []string{"s", strings.Repeat("s", maxSocketPathBytes)},
			bad:  []string{"", strings.Repeat("s", maxSocketPathBytes+1)},
		},
		{
			what: "network", check: func(v string) error { _, err := parseNetwork(v); return err },
			good: []string{"10.0.0.1", "10.0.0.0/8", "::1", "2001:db8::/32", "0.0.0.0/0"},
			bad:  []string{"", "10.0.0.1/8", "10.0.0", "fe80::1%eth0", "localhost", "10.0.0.0/33", "::ffff:10.0.0.0/104"},
		},
		{
			what: "permissions", check: func(v string) error { _, err := parseMode(v); return err },
			good: []string{"0600", "600", "0o660", "0777"},
			bad:  []string{"", "0", "0800", "1777", "-0600", "rw"},
		},
		{
			what: "size", check: func(v string) error { _, err := parseSize(v); return err },
			good: []string{"0", "1", "1KiB", "1 MiB", "1024TiB", "1.5GiB", "1GB", "1Mi"},
			bad:  []string{"", "-1", "1.5", "GiB", "1g", "1025TiB", "99999999999999999999"},
		},
	} {
		for _, v := range tc.good {
			if err := tc.check(v); err != nil {
				t.Errorf("%s %q: %v", tc.what, v, err)
			}
		}
		for _, v := range tc.bad {
			if tc.check(v) == nil {
				t.Errorf("%s %q was taken", tc.what, v)
			}
		}
	}
}

func TestSizesArePrintedAsPeopleWriteThem(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0", 1: "1", 1000: "1000", 1024: "1KiB", 1536 << 10: "1536KiB", 1 << 30: "1GiB", 1 << 50: "1024TiB", 1<<30 + 1: "1073741825",
	} {
		got := value.SizeText(n)
		if got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
		if back, err := parseSize(got); err != nil || back != n {
			t.Errorf("%q is read as %d, %v", got, back, err)
		}
	}
}

// TestNearest: what the program proposes for a mistyped name.
func TestNearest(t *testing.T) {
	for name, want := range map[string]string{
		"shard":          "shards",
		"mqtt":           "mqtt-addr",       // the beginning of one
		"gossip-key":     "gossip-key-file", // although gossip-addr is closer
		"acl":            "acl-file",
		"loglevel":       "log-level",
		"listener":       "listeners",
		"authentikation": "authentication",
		"bootstrap":      "bootstrap-expect",
	} {
		if got := nearestKey(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	for flag, want := range map[string]string{
		"shard":  "the nearest known one is --shards",
		"limits": "limits can only be given in the file that --config names",
	} {
		if got := InsteadOf(flag); got != want {
			t.Errorf("--%s: %q, want %q", flag, got, want)
		}
	}
	for _, tc := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"", "abc", 3}, {"abc", "", 3}, {"kitten", "sitting", 3}, {"ab", "ba", 2}, {"same", "same", 0}} {
		if got := editDistance(tc.a, tc.b); got != tc.want {
			t.Errorf("%q to %q: %d, want %d", tc.a, tc.b, got, tc.want)
		}
	}
}
