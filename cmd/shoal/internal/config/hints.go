package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// This file says what to write instead of a key that does not exist.

// keySynonyms are what Mosquitto and other programs call our keys. The nearest name would mislead.
var keySynonyms = map[string]string{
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

// unsupportedKeys explains the settings that users look for and Shoal does not have.
var unsupportedKeys = map[string]string{
	"daemon": "the node always runs in the foreground", "pid-file": "the node always runs in the foreground",
	"log-dest": "the node logs to standard error", "log-file": "the node logs to standard error",
}

var wordStart = lazyregexp.New(`([a-z0-9])([A-Z])`)

// normalizeKey writes a name as our keys are written: log_level, logLevel and log.level become log-level.
func normalizeKey(name string) string {
	return strings.NewReplacer("_", "-", ".", "-", " ", "-").Replace(strings.ToLower(wordStart.ReplaceAllString(name, "$1-$2")))
}

// parentsByKey has, for each key of the sections, the mappings that can have it, such as "limits: client".
var parentsByKey = sync.OnceValue(func() map[string][]string {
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

// describeParents names the mappings that can have a key, or returns "". Mappings in the given section
// come first.
func describeParents(name, section string) string {
	found := slices.Clone(parentsByKey()[name])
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

// intendedKey returns the key at any level that a name stands for, or "".
func intendedKey(name string) string {
	if name = normalizeKey(name); isTopKey(name) {
		return name
	}
	if other := keySynonyms[name]; other != "" {
		return other
	}
	// The whole path of a key may be given, as in SHOAL_LIMITS__CLIENT__PUBLISH_RATE.
	first, _, _ := strings.Cut(name, "-")
	for rest, more := name, true; more; _, rest, more = strings.Cut(rest, "-") {
		if parentsByKey()[rest] != nil && (rest == name || sectionByName(first) != nil) {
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
	return unknownKeyHint(flag, "--"+FileFlag, func(key string) string { return "--" + key })
}

// unknownKeyHint says what to write instead of name, where only single keys can be given. written
// formats a key for that source. file is the flag or variable that names the configuration file,
// because only the file can have sections.
func unknownKeyHint(name, file string, written func(key string) string) string {
	meant := intendedKey(name)
	if name == "listener" {
		meant = "mqtt-addr"
	}
	switch nearest := cmp.Or(meant, nearestKey(name)); {
	case unsupportedKeys[normalizeKey(name)] != "":
		return unsupportedKeys[normalizeKey(name)]
	case sectionByName(nearest) != nil:
		return fmt.Sprintf("%s can only be given in the file that %s names", nearest, file)
	case keyByName(nearest) == nil:
		return fmt.Sprintf("%s can only be given in the file that %s names, under %s", meant, file, describeParents(meant, "limits"))
	default:
		return "the nearest known one is " + written(nearest) + portHint(name, meant)
	}
}

// portHint returns a hint about host:port if the user has looked for a key that takes a port.
func portHint(name, meant string) string {
	if strings.HasSuffix(meant, "-addr") && strings.HasSuffix(normalizeKey(name), "port") {
		return ", which takes host:port"
	}
	return ""
}

// unknownTopKeyError is the error for a key at the top of the file. node is its value.
func unknownTopKeyError(where, name string, node *yaml.Node) error {
	meant := intendedKey(name)
	hint := fmt.Sprintf("the nearest known one is %q", cmp.Or(meant, nearestKey(name)))
	switch flat := flatKeys(name, node); {
	case len(flat) > 0:
		hint = "these keys are not nested: write " + strings.Join(flat, ", ")
	case unsupportedKeys[normalizeKey(name)] != "":
		hint = unsupportedKeys[normalizeKey(name)]
	case meant == "":
	case !isTopKey(meant):
		hint = fmt.Sprintf("%s belongs under %s", meant, describeParents(meant, "limits"))
	default:
		hint += portHint(name, meant)
	}
	return unknownKeyError(where, name, hint)
}

// flatKeys returns the keys that a mapping stands for: tls-cert for "tls: {cert: …}".
func flatKeys(name string, node *yaml.Node) (flat []string) {
	for i := 0; node.Kind == yaml.MappingNode && i < len(node.Content); i += 2 {
		inner := normalizeKey(node.Content[i].Value)
		if meant := intendedKey(name + "-" + inner); isTopKey(meant) {
			flat = append(flat, meant)
		} else if isTopKey(inner) && (name == "cluster" || !hasKeysBelow(name)) { // other brokers have such a section
			flat = append(flat, inner)
		}
	}
	return flat
}

// hasKeysBelow reports whether a key in some section takes a mapping with keys.
func hasKeysBelow(name string) bool {
	for _, levels := range parentsByKey() {
		if slices.ContainsFunc(levels, func(level string) bool { return strings.HasSuffix(level, ": "+name) }) {
			return true
		}
	}
	return false
}

// unknownSectionKeyError is the error for a key in a mapping of a section that has the known keys.
func unknownSectionKeyError(where, section, name string, known []string) error {
	plain, meant := normalizeKey(name), intendedKey(name)
	for _, candidate := range []string{plain, meant, strings.TrimPrefix(meant, "tls-"), strings.TrimPrefix(meant, "mqtt-")} {
		if slices.Contains(known, candidate) {
			return unknownKeyError(where, name, fmt.Sprintf("the nearest known one is %q", candidate))
		}
	}
	var places []string
	for _, candidate := range []string{plain, meant, strings.TrimPrefix(meant, "tls-")} {
		if under := describeParents(candidate, section); under != "" {
			places, plain = append(places, "under "+under), candidate
			break
		}
	}
	if isTopKey(plain) {
		places = append(places, "at the top of the file, without indentation")
	}
	if len(places) == 0 {
		return unknownKeyError(where, name, fmt.Sprintf("the nearest known one is %q", Nearest(plain, known)))
	}
	return unknownKeyError(where, name, plain+" belongs "+strings.Join(places, ", or "))
}

// UnknownKey returns the error for a key of another file, which names the nearest known one.
func UnknownKey(where, name string, known []string) error {
	return unknownKeyError(where, name, fmt.Sprintf("the nearest known one is %q", Nearest(normalizeKey(name[:min(len(name), 100)]), known)))
}

// keyShape matches words as people write keys.
var keyShape = lazyregexp.New(`^[A-Z_-]{1,24}$|^([A-Z]?[a-z]+|[ ._<-]|[^\x00-\x7f])*$`)

// unknownKeyError quotes only what looks like a key. Other text may be a secret, as in {password:hunter2}.
func unknownKeyError(where, name, hint string) error {
	if !keyShape.MatchString(name) && intendedKey(name) == "" {
		return fmt.Errorf("%s: unknown key; %s", where, hint)
	}
	return fmt.Errorf("%s: unknown key %s; %s", where, value.Quoted(name), hint)
}

var (
	mosquittoLine     = lazyregexp.New(`(?m)^(listener|port|allow_anonymous|persistence|password_file|acl_file|log_dest|include_dir|per_listener_settings)[ \t]+[^\s:=]`)
	assignment        = lazyregexp.New(`(?m)^[\w.-]+ *=`)
	colonWithoutSpace = lazyregexp.New(`(?m)^ *[a-z-]+:[^\s]`)
)

// formatHint guesses the format of a file that is not a YAML mapping. It returns the end of an error.
func formatHint(text []byte) string {
	switch {
	case mosquittoLine.Match(text):
		return "; it looks like a mosquitto.conf: convert it with shoal config from-mosquitto"
	case assignment.Match(text):
		return `; the file is YAML: write "key: value", not "key=value"`
	case colonWithoutSpace.Match(text):
		return "; a space must follow the colon after a key"
	}
	return ""
}
