package config

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// File returns the path of the configuration file, or "" if there is none.
func (c *Config) File() string { return c.file }

// unexpanded matches what a shell or a template would have replaced.
var unexpanded = lazyregexp.New(`\$\{[^}]*\}|\{\{[^}]*\}\}|^~/|^\$[A-Z_]+`)

// Warnings returns the values that are valid but probably not meant, and the values that have no effect.
func (c *Config) Warnings() (all []string) {
	warn := func(name, format string, args ...any) {
		if s := c.origin[name]; s.kind != fromDefault {
			all = append(all, s.where+": "+fmt.Sprintf(format, args...))
		}
	}
	for _, k := range keys {
		text := k.format(c)
		if found := unexpanded.FindString(text); found != "" {
			warn(k.name, "%s is used literally: Shoal expands neither variables nor ~", found)
		} else if value.Trim(text) != text {
			warn(k.name, "the blanks or quotes around the value are a part of it")
		}
	}
	for _, s := range sections {
		if found := s.findUnexpanded(c); found != "" {
			all = append(all, fmt.Sprintf("%s: %s: %s is used literally: Shoal does not expand variables", c.file, s.name, found))
		}
	}
	if c.MQTTSAddr == "" && c.WSSAddr == "" {
		for _, name := range []string{"tls-cert", "tls-client-ca"} {
			warn(name, "has no effect, and the file is not read: it is for mqtts-addr and wss-addr, which are off")
		}
	}
	if c.TLS.ClientCA != "" && c.TLS.ClientCert == "none" {
		warn("tls-client-ca", "has no effect: tls-client-cert is none")
	}
	if c.ClientStatusDetails && !c.ClientStatus {
		warn("client-status-details", "has no effect: client-status is off")
	}
	if c.InsecureCluster {
		warn("insecure-cluster", "anybody who can reach gossip-addr and rpc-addr can join as a node, and read and change everything")
	}
	if c.MemoryLimit > 0 && c.QueueMemory > c.MemoryLimit/2 {
		warn("queue-memory", "is more than half of memory-limit: stored messages are limited to that half")
	}
	if i := slices.IndexFunc(c.Join, isRemoteIP); i >= 0 && (Loopback(c.GossipAddr) || Loopback(c.RPCAddr)) {
		warn("join", "%s cannot reach this node: gossip-addr or rpc-addr is on loopback", c.Join[i])
	}
	for _, l := range c.AllListeners {
		if c.usesOnlyCertificates(&l) && l.TLS != nil && l.TLS.ClientCert == "none" {
			all = append(all, fmt.Sprintf("listener %s: authentication by certificate has no effect here: the listener asks for none (client-ca)", l.Name))
		}
	}
	return all
}

// findUnexpanded returns the first variable in a section, except where Shoal has placeholders of its own.
func (s *section) findUnexpanded(c *Config) string {
	var document yaml.Node
	_ = yaml.Unmarshal([]byte(s.format(c)), &document) // it has just been encoded
	return findUnexpanded(&document, s.name)
}

// withPlaceholders matches the keys in which Shoal replaces ${...}, and refuses a name that it does not know.
var withPlaceholders = lazyregexp.New(`^connectors\.(kafka\.(topic$|record-)|postgres\.columns\.|http\.(line|fields)\.)|authentication\.http\.(authorization\.)?(url$|body\.)`)

func findUnexpanded(n *yaml.Node, path string) string {
	for i, child := range n.Content {
		below := path
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			below += "." + n.Content[i-1].Value
		}
		if found := findUnexpanded(child, below); found != "" {
			return found
		}
	}
	// The blank keeps a topic such as $SYS/# from being taken for a variable.
	for _, found := range unexpanded.FindAllString(" "+n.Value, -1) {
		if found[0] != '$' || !withPlaceholders.MatchString(path) || strings.HasPrefix(n.Value, "constant.") {
			return found
		}
	}
	return ""
}

func isRemoteIP(target string) bool {
	if host, _, err := net.SplitHostPort(target); err == nil {
		target = host
	}
	ip := net.ParseIP(target)
	return ip != nil && !ip.IsLoopback()
}

// usesOnlyCertificates reports whether certificates are the only way to log in at the listener.
func (c *Config) usesOnlyCertificates(l *Listener) bool {
	file, parts := c.PasswordFile, c.Authentication
	if l.Authenticates() {
		file, parts = l.PasswordFile, l.Authentication
	}
	return file == "" && len(parts) > 0 && !slices.ContainsFunc(parts, func(a Authentication) bool { return a.Certificate == nil })
}
