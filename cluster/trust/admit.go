package trust

import (
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// podName matches the DNS name of a StatefulSet's pod, and captures that of its Service.
var podName = lazyregexp.New(`^[^.]+-\d+\.([^.]+\.[^.]+\.svc)(\.|$)`)

// SiblingNames returns the Config.Names that admit the pods of one Kubernetes Service, if host is the name of
// such a pod. Otherwise it returns nil.
func SiblingNames(host string) []string {
	m := podName.FindStringSubmatch(host)
	if m == nil {
		return nil
	}
	return []string{"*." + m[1], "*." + m[1] + ".*"}
}

// DefaultNames returns Names for an operator who has chosen none. If devices have certificates of the nodes' CA, a
// certificate alone must not make a node, so only the hosts in join are admitted.
func (c *Config) DefaultNames(join []string) []string {
	names := SiblingNames(c.Host)
	if names != nil || !c.SignsClients {
		return names
	}
	for _, addr := range join {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			addr = host
		}
		names = append(names, addr)
	}
	return append(names, c.Host)
}

// admit returns an error if a node may not have this host. Members stay members, so that new
// patterns cannot split a cluster.
func (t *Trust) admit(host string) error {
	if t.c.matches(host) || t.c.Members != nil && slices.Contains(t.c.Members(), host) {
		return nil
	}
	return fmt.Errorf("%s is refused: it is not a member and does not match cluster-names (%s)", host, strings.Join(t.c.Names, ","))
}

// matches reports whether Names allows a host.
func (c *Config) matches(host string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return len(c.Names) == 0 || slices.ContainsFunc(c.Names, func(pattern string) bool {
		ok, _ := path.Match(strings.ToLower(strings.TrimSuffix(pattern, ".")), host) // a malformed pattern matches nothing
		return ok
	})
}
