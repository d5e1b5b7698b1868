//test:package norace
//test:package slow

package nodecmd

import (
	"context"
	"io"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	m.Run()
}

func rootCommand() *cobra.Command {
	return cli.Root("", []*cobra.Command{Init(), Dev(), Config(), User()})
}

// shoal runs one command line to its end.
func shoal(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return clitest.Run(ctx, rootCommand(), in, args...)
}

func skipIfShort(t *testing.T) {
	t.Helper()
	skiptest.Slow(t)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
