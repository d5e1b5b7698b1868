//go:build !portable

package peers

import "testing"

func TestAdjtimexIsNotRisked(t *testing.T) {
	for _, tc := range []struct {
		env             map[string]string
		hasFilter, want bool
	}{
		{nil, true, true},
		{map[string]string{"INVOCATION_ID": "1"}, false, true},
		{map[string]string{"INVOCATION_ID": "1"}, true, false},
		{map[string]string{"INVOCATION_ID": "1", "ADJTIMEX_IS_SAFE": "1"}, true, true},
	} {
		if got := maySurviveAdjtimex(func(name string) string { return tc.env[name] }, tc.hasFilter); got != tc.want {
			t.Errorf("%+v: %t", tc, got)
		}
	}
}
