package system

import (
	"os"
	"runtime/debug"
)

// AbortOnCrash makes a panic or a fatal error of the runtime end the process with SIGABRT. Go's
// default is exit code 2, which is cli.ExitUsage: the unit files of all releases tell systemd not
// to restart after it.
func AbortOnCrash() {
	if os.Getenv("GOTRACEBACK") == "crash" { // the user wants a core file
		return
	}
	// A core file holds keys and messages, and the process keeps its ports and its lock until the
	// file is written.
	disableCoreFiles()
	debug.SetTraceback("crash")
}
