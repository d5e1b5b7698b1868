//test:package serial

package envtest

import (
	"os"
	"testing"
)

func TestClear(t *testing.T) {
	stays := map[string]bool{
		"SHOAL_API_ADDR": false, "SHOAL_MISTYPED": false, "OTEL_SERVICE_NAME": false, "NOTIFY_SOCKET": false, "GOMEMLIMIT": false, "PGSSLMODE": false,
		"SHOAL_CHAOS": true, "SHOAL_HICCUPS": true, "SHOAL_TEST_SEED": true, "SHOAL_BENCH_NATS": true, "CI": true,
	}
	for name := range stays {
		t.Setenv(name, "x")
	}
	ClearButSwitches()
	for name, want := range stays {
		if _, is := os.LookupEnv(name); is != want {
			t.Errorf("%s is set: %t", name, is)
		}
	}
	Clear()
	for name, want := range stays {
		if _, is := os.LookupEnv(name); is != (name == "CI") || (Switch(name) == "x") != want {
			t.Errorf("after Clear, %s is set: %t, and as a switch %q", name, is, Switch(name))
		}
	}
}
