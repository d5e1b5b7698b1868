package config

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file says what to write instead of a key that does not exist.

// otherNames are what Mosquitto and other programs call our keys. The nearest name would mislead.
var otherNames = map[string]string{
	"port": "mqtt-addr", "mqtt-port": "mqtt-addr", "bind": "mqtt-addr", "bind-address": "mqtt-addr", "listen": "mqtt-addr", "addr": "mqtt-addr", "address": "mqtt-addr",
	"tls-port": "mqtts-addr", "ssl-port": "mqtts-addr", "mqtts-port": "mqtts-addr", "ws-port": "ws-addr", "websocket": "ws-addr", "websockets": "ws-addr", "wss-port": "wss-addr",
	"http-port": "http-addr", "api-addr": "http-addr", "admin-addr": "http-addr", "metrics-addr": "http-addr", "gossip-port": "gossip-addr", "rpc-port": "rpc-addr",
	"certfile": "tls-cert", "cert-file": "tls-cert", "cert": "tls-cert", "keyfile": "tls-key", "key-file": "tls-key", "key": "tls-key",
	"cafile": "tls-client-ca", "ca-file": "tls-client-ca", "capath": "tls-client-ca", "ca": "tls-client-ca", "tls-ca": "tls-client-ca", "crlfile": "tls-crl",
	"require-certificate": "tls-client-cert", "tls-version": "tls-min-version",
	"persistence": "data-dir", "persistence-location": "data-dir", "data": "data-dir", "dir": "data-dir",
	"anonymous": "allow-anonymous", "passwd": "password-file", "passwords": "password-file", "users-file": "password-file", "rules": "acl-rules",
	"log-type": "log-level", "verbose": "log-level", "debug": "log-level", "name": "node-id", "id": "node-id", "node-name": "node-id", "peers": "join", "seeds": "join",
	"max-packet-size": "max-packet-bytes", "message-size-limit": "max-packet-bytes", "max-inflight-messages": "max-in-flight", "max-inflight": "max-in-flight",
	"max-keepalive": "max-keep-alive", "persistent-client-expiration": "max-session-expiry", "auth": "authentication",
}

// notKeys are what people look for among the keys in vain.
var notKeys = map[string]string{
	"daemon": "the node always runs in the foreground", "pid-file": "the node always runs in the foreground",
	"log-dest": "the node logs to standard error", "log-file": "the node logs to standard error",
}

var wordStart = regexp.MustCompile(`([a-z0-9])([A-Z])`)

// plainName writes a name as our keys are written: log_level, logLevel and log.level become log-level.
func plainName(name string) string {
	return strings.NewReplacer("_", "-", ".", "-", " ", "-").Replace(strings.ToLower(wordStart.ReplaceAllString(name, "$1-$2")))
}

// levels has, for each key of the sections, the mappings that can have it, such as "limits: client".
var levels = sync.OnceValue(func() map[string][]string {
	all := map[string][]string{}
	var walk func(level string, t reflect.Type)
	walk = func(level string, t reflect.Type) {
		switch {
		case reflect.PointerTo(t).Implements(unmarshaler):
		case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
			walk(level, t.Elem())
		case t.Kind() == reflect.Map:
			walk(level+": NAME", t.Elem())
		case t.Kind() == reflect.Struct:
			fields, names := fieldsByKey(t)
			for _, name := range names {
				all[name] = append(all[name], level)
				walk(level+": "+name, fields[name])
			}
		}
	}
	for _, s := range sections {
		walk(s.name, reflect.TypeOf(s.field(new(Config))))
	}
	return all
})

// belongsUnder names the mappings that can have a key, or returns "". Those in the section come first.
func belongsUnder(name, section string) string {
	found := slices.Clone(levels()[name])
	rank := func(level string) int {
		if strings.HasPrefix(level, section) {
			return strings.Count(level, ":")
		}
		return len(level)
	}
	slices.SortStableFunc(found, func(a, b string) int { return rank(a) - rank(b) })
	for i, level := range found {
		found[i] = `"` + level + `:"`
	}
	return strings.Join(found[:min(len(found), 3)], " or ")
}

func isTopKey(name string) bool { return keyByName(name) != nil || sectionByName(name) != nil }

// meantKey returns the key at any level that a name stands for, or "".
func meantKey(name string) string {
	if name = plainName(name); isTopKey(name) {
		return name
	}
	if other := otherNames[name]; other != "" {
		return other
	}
	// The whole path of a key may be given, as in SHOAL_LIMITS__CLIENT__PUBLISH_RATE.
	first, _, _ := strings.Cut(name, "-")
	for rest, more := name, true; more; _, rest, more = strings.Cut(rest, "-") {
		if levels()[rest] != nil && (rest == name || sectionByName(first) != nil) {
			return rest
		}
	}
	return ""
}

