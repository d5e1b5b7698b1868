// Package envtest clears Shoal's environment variables in tests, so that a setting in the developer's shell does not
// change their results. A TestMain calls Clear, and tests read their own variables with Switch.
package envtest

import (
	"cmp"
	"math"
	"os"
	"regexp"
	"runtime/debug"
	"strings"
)

var (
	// ofProgram matches the variables that Shoal reads, or a library or the Go runtime for it. Proxies
	// stay: tests download tools through them, and they never apply to loopback.
	ofProgram = regexp.MustCompile(`^(_?SHOAL_.*|OTEL_.*|GRPC_.*|PG[A-Z_]+|KUBERNETES_SERVICE_.*|NOTIFY_SOCKET|GOMEMLIMIT|GOGC|GOTRACEBACK)$`)
	// ofTests matches the switches of the tests. A new one begins with SHOAL_TEST_.
	ofTests = regexp.MustCompile(`^SHOAL_((TEST|CHAOS|BENCH|K8S)(_.*)?|E2E|BINARY|DEVICES|FAILOVERS|HICCUPS|INTEROP|MESSAGES|OUTAGE_SECONDS|SCREENSHOTS?)$`)
)

// hidden is the prefix under which Clear keeps a switch, also for child processes.
const hidden = "ENVTEST_"

// Clear removes the variables that the program reads, for this process and its children. TestMain calls it
// first. It also hides the switches of the tests, because the program refuses them as unknown keys:
// read those with Switch.
func Clear() {
	ClearButSwitches()
	for _, pair := range os.Environ() {
		if name, value, _ := strings.Cut(pair, "="); ofTests.MatchString(name) {
			_ = os.Setenv(hidden+name, value)
			_ = os.Unsetenv(name)
		}
	}
}

// ClearButSwitches is Clear for tests that keep their switches from the program themselves.
func ClearButSwitches() {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); ofProgram.MatchString(name) && !ofTests.MatchString(name) {
			_ = os.Unsetenv(name)
		}
	}
	debug.SetMemoryLimit(math.MaxInt64) // the runtime has read GOMEMLIMIT already
}

// Switch returns the value of a switch of the tests, whether Clear has hidden it or not.
func Switch(name string) string { return cmp.Or(os.Getenv(name), os.Getenv(hidden+name)) }
