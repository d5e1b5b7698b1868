package config

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// sectionCase is what the tests below try with a key of a section.
type sectionCase struct {
	key   string // below the prefix of its table
	value string // as YAML; printed in the same form
	bad   string
	want  string // what the error says, behind the place and the names
	with  string // what else has to be in the same mapping
}

const (
	wantDuration = "want a duration such as 30s or 5m"
	belowZero    = "-1 is below 0; leave the line out for no limit"
)

// clientCases are the limits of a client, which have their place in three others.
var clientCases = []sectionCase{
	{key: "publish-rate", value: "2.5", bad: "-1", want: belowZero},
	{key: "publish-bytes-rate", value: "64KiB", bad: "fast", want: `"fast": ` + wantSize},
	{key: "request-rate", value: "10", bad: "often", want: `"often": want a number`},
	{key: "when-stopped", value: "refuse", bad: "drop", want: `"drop": want wait or refuse`},
	{key: "on-excess", value: "disconnect", bad: "explode", want: `"explode": want pause or disconnect`},
	{key: "queue-overflow", value: "auto", bad: "wait", want: `"wait": want auto, drop-oldest, drop-new, reject or block`},
	{key: "max-packet-bytes", value: "1MiB", bad: "1GiB", want: "want 268435460 at most, the largest packet of MQTT"},
	{key: "max-payload-bytes", value: "64KiB", bad: "-1", want: `"-1": ` + wantSize},
	{key: "max-in-flight", value: "20", bad: "65536", want: `"65536": want a whole number from 0 to 65535`},
	{key: "receive-maximum", value: "20", bad: "-1", want: `"-1": want a whole number from 0 to 65535`},
	{key: "no-topic-aliases", value: "true", bad: "perhaps", want: `"perhaps": want true or false`},
	{key: "max-keep-alive", value: "1m30s", bad: "500ms", want: "want 1s at least"},
	{key: "max-session-expiry", value: "1h0m0s", bad: "1ms", want: "want 1s at least"},
	{key: "max-topic-bytes", value: "100", bad: "-1", want: belowZero},
	{key: "max-topic-levels", value: "8", bad: "-1", want: belowZero},
	{key: "max-subscriptions", value: "50", bad: "1.5", want: `"1.5": want a whole number`},
	{key: "max-queued-messages", value: "1000", bad: "-1", want: belowZero},
	{key: "max-queued-bytes", value: "1MiB", bad: "-1", want: `"-1": ` + wantSize},
	{key: "reserved-messages", value: "500", bad: "-1", want: belowZero},
}

var quotaCases = []sectionCase{
	{key: "max-connections", value: "5", bad: "-1", want: belowZero},
	{key: "publish-rate", value: "100", bad: "-1", want: belowZero},
	{key: "publish-bytes-rate", value: "1MiB", bad: "much", want: `"much": ` + wantSize},
}

var banCases = []sectionCase{
	{key: "events", value: "3", bad: "-3", want: "want the number of allowed events, 1 or more"},
	{key: "within", value: "10s", bad: "soon", want: `"soon": ` + wantDuration, with: "events: 3"},
	{key: "for", value: "5m0s", bad: "-1s", want: `"-1s": ` + wantDuration, with: "events: 3"},
}

var exemptCase = sectionCase{key: "exempt", value: "[10.0.0.0/8, 192.0.2.1/32]", bad: "[10.0.0]", want: `"10.0.0": want an address or a range such as 10.0.0.0/8`, with: "events: 3"}

// httpClientCases are how a back end is spoken to.
var httpClientCases = []sectionCase{
	{key: "ca", value: "ca.pem", bad: "[]", want: "want a plain value"},
	{key: "cert", value: "client.pem", bad: "{}", want: "want a plain value"},
	{key: "key", value: "client.key", bad: "[a]", want: "want a plain value"},
	{key: "headers-file", value: "headers", bad: "[a]", want: "want a plain value"},
	{key: "insecure-http", value: "true", bad: "2", want: `"2": want true or false`},
}

