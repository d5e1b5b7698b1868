package types

import (
	"strings"
	"testing"
)

func TestNewBan(t *testing.T) {
	for _, c := range []struct {
		ban       NewBan
		want, err string // the address; a part of the error
	}{
		{NewBan{Client: "c"}, "", ""},
		{NewBan{Address: "192.0.2.7"}, "192.0.2.7", ""},
		{NewBan{Address: "192.0.2.7/24"}, "192.0.2.0/24", ""},
		{NewBan{Address: "::ffff:192.0.2.7"}, "192.0.2.7", ""},
		{NewBan{Address: "2001:DB8::1/64"}, "2001:db8::/64", ""},
		{NewBan{Address: "0.0.0.0/0"}, "", "would ban too many clients at once: want a range of /8 or smaller"},
		{NewBan{Address: "128.0.0.0/1"}, "", "would ban too many"},
		{NewBan{Address: "::/0"}, "", "want a range of /16 or smaller"},
		{NewBan{Address: "::ffff:0:0/96"}, "", "want an IP address such as"},
		{NewBan{Address: "host"}, "", `address "host": want an IP address such as`},
		{NewBan{}, "", "nothing to ban"},
		{NewBan{Client: "c", User: "u"}, "", "want exactly one of client, user and address"},
		{NewBan{Client: strings.Repeat("c", 1025)}, "", "client: has 1025 bytes; want at most 1024"},
		{NewBan{User: "u", Reason: strings.Repeat("r", 257)}, "", "want at most 256"},
		{NewBan{User: "u", Seconds: 1 << 60}, "", "at most 100 years"},
	} {
		b, err := c.ban.ToBan()
		if err == nil && (c.err != "" || b.Address != c.want) || err != nil && (c.err == "" || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%+v: %q, %v", c.ban, b.Address, err)
		}
	}
}
