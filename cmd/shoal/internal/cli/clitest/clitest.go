// Package clitest runs commands of the program in tests.
package clitest

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// Run runs a command line to its end, and returns its output.
func Run(ctx context.Context, root *cobra.Command, in io.Reader, args ...string) (string, error) {
	var out logtest.Buffer
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(&out)
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

// Context returns a context that ends with the test, or after far longer than any test takes.
func Context(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// HasCode reports whether err leads to this exit code.
func HasCode(err error, code int) bool {
	e := (*cli.Error)(nil)
	return errors.As(err, &e) && e.Code == code
}