// companyLogin is what http-jwt must have.
const companyLogin = "{issuer: id, audience: console, roles: {ops: admin}}"

// sectionCases has every key of every section, by what leads to it. "x" is the name of the
// listener, "ann" that of the user, "history" that of the connector, "part 1" the only one of the chain.
var sectionCases = map[string][]sectionCase{
	"limits": {
		{key: "max-connect-bytes", value: "8KiB", bad: "1000", want: "want 1KiB to 268435460"},
		{key: "connect-timeout", value: "30s", bad: "soon", want: `"soon": ` + wantDuration},
		{key: "packet-timeout", value: "10s", bad: "never", want: `"never": ` + wantDuration},
		{key: "stall-timeout", value: "1m0s", bad: "1 month", want: `"1 month": ` + wantDuration},
	},
	"limits: client":              clientCases,
	"limits: users: ann":          append([]sectionCase{{key: "max-sessions", value: "7", bad: "-1", want: belowZero}}, quotaCases...),
	"limits: users: ann: client":  clientCases,
	"limits: groups: ann":         append([]sectionCase{{key: "max-sessions", value: "7", bad: "-1", want: belowZero}}, quotaCases...),
	"limits: groups: ann: client": clientCases,
	"limits: addresses":           append([]sectionCase{exemptCase}, banCases...),
	"limits: failed-logins":       append([]sectionCase{exemptCase}, banCases...),
	"limits: flapping":            banCases,
	"listeners: x": {
		{key: "name", value: "x", bad: "a b", want: `"a b": want 1 to 64 letters, digits, '.', '_' or '-'`},
		{key: "addr", value: "unix:/run/s", bad: "'unix:'", want: `"unix:": want a path of 1 to 107 bytes`},
		{key: "tenant", value: "acme", bad: "acme/", want: `"acme/": want 1 to 64 letters, digits, dots, hyphens or underscores`},
		{key: "ip-version", value: "4", bad: "6", want: "6: 127.0.0.1:1 is not an address of this IP version"},
		{key: "password-file", value: "plain", bad: "absent", want: wantFile},
		{key: "authentication", value: "[{password-file: plain}]", bad: "[]", want: "is empty; leave the line out if it is not wanted"},
		{key: "acl-file", value: "plain", bad: "absent", want: wantFile},
		{key: "acl-rules", value: "plain", bad: "absent", want: wantFile},
		{key: "client-id", value: "required", bad: "username", want: "username needs authentication, such as password-file"},
		{key: "protocol", value: "ws", bad: "http", want: `"http": want mqtt or ws`},
		{key: "path", value: "/a", bad: "'a?b'", want: `"a?b": want the path of a URL, such as /mqtt`, with: "protocol: ws"},
		{key: "origins", value: "['*.example.com']", bad: "['[']", want: `"[": want a host, or a pattern such as *.example.com`, with: "protocol: ws"},
		{key: "mode", value: `"0600"`, bad: "everybody", want: `"everybody": want permissions in octal, such as 0660`},
		{key: "proxy-protocol-from", value: "[10.0.0.0/8]", bad: "[lb]", want: `"lb": want an address or a range such as 10.0.0.0/8`, with: "allow-anonymous: true"},
		{key: "allow-anonymous", value: "true", bad: "maybe", want: `"maybe": want true or false`},
	},
	"listeners: x: tls": {
		{key: "cert", value: "plain", bad: "[]", want: "want a plain value", with: "key: plain"},
		{key: "key", value: "plain", bad: "[]", want: "want a plain value", with: "cert: plain"},
		{key: "client-ca", value: "plain", bad: "absent", want: wantFile, with: "{cert: plain, key: plain}"},
		{key: "client-cert", value: "request", bad: "maybe", want: `"maybe": want none, request or require`, with: "{cert: plain, key: plain, client-ca: plain}"},
		{key: "crl", value: "plain", bad: "absent", want: wantFile, with: "{cert: plain, key: plain, client-ca: plain}"},
		{key: "min-version", value: `"1.3"`, bad: "1.1", want: `"1.1": want 1.2 or 1.3`, with: "{cert: plain, key: plain}"},
	},
	"listeners: x: limits":         append([]sectionCase{{key: "connect-rate", value: "5", bad: "-1", want: belowZero}}, quotaCases...),
	"listeners: x: limits: client": clientCases,
	"authentication: part 1": {
		{key: "password-file", value: "users", bad: "[]", want: "want a plain value"},
	},
	"authentication: part 1: certificate": {
		{key: "username", value: "cn", bad: "[]", want: "want a plain value"},
		{key: "client-id", value: "cn", bad: "[]", want: "want a plain value", with: "username: cn"},
	},
	"authentication: part 1: cluster": {
		{key: "certificate", value: "cn", bad: "name", want: `"name": want cn, dn, san-dns, san-email or san-uri`},
	},
	"authentication: part 1: scram": {
		{key: "file", value: "users", bad: `""`, want: "is empty; leave the line out if it is not wanted"},
	},
	"authentication: part 1: http": append([]sectionCase{
		{key: "url", value: "https://auth.example.com", bad: "[]", want: "want a plain value"},
		{key: "timeout", value: "2s", bad: "2", want: `"2": ` + wantDuration},
		{key: "method", value: "get", bad: "[]", want: "want a plain value"},
		{key: "body", value: "{site: north}", bad: "north", want: `want lines of the form "key: value"`},
		{key: "cache-allowed", value: "1m0s", bad: "yes", want: `"yes": ` + wantDuration},
		{key: "cache-denied", value: "10s", bad: "no", want: `"no": ` + wantDuration},
	}, httpClientCases...),
	"authentication: part 1: jwt": append([]sectionCase{
		{key: "from", value: "username", bad: "header", want: `"header": want password or username`},
		{key: "algorithms", value: "[RS256, ES256]", bad: "[[RS256]]", want: "part 1: want a plain value"},
		{key: "secret-file", value: "secret", bad: "[]", want: "want a plain value"},
		{key: "key-files", value: "[a.pem]", bad: "[[a.pem]]", want: "part 1: want a plain value"},
		{key: "jwks-file", value: "jwks.json", bad: "[]", want: "want a plain value"},
		{key: "jwks-url", value: "https://id.example.com/jwks", bad: "[]", want: "want a plain value"},
		{key: "refresh", value: "5m0s", bad: "often", want: `"often": ` + wantDuration},
		{key: "max-age", value: "1h0m0s", bad: "old", want: `"old": ` + wantDuration},
		{key: "issuer", value: "id", bad: "[]", want: "want a plain value"},
		{key: "audience", value: "mqtt", bad: "[]", want: "want a plain value"},
		{key: "leeway", value: "30s", bad: "some", want: `"some": ` + wantDuration},
		{key: "allow-endless", value: "true", bad: "2", want: `"2": want true or false`},
		{key: "required", value: "{plant: north}", bad: "north", want: `want lines of the form "key: value"`},
		{key: "username-claim", value: "sub", bad: "[]", want: "want a plain value"},
		{key: "client-id-claim", value: "device", bad: "[]", want: "want a plain value"},
		{key: "tenant-claim", value: "device", bad: "[]", want: "want a plain value"},
		{key: "groups-claim", value: "groups", bad: "[]", want: "want a plain value"},
		{key: "acl-claim", value: "acl", bad: "[]", want: "want a plain value"},
	}, httpClientCases...),
	"authentication: part 1: http: authorization": {
		{key: "headers-file", value: "headers", bad: "[a]", want: "want a plain value"},
		{key: "url", value: "https://auth.example.com/acl", bad: "[]", want: "want a plain value"},
		{key: "method", value: "get", bad: "[]", want: "want a plain value"},
		{key: "body", value: "{site: north}", bad: "north", want: `want lines of the form "key: value"`},
		{key: "cache", value: "30s", bad: "0s", want: "want 1s or more"},
		{key: "grace", value: "1m0s", bad: "10ms", want: "want 1s or more"},
	},
	"http-jwt": {
		{key: "header", value: "X-Token", bad: "'X Token'", want: `"X Token": want the name of a header, such as X-Forwarded-Access-Token`, with: companyLogin},
		{key: "algorithms", value: "[RS256]", bad: "[[RS256]]", want: "part 1: want a plain value", with: companyLogin},
		{key: "jwks-url", value: "https://id.example.com", bad: "http://id.example.com", want: "want https, because whoever can change these keys is an administrator; or copy them to jwks-file", with: companyLogin},
		{key: "key-files", value: "[a.pem]", bad: "[[a.pem]]", want: "part 1: want a plain value", with: companyLogin},
		{key: "jwks-file", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "secret-file", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "ca", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "issuer", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "audience", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "username-claim", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "groups-claim", value: "a", bad: "[]", want: "want a plain value", with: companyLogin},
		{key: "logout-path", value: "/out", bad: "//other/out", want: `"//other/out": want a path at the console's host, such as /oauth2/sign_out`, with: companyLogin},
		{key: "roles", value: "{staff: view}", bad: "admin", want: `want lines of the form "key: value"`, with: companyLogin},
	},
	"histories: plant": {
		{key: "name", value: "plant", bad: "[]", want: "want a plain value", with: "topics: [t]"},
		{key: "topics", value: "[plant/#]", bad: "[[a]]", want: "part 1: want a plain value", with: "name: plant"},
		{key: "max-age", value: "1h0m0s", bad: "1s", want: "want a time from a minute to 100 years, such as 7d, or 0 for no limit", with: "{name: plant, topics: [t]}"},
		{key: "max-bytes", value: "unlimited", bad: "much", want: `"much": want a size such as 5GiB, or unlimited`, with: "{name: plant, topics: [t]}"},
		{key: "max-bytes", value: "5GiB", bad: "5", want: "want a size from 1MiB to 1024TiB, such as 5GiB", with: "{name: plant, topics: [t]}"},
		{key: "device", value: "[deviceId]", bad: "[a..b]", want: `"a..b": has an empty key; write \. for a dot in a key`, with: "{name: plant, topics: [t]}"},
		{key: "time", value: "[ts]", bad: "[a..b]", want: `"a..b": has an empty key; write \. for a dot in a key`, with: "{name: plant, topics: [t]}"},
		{key: "time-format", value: "unix-ms", bad: "noon", want: `"noon": lacks the year, the month or the day; want a format such as "%d.%m.%Y %H:%M:%S", or unix, unix-ms, unix-us or unix-ns`, with: "{name: plant, topics: [t], time: [ts]}"},
		{key: "time-zone", value: "Europe/Berlin", bad: "Mars", want: `"Mars": want a name such as Europe/Berlin or UTC, or an offset such as "+01:00"`, with: "{name: plant, topics: [t], time: [ts]}"},
		{key: "for-topics", value: "[{filter: t, device: [id+ch], time: [ts], time-format: unix, time-zone: UTC}]", bad: "[t]", want: `want lines of the form "key: value"`, with: "{name: plant, topics: [t]}"},
	},
	"connectors: history": {
		{key: "history", value: "plant", bad: "a/b", want: `"a/b": want 1 to 64 letters, digits, dots, hyphens or underscores`},
		{key: "start", value: "-2h", bad: "soon", want: `"soon": want earliest, latest, an age such as -2h, or a UTC time such as 2026-12-24T06:00:00Z`, with: "history: plant"},
		{key: "max-attempts", value: "5", bad: "-1", want: "want 1 or more, or leave it out for no limit"},
		{key: "exclude-topics", value: "[plant/b]", bad: "[[a]]", want: "part 1: want a plain value"},
		{key: "name", value: "history", bad: "[]", want: "want a plain value"},
		{key: "topics", value: "[plant/a]", bad: "[[a]]", want: `part 1: want a plain value`},
		{key: "max-queued-messages", value: "1000", bad: "-1", want: `want a whole number from 1 to 2147483647`},
		{key: "max-queued-bytes", value: "30GiB", bad: "-1", want: `"-1": ` + wantSize},
		{key: "queue-overflow", value: "block", bad: "[]", want: "want a plain value"},
	},
	"connectors: history: postgres": append([]sectionCase{
		{key: "url-file", value: "url", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "url", value: "postgres://shoal@db/plant", bad: "[]", want: "want a plain value", with: "table: readings"},
		{key: "password-file", value: "password", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "table", value: "history", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "columns", value: "{source: topic}", bad: "topic", want: `want lines of the form "key: value"`, with: postgresKeys},
		{key: "position-table", value: "positions", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "ca", value: "ca.pem", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "cert", value: "client.pem", bad: "[]", want: "want a plain value", with: postgresKeys + "key: client.key"},
		{key: "key", value: "client.key", bad: "[]", want: "want a plain value", with: postgresKeys + "cert: client.pem"},
		{key: "on-conflict", value: "update", bad: "[]", want: "want a plain value", with: postgresKeys},
		{key: "conflict-columns", value: "[topic]", bad: "[[a]]", want: "part 1: want a plain value", with: postgresKeys + "on-conflict: ignore"},
		{key: "update-if-newer", value: "time", bad: "[]", want: "want a plain value", with: postgresKeys + "on-conflict: update"},
	}, payloadCases(postgresKeys+"columns: {source: topic}\n")...),
	"connectors: history: kafka": append([]sectionCase{
		{key: "brokers", value: "[kafka:9092]", bad: "[[a]]", want: `part 1: want a plain value`, with: kafkaKeys},
		{key: "topic", value: "history", bad: "[]", want: "want a plain value", with: kafkaKeys},
		{key: "record-key", value: "topic", bad: "[]", want: "want a plain value", with: kafkaKeys},
		{key: "compression", value: "zstd", bad: "[]", want: "want a plain value", with: kafkaKeys},
		{key: "at-least-once", value: "true", bad: "maybe", want: `"maybe": want true or false`, with: kafkaKeys},
		{key: "position-topic", value: "positions", bad: "[]", want: "want a plain value", with: kafkaKeys},
		{key: "sasl", value: "scram-sha-256", bad: "[]", want: "want a plain value", with: kafkaKeys + saslKeys},
		{key: "username", value: "ann", bad: "[]", want: "want a plain value", with: kafkaKeys + saslKeys},
		{key: "password-file", value: "secret", bad: "[]", want: "want a plain value", with: kafkaKeys + saslKeys},
		{key: "tls", value: "true", bad: "maybe", want: `"maybe": want true or false`, with: kafkaKeys},
		{key: "ca", value: "ca.pem", bad: "[]", want: "want a plain value", with: kafkaKeys},
		{key: "cert", value: "client.pem", bad: "[]", want: "want a plain value", with: kafkaKeys + "key: client.key"},
		{key: "key", value: "client.key", bad: "[]", want: "want a plain value", with: kafkaKeys + "cert: client.pem"},
		{key: "record-value", value: "{source: topic}", bad: "topic", want: `want lines of the form "key: value"`, with: kafkaKeys},
	}, payloadCases(kafkaKeys)...),
	"connectors: history: http": append([]sectionCase{
		{key: "url", value: "https://example.com/in", bad: "[]", want: "want a plain value"},
		{key: "url-file", value: "url", bad: "[]", want: "want a plain value"},
		{key: "secret-file", value: "secret", bad: "[]", want: "want a plain value", with: httpKeys},
		{key: "headers-file", value: "headers", bad: "[]", want: "want a plain value", with: httpKeys},
		{key: "format", value: "raw", bad: "[]", want: "want a plain value", with: httpKeys},
		{key: "parallel", value: "64", bad: "[]", want: "want a whole number", with: httpKeys},
		{key: "timeout-seconds", value: "5", bad: "[]", want: "want a whole number", with: httpKeys},
		{key: "batch", value: "100", bad: "many", want: `"many": want a whole number`, with: httpKeys},
		{key: "ca", value: "ca.pem", bad: "[]", want: "want a plain value", with: httpKeys},
		{key: "cert", value: "client.pem", bad: "[]", want: "want a plain value", with: httpKeys + "key: client.key"},
		{key: "key", value: "client.key", bad: "[]", want: "want a plain value", with: httpKeys + "cert: client.pem"},
		{key: "fields", value: "{source: topic}", bad: "topic", want: `want lines of the form "key: value"`, with: httpKeys},
	}, payloadCases(httpKeys)...),
	"connectors: history: mqtt": {
		{key: "url", value: "mqtts://example.com", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "fallback-urls", value: "['mqtts://example.org']", bad: "[[a]]", want: "part 1: want a plain value", with: bridgeKeys},
		{key: "prefer-url", value: "true", bad: "[]", want: "want true or false", with: bridgeKeys},
		{key: "version", value: "3.1.1", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "client-id", value: "edge", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "username", value: "edge", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "password-file", value: "password", bad: "[]", want: "want a plain value", with: bridgeKeys + "username: edge"},
		{key: "ca", value: "ca.pem", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "cert", value: "client.pem", bad: "[]", want: "want a plain value", with: bridgeKeys + "key: client.key"},
		{key: "key", value: "client.key", bad: "[]", want: "want a plain value", with: bridgeKeys + "cert: client.pem"},
		{key: "alpn", value: "mqtt", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "out", value: "[{topic: a, qos: 0, local-prefix: b/, remote-prefix: c/, while-offline: drop, max-age: 30s}]", bad: "[a]", want: `want lines of the form "key: value"`, with: bridgeKeys},
		{key: "in", value: "[{topic: a, qos: 2}]", bad: "[a]", want: `want lines of the form "key: value"`, with: bridgeKeys},
		{key: "state-topic", value: "state", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "remote-state-topic", value: "state", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "keep-alive-seconds", value: "10", bad: "[]", want: "want a whole number", with: bridgeKeys},
		{key: "max-in-flight", value: "10", bad: "[]", want: "want a whole number", with: bridgeKeys},
		{key: "max-rate", value: "100", bad: "[]", want: "want a whole number", with: bridgeKeys},
		{key: "max-packet-bytes", value: "131072", bad: "[]", want: "want a whole number", with: bridgeKeys},
		{key: "no-retain", value: "true", bad: "[]", want: "want true or false", with: bridgeKeys},
		{key: "no-bridge-bit", value: "true", bad: "[]", want: "want true or false", with: bridgeKeys},
		{key: "clean-session", value: "true", bad: "[]", want: "want true or false", with: bridgeKeys},
		{key: "session-expiry", value: "1h", bad: "[]", want: "want a plain value", with: bridgeKeys},
		{key: "no-retained-refresh", value: "true", bad: "[]", want: "want true or false", with: bridgeKeys},
	},
	"connectors: history: postgres: codes": codeCases("[21000]", "delivered", "set-aside", "retry"),
	"connectors: history: kafka: codes":    codeCases("[POLICY_VIOLATION]", "set-aside", "retry"),
	"connectors: history: http: codes":     codeCases("[409, 5xx]", "delivered", "set-aside", "retry"),
	"connectors: history: http: line": {
		{key: "on-type-conflict", value: "rename", bad: "[]", want: "want a plain value"},
		{key: "measurement", value: "readings", bad: "[]", want: "want a plain value", with: "fields: {value: json.value}"},
		{key: "tags", value: "{source: topic}", bad: "topic", want: `want lines of the form "key: value"`, with: "fields: {value: json.value}"},
		{key: "fields", value: "{value: json.value}", bad: "topic", want: `want lines of the form "key: value"`},
		{key: "integer-fields", value: "{count: json.count}", bad: "topic", want: `want lines of the form "key: value"`},
		{key: "time", value: "json.time", bad: "[]", want: "want a plain value", with: "fields: {value: json.value}"},
	},
}

