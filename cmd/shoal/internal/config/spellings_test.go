package config

import (
	"strings"
	"testing"
)

func loadText(t *testing.T, text string) (*Config, error) {
	t.Helper()
	write(t, "c.yaml", text)
	return load(t, nil, "--node-id=a", "-c", "c.yaml")
}

// TestSpellingsOfKeys: a flag, a variable and the file read a value alike.
func TestSpellingsOfKeys(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, tc := range [][3]string{
		{"memory-limit", "1Gi", "1GiB"}, {"memory-limit", "1.5GiB", "1536MiB"}, {"memory-limit", "AUTO", "auto"}, {"max-will-bytes", "10kB", "10000"},
		{"min-free-bytes", "false", "off"}, {"http-addr", "OFF", "off"}, {"repair-after", "7d", "168h0m0s"}, {"client-status", "True", "true"}, {"client-status", "yes", "true"},
		{"log-level", "DEBUG", "debug"}, {"log-level", "Warning", "warn"}, {"shards", "010", "10"}, {"shards", `"7"`, "7"}, {"replicas", "05", "5"}, {"max-sessions", "1e+06", "1000000"},
		{"queue-overflow", "drop_new", "drop-new"}, {"tls-min-version", "TLSv1.3", "1.3"}, {"unix-socket-mode", "0640", "0640"}, {"mqtt-addr", "'127.0.0.1:1' ", "127.0.0.1:1"},
	} {
		name, text, want := tc[0], tc[1], tc[2]
		for from, read := range map[string]func() (*Config, error){
			"flag":     func() (*Config, error) { return load(t, nil, "--node-id=a", "--"+name+"="+text) },
			"variable": func() (*Config, error) { return load(t, []string{EnvName(name) + "=" + text}, "--node-id=a") },
			"file":     func() (*Config, error) { return loadText(t, name+": "+text) },
		} {
			if c, err := read(); err != nil {
				t.Errorf("%s: %v", from, err)
			} else if got := c.Values()[name]; got != want {
				t.Errorf("%s %s: %q is %q, want %q", from, name, text, got, want)
			}
		}
	}
}

func TestSpellingsInFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, plain := range map[string]string{
		"limits: {client: {max-topic-levels: 020, publish-rate: 010, max-in-flight: '09'}}":         "limits: {client: {max-topic-levels: 20, publish-rate: 10, max-in-flight: 9}}",
		"limits: {users: {007: {max-sessions: 1e+06, client: {on-excess: Disconnect}}}}":            "limits: {users: {'007': {max-sessions: 1000000, client: {on-excess: disconnect}}}}",
		"limits: {client: {no-topic-aliases: 'Yes', max-session-expiry: 7d, max-packet-bytes: 1M}}": "limits: {client: {no-topic-aliases: true, max-session-expiry: 168h, max-packet-bytes: 1000000}}",
		"limits: {addresses: {events: 1, exempt: '10.0.0.1, ::1'}}":                                 "limits: {addresses: {events: 1, exempt: [10.0.0.1, '::1']}}",
		"listeners: {name: 010, addr: 'unix:/s', mode: 0640}":                                       "listeners: [{name: '010', addr: 'unix:/s', mode: '640'}]",
		"authentication: {jwt: {algorithms: RS256, key-files: a.pem, from: Username}}":              "authentication: [{jwt: {algorithms: [RS256], key-files: [a.pem], from: username}}]",
		"\xff\xfes\x00h\x00a\x00r\x00d\x00s\x00:\x00 \x007\x00":                                     "shards: 7",
		"\ufeff# Gr\xfc\xdfe\r\nshards:\t7\r\n---\r\n\x1a":                                          "shards: 7",
		"limits:\n\u00a0\u00a0packet-timeout: 5s\u00a0\n":                                           "limits: {packet-timeout: 5s}",
	} {
		want, err := loadText(t, plain)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := loadText(t, text); err != nil {
			t.Errorf("%q: %v", text, err)
		} else if differ := got.Differs(want); len(differ) > 0 {
			t.Errorf("%q: %s", text, got.Values()[differ[0]])
		}
	}
}

func TestHints(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{
		"publish-rate: 5":                          `publish-rate belongs under "limits: client:"`,
		"limits.client.publish-rate: 5":            `publish-rate belongs under "limits: client:"`,
		"limits: {max-packet-bytes: 1MB}":          `max-packet-bytes belongs under "limits: client:"`,
		"limits: {memory-limit: 1GB}":              "memory-limit belongs at the top of the file",
		"listeners: [{name: a, cert: c}]":          `cert belongs under "listeners: tls:"`,
		"listeners: [{name: a, port: 1}]":          `the nearest known one is "addr"`,
		"jwt: {issuer: a}":                         `jwt belongs under "authentication:"`,
		"tls: {cert: c, key: k}":                   "not nested: write tls-cert, tls-key",
		"cluster: {join: a}":                       "not nested: write join",
		"port: 1883":                               `"mqtt-addr", which takes host:port`,
		"allow_anonymous: true":                    `"allow-anonymous"`,
		"logLevel: debug":                          `"log-level"`,
		"persistence_location: /data":              `"data-dir"`,
		"max_packet_size: 100":                     `max-packet-bytes belongs under "limits: client:"`,
		"listener 1883\nallow_anonymous true":      "shoal config from-mosquitto",
		"shards=3":                                 `write "key: value"`,
		"shards:3":                                 "a space must follow the colon",
		"mqtt-addr: tcp://0.0.0.0:1884":            "without a scheme, such as 0.0.0.0:1884",
		"http-addr: 18083":                         "such as 127.0.0.1:18083",
		"data-dir: “/data”":                        "line 1: has a typographic quote",
		"shards: 1\nzone:\u00a0a\nhost: b":         "line 2 has a no-break space",
		"shards\u200b: 1":                          "has an invisible character",
		"limits: {client: {max-in-flight: 70000}}": "want a whole number from 0 to 65535",
		"max-sessions: 1.000":                      "is ambiguous",
	} {
		if _, err := loadText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", text, err, want)
		}
	}
	for name, meant := range keySynonyms {
		if isTopKey(name) || !isTopKey(meant) && parentsByKey()[meant] == nil {
			t.Errorf("keySynonyms: %s is a key, or %s is none", name, meant)
		}
	}
}
