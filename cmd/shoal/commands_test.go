package main

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

type buffer = logtest.Buffer

// shoal runs one command line to its end.
func shoal(ctx context.Context, in io.Reader, args ...string) (string, error) {
	return clitest.Run(ctx, rootCommand(), in, args...)
}

func testContext(t *testing.T) context.Context { t.Helper(); return clitest.Context(t) }

func hasCode(err error, code int) bool { return clitest.HasCode(err, code) }

// TestMistypedCommand: the error names the command that is probably meant.
func TestMistypedCommand(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"serv":         `unknown command "serv" for "shoal"; did you mean serve? (see shoal --help)`,
		"client lsit":  `unknown command "lsit" for "shoal client"; did you mean list? (see shoal client --help)`,
		"cluster else": `unknown command "else" for "shoal cluster" (see shoal cluster --help)`,
	} {
		_, err := shoal(testContext(t), nil, strings.Fields(args)...)
		if !hasCode(err, 2) || err.Error() != want {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}

func loadConfig(t *testing.T, args ...string) *config.Config {
	t.Helper()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse(append(args, "--node-id=a")); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(flags, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestDemoMistakes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{"-V 311": "MQTT 5", "-q 1": "takes no -q", "--interval 0s": "--interval 0s: want 10ms", "-h ,": "want a host"} {
		if _, err := shoal(testContext(t), nil, strings.Fields("demo "+args)...); !hasCode(err, cli.ExitUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("demo %s: %v; want %q", args, err, want)
		}
	}
	if _, err := shoal(testContext(t), nil, "demo", "-h", unusedAddr(t)); err == nil || !strings.Contains(err.Error(), "no broker listens there") {
		t.Errorf("without a broker: %v", err)
	}
}
