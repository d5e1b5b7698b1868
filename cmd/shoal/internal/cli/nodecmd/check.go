package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

func configCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the configuration and all files that serve would read",
		Long: `Check the configuration and all files that serve would read with the same flags
and environment: certificates, keys, CRLs, passwords, tokens and ACL rules.
FILE is the same as --config. Run it as the user of the node, because it also
checks that the data directory can be written.

It opens no port and changes nothing, so the node may be running. It contacts only
the targets of connectors, to find a wrong password or a missing table.
The exit code is 2 for errors. Warnings name what is valid but suspicious, such as
a rule that matches nothing; serve logs the same ones when it starts.`,
		Args: cobra.MaximumNArgs(1),
	}
	config.AddFlags(cmd.Flags())
	strict := cmd.Flags().Bool("strict", false, "exit with code 2 for warnings too")
	offline := cmd.Flags().Bool("offline", false, "do not contact the targets of connectors")
	output := cli.OutputFlag(cmd, "text")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && cmd.Flags().Changed(config.FileFlag) {
			return cli.Usage(errors.New("want FILE or --config, not both"))
		} else if len(args) == 1 {
			_ = cmd.Flags().Set(config.FileFlag, args[0]) // cannot fail: the flag takes any text
		}
		c, err := config.LoadPartly(cmd.Flags(), os.Environ())
		checks := slices.Concat(server.FileChecks, server.DiskChecks)
		if *offline {
			checks = append(checks, server.CheckTargetFiles)
		} else {
			checks = append(checks, server.CheckTargets)
		}
		found := runChecks(c, err, checks)
		err = output.Write(cmd.OutOrStdout(), found, func(out io.Writer) error { return found.print(out, cmd.ErrOrStderr(), c) })
		if err == nil && (len(found.Errors) > 0 || *strict && len(found.Warnings) > 0) {
			return cli.Silent(cli.ExitUsage)
		}
		return err
	}
	return cmd
}

// findings are the result of checks. As a slog.Handler they collect the warnings that are logged.
type findings struct {
	Errors   []string `json:"errors"`
	Warnings []string `json:"warnings"`
}

// runChecks runs checks on the results of config.LoadPartly.
func runChecks(c *config.Config, loadErr error, checks []server.Check) *findings {
	f := &findings{Errors: []string{}, Warnings: []string{}}
	f.addError(loadErr)
	if c == nil {
		return f
	}
	log := slog.New(f)
	w := filewatch.New(log)
	for _, check := range checks {
		f.addError(check(c, log, w))
	}
	server.Warn(c, log)
	return f
}

// ConfigErrors is a kube.ConfigCheck: it checks a configuration and its files, and connects to nothing.
func ConfigErrors(c *config.Config, loadErr error) []string {
	return runChecks(c, loadErr, server.FileChecks).Errors
}

// addError adds each line of the errors. It skips an error about a file that cannot be opened if an
// earlier error has reported the same.
func (f *findings) addError(err error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok && !isFormatted(err, joined.Unwrap()) {
		for _, one := range joined.Unwrap() {
			f.addError(one)
		}
		return
	}
	if err == nil {
		return
	}
	text := cli.Plain(err)
	var pathErr *fs.PathError
	isKnown := func(earlier string) bool {
		return earlier == text || errors.As(err, &pathErr) && strings.HasSuffix(earlier, " "+pathErr.Path+": "+pathErr.Err.Error())
	}
	if !slices.ContainsFunc(f.Errors, isKnown) {
		f.Errors = append(f.Errors, text)
	}
}

// isFormatted reports whether err says more than the errors that it wraps.
func isFormatted(err error, wrapped []error) bool {
	return err.Error() != errors.Join(wrapped...).Error()
}

func (f *findings) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (f *findings) WithAttrs([]slog.Attr) slog.Handler               { return f }
func (f *findings) WithGroup(string) slog.Handler                    { return f }

func (f *findings) Handle(_ context.Context, r slog.Record) error {
	var details []string
	for a := range r.Attrs {
		details = append(details, a.Key+" "+a.Value.String())
	}
	text := r.Message
	if len(details) > 0 {
		text += " (" + strings.Join(details, ", ") + ")"
	}
	if text = cli.Visible(text); !slices.Contains(f.Warnings, text) {
		f.Warnings = append(f.Warnings, text)
	}
	return nil
}

// print writes the findings to notes, and a summary to out. c may be nil.
func (f *findings) print(out, notes io.Writer, c *config.Config) error {
	for _, text := range f.Errors {
		fmt.Fprintln(notes, "error:", strings.ReplaceAll(text, "\n", "\n  "))
	}
	for _, text := range f.Warnings {
		fmt.Fprintln(notes, "warning:", text)
	}
	what := "the configuration"
	if c != nil && c.File() != "" {
		what = cli.Visible(c.File())
	} else if c != nil {
		what += " (flags and environment, no file)"
	}
	verdict := "is valid"
	if len(f.Errors) > 0 {
		verdict = "is not valid"
	}
	if n := len(f.Warnings); n == 1 {
		verdict += ", with 1 warning"
	} else if n > 1 {
		verdict += fmt.Sprintf(", with %d warnings", n)
	}
	_, err := fmt.Fprintln(out, what, verdict)
	return err
}