// InsteadOf says what to write instead of a flag that does not exist.
func InsteadOf(flag string) string {
	if strings.HasPrefix(flag, "conf") || flag == "file" {
		return "the nearest known one is --" + FileFlag
	}
	return insteadOf(flag, "--"+FileFlag, func(key string) string { return "--" + key })
}

// insteadOf says what to write instead of name, where only single keys can be given. written
// returns a key as it is written there, and file names the file, which alone can have sections.
func insteadOf(name, file string, written func(key string) string) string {
	meant := meantKey(name)
	if name == "listener" {
		meant = "mqtt-addr"
	}
	switch nearest := cmp.Or(meant, nearestKey(name)); {
	case notKeys[plainName(name)] != "":
		return notKeys[plainName(name)]
	case sectionByName(nearest) != nil:
		return fmt.Sprintf("%s can only be given in the file that %s names", nearest, file)
	case keyByName(nearest) == nil:
		return fmt.Sprintf("%s can only be given in the file that %s names, under %s", meant, file, belongsUnder(meant, "limits"))
	default:
		return "the nearest known one is " + written(nearest) + example(name, meant)
	}
}

// example shows the value for those who have looked for a port.
func example(name, meant string) string {
	if strings.HasSuffix(meant, "-addr") && strings.HasSuffix(plainName(name), "port") {
		return ", which takes host:port"
	}
	return ""
}

// unknownAtTop is the error for a key at the top of the file. node is its value.
func unknownAtTop(where, name string, node *yaml.Node) error {
	meant := meantKey(name)
	hint := fmt.Sprintf("the nearest known one is %q", cmp.Or(meant, nearestKey(name)))
	switch flat := flatKeys(name, node); {
	case len(flat) > 0:
		hint = "these keys are not nested: write " + strings.Join(flat, ", ")
	case notKeys[plainName(name)] != "":
		hint = notKeys[plainName(name)]
	case meant == "":
	case !isTopKey(meant):
		hint = fmt.Sprintf("%s belongs under %s", meant, belongsUnder(meant, "limits"))
	default:
		hint += example(name, meant)
	}
	return unknown(where, name, hint)
}

// flatKeys returns the keys that a mapping stands for: tls-cert for "tls: {cert: …}".
func flatKeys(name string, node *yaml.Node) (flat []string) {
	for i := 0; node.Kind == yaml.MappingNode && i < len(node.Content); i += 2 {
		inner := plainName(node.Content[i].Value)
		if meant := meantKey(name + "-" + inner); isTopKey(meant) {
			flat = append(flat, meant)
		} else if isTopKey(inner) && levels()[name] == nil {
			flat = append(flat, inner)
		}
	}
	return flat
}

// unknownInSection is the error for a key in a mapping of a section that has the known keys.
func unknownInSection(where, section, name string, known []string) error {
	plain, meant := plainName(name), meantKey(name)
	for _, candidate := range []string{plain, meant, strings.TrimPrefix(meant, "tls-"), strings.TrimPrefix(meant, "mqtt-")} {
		if slices.Contains(known, candidate) {
			return unknown(where, name, fmt.Sprintf("the nearest known one is %q", candidate))
		}
	}
	var places []string
	for _, candidate := range []string{plain, meant, strings.TrimPrefix(meant, "tls-")} {
		if under := belongsUnder(candidate, section); under != "" {
			places, plain = append(places, "under "+under), candidate
			break
		}
	}
	if isTopKey(plain) {
		places = append(places, "at the top of the file, without indentation")
	}
	if len(places) == 0 {
		return unknown(where, name, fmt.Sprintf("the nearest known one is %q", Nearest(plain, known)))
	}
	return unknown(where, name, plain+" belongs "+strings.Join(places, ", or "))
}

func unknown(where, name, hint string) error {
	return fmt.Errorf("%s: unknown key %s; %s", where, value.Quoted(name), hint)
}

var (
	mosquittoLine = regexp.MustCompile(`(?m)^(listener|port|allow_anonymous|persistence|password_file|acl_file|log_dest|include_dir|per_listener_settings)[ \t]+[^\s:=]`)
	assignment    = regexp.MustCompile(`(?m)^[\w.-]+ *=`)
	tightColon    = regexp.MustCompile(`(?m)^ *[a-z-]+:[^\s]`)
)

// otherFormat says what a file is that is no mapping in YAML, as the end of an error.
func otherFormat(text []byte) string {
	switch {
	case mosquittoLine.Match(text):
		return "; it looks like a mosquitto.conf: convert it with shoal config from-mosquitto"
	case assignment.Match(text):
		return `; the file is YAML: write "key: value", not "key=value"`
	case tightColon.Match(text):
		return "; a space must follow the colon after a key"
	}
	return ""
}
