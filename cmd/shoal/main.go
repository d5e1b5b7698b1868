// Command shoal is a clustered MQTT broker. It also has small MQTT clients and commands for
// operators.
//
// This package only handles signals and assembles the command tree. The commands are in the packages below
// internal/cli, and internal/server is the node that "shoal serve" runs. docs/architecture.md has the map of the code.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/kube"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/nodecmd"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/pubsub"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/agent"
)

func main() {
	if agent.IsChild() {
		os.Exit(runAgent())
	}
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		system.IgnoreReloadSignals()
		system.RaiseTimerSlack()
	}
	os.Exit(run(os.Args[1:]))
}

// runAgent is the fencing agent that a node has started. It returns the exit code.
func runAgent() int {
	var output cobra.Command
	defer queueOutput(&output)()
	if !agent.RunChild(output.ErrOrStderr()) {
		return cli.ExitFailed
	}
	return 0
}

// run executes the command of this process and returns the exit code.
func run(args []string) int {
	root := rootCommandFor(args)
	disableNodeCommands(root, runtime.GOOS)
	cmd, _, err := root.Find(args)
	service, dev := err == nil && isService(cmd), err == nil && cmd.Name() == "dev"
	flush := func() {}
	if service || dev {
		flush = queueOutput(root)
	}
	defer flush()
	ctx, stop := untilSignal(func() {
		fmt.Fprintln(root.ErrOrStderr(), "shoal: second signal, ending without a drain")
		flush()
	})
	defer stop()
	nodecmd.StopWithParent(stop)
	switch {
	case service:
		system.IgnoreReloadSignals()
		system.AbortOnCrash()
	case dev:
		system.StopWithTerminal(stop)
	}
	return execute(ctx, root, args)
}

// execute executes a command line, prints its error, and returns the exit code.
func execute(ctx context.Context, root *cobra.Command, args []string) int {
	if len(args) > 0 && slices.Contains(versionFlags, args[0]) {
		args = slices.Concat([]string{"version"}, args[1:])
	}
	root.SetArgs(args)
	cmd, err := findUnknownCommand(root, args)
	if err == nil {
		cmd, err = root.ExecuteContextC(ctx)
	}
	if err == nil {
		return 0
	}
	err = cli.Misspelled(cmd, args, err)
	if text := cli.Plain(err); text != "" {
		fmt.Fprintln(root.ErrOrStderr(), "shoal:", text)
	}
	return cli.ExitCode(err)
}

// A second signal within duplicateSignalWindow counts as the same one: timeout(1), for example, signals
// the process and then its whole group.
const duplicateSignalWindow = 500 * time.Millisecond

// untilSignal returns a context that ends with the first SIGINT or SIGTERM. A later signal
// calls beforeExit and ends the process: the user does not want to wait for the drain, and
// acknowledged messages are on disk.
//
// The process catches these signals until it has ended. Otherwise a second signal could kill
// a process that has already stopped in order, and its exit code would report a failure.
func untilSignal(beforeExit func()) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		awaitSecondSignal(signals, cancel)
		beforeExit()
		os.Exit(cli.ExitFailed)
	}()
	return ctx, cancel
}

// awaitSecondSignal calls atFirst for the first signal, and returns at the next that is no duplicate.
func awaitSecondSignal(signals <-chan os.Signal, atFirst func()) {
	<-signals
	first := time.Now()
	atFirst()
	for <-signals; time.Since(first) < duplicateSignalWindow; {
		<-signals
	}
}

// rootCommand returns the tree of all commands.
func rootCommand() *cobra.Command { return rootCommandFor(nil) }

// rootCommandFor returns a tree that can execute a command line. Defining all flags would take a seventh of a short
// command's CPU time, so it adds one family after the other, until it has the command that args begin with.
func rootCommandFor(args []string) *cobra.Command {
	isWanted := func(cmd *cobra.Command) bool { return len(args) > 0 && cmd.Name() == args[0] }
	var commands []*cobra.Command
	for _, family := range commandFamilies {
		if commands = append(commands, family()...); slices.ContainsFunc(commands, isWanted) {
			break
		}
	}
	root := cli.Root("A clustered MQTT broker that acknowledges only what a majority has stored", commands)
	groupCommands(root)
	return root
}

// commandFamilies make the commands of the top level. Those that scripts call often come first. A command that reads
// the whole tree, such as completion, belongs in the last family.
var commandFamilies = []func() []*cobra.Command{
	func() []*cobra.Command {
		return []*cobra.Command{kube.WithUpgradeCheck(versionCommand(), nodecmd.ConfigErrors)}
	},
	pubsub.Commands,
	func() []*cobra.Command { return operate.Commands(nodecmd.ClusterCommands()...) },
	func() []*cobra.Command {
		return []*cobra.Command{
			nodecmd.Init(), nodecmd.Serve(), nodecmd.Dev(), nodecmd.Config(), nodecmd.User(), nodecmd.FencingAgent(),
			kube.SecretsCommand(), kube.ApplyCommand(), nodecmd.Completion(), nodecmd.ManPages(),
		}
	},
}

// isService reports whether a command runs under a service manager, which starts it again if it fails.
func isService(cmd *cobra.Command) bool {
	return cmd.Name() == "serve" || cmd.Name() == "fencing-agent"
}
