package lazyregexp

import (
	"strings"
	"testing"
)

// TestCheck: New accepts an invalid expression, and Check names it.
func TestCheck(t *testing.T) {
	t.Cleanup(func() { declared = nil })
	if found := New(`b+`).FindString("abbc"); found != "bb" || Check() != nil {
		t.Errorf("found %q, and Check says %v", found, Check())
	}
	New(`(open`)
	if err := Check(); err == nil || !strings.Contains(err.Error(), "(open") {
		t.Errorf("%v, want an error about (open", err)
	}
}
