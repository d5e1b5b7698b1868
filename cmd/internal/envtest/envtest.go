// Package envtest makes tests independent of the shell that runs them.
package envtest

import (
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
	ofTests = regexp.MustCompile(`^SHOAL_((TEST|CHAOS|BENCH|K8S)(_.*)?|E2E|BINARY|DEVICES|FAILOVERS|FIGURES|INTEROP|MESSAGES|OUTAGE_SECONDS|SCREENSHOTS?)$`)

	atStart = os.Environ()
)

// Clear removes the variables that the program reads, for this process and its children. TestMain calls it
// first. It also removes the switches of the tests, because the program refuses them as unknown keys:
// read those with Switch.
func Clear() { unset(ofProgram.MatchString) }

// ClearButSwitches is Clear for tests that keep their switches from the program themselves.
func ClearButSwitches() {
	unset(func(name string) bool { return ofProgram.MatchString(name) && !ofTests.MatchString(name) })
}

// Switch returns the value that a variable had when the process began.
func Switch(name string) string {
	for _, pair := range atStart {
		if value, found := strings.CutPrefix(pair, name+"="); found {
			return value
		}
	}
	return ""
}

func unset(matches func(name string) bool) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); matches(name) {
			_ = os.Unsetenv(name)
		}
	}
	debug.SetMemoryLimit(math.MaxInt64) // the runtime has read GOMEMLIMIT already
}
