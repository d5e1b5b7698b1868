package types

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// Ban is a ban by an operator on all nodes, or one that a node has set itself.
type Ban struct {
	// Node is the node that has set the ban, and applies it. It is missing if an operator has.
	Node string `json:"node,omitempty"`
	// Limit is the limit that was exceeded, or operator.
	Limit string `json:"limit" jsonschema:"enum=operator,enum=address_rate,enum=failed_logins,enum=flapping"`
	// Address is an address or a range. If a node has set client, it has banned only this client there.
	Address string `json:"address,omitempty"`
	Client  string `json:"client,omitempty"`
	User    string `json:"user,omitempty"`
	// Reason is what the operator gave. Clients do not see it.
	Reason string `json:"reason,omitempty"`
	// By is the name of the operator's token.
	By string `json:"by,omitempty"`
	// Since is when an operator has set the ban. It tells the ban from one that replaces it.
	Since time.Time `json:"since,omitzero"`
	// EndsSeconds is the time until the ban ends. It is missing if the ban does not end by itself.
	//
	// Otherwise it is at least 1.
	EndsSeconds uint64 `json:"ends_seconds,omitempty"`
}

// ByOperator is the Limit of a ban by an operator.
const ByOperator = "operator"

// Compare orders bans by what is banned. Only equal bans of the same node are equal.
func (b *Ban) Compare(c *Ban) int {
	return cmp.Or(
		strings.Compare(b.Address, c.Address), strings.Compare(b.Client, c.Client), strings.Compare(b.User, c.User),
		strings.Compare(b.Limit, c.Limit), strings.Compare(b.Node, c.Node),
	)
}

// NewBan: requires exactly one of client, user and address.
//
// It is the body of a request to ban clients on all nodes.
type NewBan struct {
	// Client is a Client Identifier.
	Client string `json:"client,omitempty"`
	User   string `json:"user,omitempty"`
	// Address is an address, or a range such as 192.0.2.0/24. IPv4 ranges have /8 or more bits, IPv6 ranges /16.
	Address string `json:"address,omitempty"`
	// Seconds is how long the ban lasts. If it is missing, the ban does not end by itself.
	Seconds uint64 `json:"seconds,omitempty"`
	Reason  string `json:"reason,omitempty" jsonschema:"maxLength=256"`
}

const (
	// maxReasonBytes is enough for a sentence.
	maxReasonBytes = 256
	// MaxBanTime is a hundred years.
	MaxBanTime = 100 * 365 * 24 * time.Hour
	// The shortest prefixes that can be banned, so that nobody bans all clients by mistake.
	minPrefixBitsIPv4, minPrefixBitsIPv6 = 8, 16
)

// ToBan returns the ban, or an error that says what is wrong with the request.
func (n *NewBan) ToBan() (Ban, error) {
	b := Ban{Limit: ByOperator, Client: n.Client, User: n.User, Reason: n.Reason, EndsSeconds: n.Seconds}
	given := 0
	for _, s := range []string{n.Client, n.User, n.Address} {
		if s != "" {
			given++
		}
	}
	switch {
	case given != 1:
		return b, errors.New("nothing to ban: want exactly one of client, user and address")
	case len(n.Client) > access.MaxNameBytes:
		return b, fmt.Errorf("client: has %d bytes; want at most %d", len(n.Client), access.MaxNameBytes)
	case len(n.User) > access.MaxNameBytes:
		return b, fmt.Errorf("user: has %d bytes; want at most %d", len(n.User), access.MaxNameBytes)
	case len(n.Reason) > maxReasonBytes:
		return b, fmt.Errorf("reason: has %d bytes; want at most %d", len(n.Reason), maxReasonBytes)
	case n.Seconds > uint64(MaxBanTime.Seconds()):
		return b, errors.New("seconds: want at most 100 years, or 0 for a ban without an end")
	case n.Address == "":
		return b, nil
	}
	p, err := ParseNetwork(n.Address)
	if err != nil {
		return b, fmt.Errorf("address %q: %w", n.Address, err)
	}
	least := minPrefixBitsIPv4
	if p.Addr().Is6() {
		least = minPrefixBitsIPv6
	}
	if p.Bits() < least {
		return b, fmt.Errorf("address %q: would ban too many clients at once: want a range of /%d or smaller; to refuse everybody, stop the nodes or their listeners", n.Address, least)
	}
	b.Address = NetworkText(p)
	return b, nil
}

// ParseNetwork reads an address, or a range of addresses.
func ParseNetwork(s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if ip, e := netip.ParseAddr(s); e == nil && ip.Zone() == "" {
		p, err = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()), nil
	}
	if err != nil || p.Addr().Is4In6() {
		return p, errors.New("want an IP address such as 192.0.2.7, or a range such as 192.0.2.0/24")
	}
	return p.Masked(), nil
}

// NetworkText is the shortest text that ParseNetwork reads as p.
func NetworkText(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}