// payloadCases are the keys that all targets have, with those that one requires.
func payloadCases(with string) []sectionCase {
	return []sectionCase{
		{key: "each", value: "json.values", bad: "[]", want: "want a plain value", with: with},
		{key: "request-rebirth", value: "true", bad: "[]", want: "want true or false", with: with + "each: sparkplug"},
		{key: "time-format", value: "unix-ms", bad: "[]", want: "want a plain value", with: with},
		{key: "time-zone", value: "Europe/Berlin", bad: "[]", want: "want a plain value", with: with},
		{key: "decimal-comma", value: "true", bad: "[]", want: "want true or false", with: with},
	}
}

func codeCases(value string, keys ...string) (cases []sectionCase) {
	for _, key := range keys {
		cases = append(cases, sectionCase{key: key, value: value, bad: "[[a]]", want: "part 1: want a plain value"})
	}
	return cases
}

// These are the keys that the targets of connectors require.
const (
	postgresKeys = "url-file: url\ntable: readings\n"
	kafkaKeys    = "brokers: ['kafka:9092']\ntopic: readings\n"
	saslKeys     = "sasl: plain\nusername: shoal\npassword-file: password\n"
	bridgeKeys   = "url: mqtts://example.com\nout: [{topic: a}]\n"
	httpKeys     = "url: https://example.com/in\n"
)

