//test:package processes
//test:package chaos

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

// patience bounds every wait for something that must happen: far longer than
// it takes, so that no test depends on speed.
const patience = 120 * time.Second

// program is the program under test.
var program string

// commands are what this program does when a test runs it again.
var commands = map[string]func(args []string) int{bareRaftCommand: bareRaft}

func TestMain(m *testing.M) {
	os.Exit(run(m))
}

// run builds the program once for all tests.
func run(m *testing.M) int {
	if len(os.Args) > 1 && commands[os.Args[1]] != nil {
		return commands[os.Args[1]](os.Args[2:])
	}
	envtest.ClearButSwitches()
	flag.Parse()
	if program = os.Getenv("SHOAL_BINARY"); program != "" {
		return m.Run()
	}
	defer pahoC.remove()
	defer pahoCpp.remove()
	dir, err := os.MkdirTemp("", "shoal-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "shoal")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-w", "-o", program, "github.com/shoalmq/shoal/cmd/shoal").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build shoal: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}
