package acl

import (
	"fmt"
	"strings"
	"testing"
)

func TestCostlyYAMLIsRefused(t *testing.T) {
	const rule = "rules:\n- &r {allow: publish, topics: a, "
	var claims strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&claims, "c%d: x, ", i)
	}
	for want, text := range map[string]string{
		"the aliases":     rule + "users: [" + strings.Repeat("a,", 5000) + "]}\n" + strings.Repeat("- *r\n", 5000),
		"far more values": rule + "users: [" + strings.Repeat("a,", 200_000) + "]}",
		"keys or claims":  rule + "claims: {" + claims.String() + "}}",
	} {
		if _, _, err := ParseSpecs([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