// completeConnector adds the required keys that a connector lacks.
func completeConnector(m map[string]any) {
	if m["name"] == nil {
		m["name"] = "history"
	}
	if m["mqtt"] != nil {
		return
	}
	if m["topics"] == nil {
		m["topics"] = []any{"plant/#"}
	}
	if m["postgres"] == nil && m["kafka"] == nil && m["http"] == nil {
		m["http"] = map[string]any{}
	}
	if p, ok := m["postgres"].(map[string]any); ok && p["codes"] != nil {
		p["url-file"], p["table"] = "url", "readings"
	}
	if k, ok := m["kafka"].(map[string]any); ok && k["codes"] != nil {
		k["brokers"], k["topic"] = []any{"kafka:9092"}, "readings"
	}
	if h, ok := m["http"].(map[string]any); ok && h["url"] == nil && h["url-file"] == nil {
		h["url-file"] = "url"
	}
}

// TestEverySectionKeyHasACase compares sectionCases with the types of the sections.
func TestEverySectionKeyHasACase(t *testing.T) {
	for _, s := range sections {
		eachKey(s.name, reflect.TypeOf(s.field(new(Config))).Elem(), func(prefix, key string) {
			if !slices.ContainsFunc(sectionCases[prefix], func(c sectionCase) bool { return c.key == key }) {
				t.Errorf("sectionCases[%q] lacks %s", prefix, key)
			}
		})
	}
}

// eachKey calls f for each key with a value of its own, and what leads to it.
func eachKey(prefix string, t reflect.Type, f func(prefix, key string)) {
	item := t
	if t.Kind() != reflect.Struct {
		item = t.Elem()
	}
	fields, names := fieldsByKey(item)
	switch {
	case t.Kind() == reflect.Slice && prefix == "listeners":
		prefix += ": x"
	case t.Kind() == reflect.Slice && prefix == "histories":
		prefix += ": plant"
	case t.Kind() == reflect.Slice && prefix == "connectors":
		prefix += ": history"
	case t.Kind() == reflect.Slice:
		prefix += ": part 1"
	case t.Kind() == reflect.Map:
		prefix += ": ann"
	}
	for _, name := range names {
		of := fields[name]
		if of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
		mapping := of.Kind() == reflect.Struct || of.Kind() == reflect.Map && of.Elem().Kind() == reflect.Struct
		if mapping && !reflect.PointerTo(of).Implements(unmarshaler) {
			eachKey(prefix+": "+name, of, f)
		} else {
			f(prefix, name)
		}
	}
}

// document is a file in which the key, below prefix, has a value.
func (c *sectionCase) document(t *testing.T, prefix, value string) string {
	t.Helper()
	leaf := map[string]any{}
	for _, text := range []string{c.with, "{" + c.key + ": " + value + "}"} {
		if err := yaml.Unmarshal([]byte(text), &leaf); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	var all any = leaf
	names := strings.Split(prefix, ": ")
	for i := len(names) - 1; i >= 0; i-- {
		switch m, _ := all.(map[string]any); names[i] {
		case "part 1", "plant":
			all = []any{all}
		case "history":
			completeConnector(m)
			all = []any{m}
		case "x":
			for k, v := range map[string]any{"name": "x", "addr": "127.0.0.1:1"} {
				if m[k] == nil {
					m[k] = v
				}
			}
			all = []any{m}
		default:
			all = map[string]any{names[i]: all}
		}
	}
	out, err := yaml.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// TestEverySectionKeyIsRead loads a file with each key, and finds the value in what is
// printed.
func TestEverySectionKeyIsRead(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	for prefix, cases := range sectionCases {
		for _, c := range cases {
			text := c.document(t, prefix, c.value)
			write(t, "c.yaml", text)
			got, err := load(t, nil, "--node-id=a", "--config=c.yaml")
			if err != nil {
				t.Errorf("%s: %s: %v\n%s", prefix, c.key, err, text)
				continue
			}
			var printed bytes.Buffer
			if err := got.WriteYAML(&printed); err != nil {
				t.Fatal(err)
			}
			var root yaml.Node
			if err := yaml.Unmarshal(printed.Bytes(), &root); err != nil {
				t.Fatal(err)
			}
			if value := plain(t, valueAt(root.Content[0], prefix, c.key)); value != plain(t, parsed(t, c.value)) {
				t.Errorf("%s: %s: %s became %s", prefix, c.key, c.value, value)
			}
		}
	}
}

// valueAt follows the names of a place.
func valueAt(n *yaml.Node, prefix, key string) *yaml.Node {
	for _, name := range append(strings.Split(prefix, ": "), key) {
		if n != nil && n.Kind == yaml.SequenceNode {
			n = n.Content[0]
		} else {
			n = mappingValue(n, name)
		}
	}
	return n
}

func parsed(t *testing.T, text string) *yaml.Node {
	t.Helper()
	var n yaml.Node
	if err := yaml.Unmarshal([]byte(text), &n); err != nil {
		t.Fatal(err)
	}
	return n.Content[0]
}

// plain is a value without its style.
func plain(t *testing.T, n *yaml.Node) string {
	t.Helper()
	if n == nil {
		return "nothing"
	}
	if n.Kind == yaml.ScalarNode {
		return n.Value
	}
	var all []string
	for _, item := range n.Content {
		all = append(all, plain(t, item))
	}
	return fmt.Sprint(all)
}

// TestEverySectionKeyRefusesWhatCannotBe: the error has the file and the line, the names of
// the keys that lead there, and what to write.
func TestEverySectionKeyRefusesWhatCannotBe(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	for prefix, cases := range sectionCases {
		for _, c := range cases {
			text := c.document(t, prefix, c.bad)
			write(t, "c.yaml", text)
			_, err := load(t, nil, "--node-id=a", "--config=c.yaml")
			if err == nil {
				t.Errorf("%s: %s: %s was taken", prefix, c.key, c.bad)
				continue
			}
			var line int
			fmt.Sscanf(err.Error(), "c.yaml:%d: ", &line)
			names := prefix + ": " + c.key
			if c.key == "name" { // by which the error calls it
				names = strings.NewReplacer(": x:", ": a b:", ": history:", ": part 1:", ": plant:", ": part 1:").Replace(names)
			}
			if want := fmt.Sprintf("c.yaml:%d: %s: %s", line, names, c.want); err.Error() != want {
				t.Errorf("got\n%v\nwant\n%s", err, want)
			}
			at := strings.Split(text, "\n")[max(line, 1)-1]
			if bad := plain(t, parsed(t, c.bad)); !strings.Contains(at, c.key) && !strings.Contains(at, strings.Trim(bad, "[]")) {
				t.Errorf("%s: %s: line %d is %q", prefix, c.key, line, at)
			}
		}
	}
	os.Remove("c.yaml")
}
