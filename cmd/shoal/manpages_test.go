package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestManPages: groff shows the help and the flags of each command as they are written, without a warning.
func TestManPages(t *testing.T) {
	groff := targettest.Tool(t, "groff")
	t.Parallel()
	withHardText := func() *cobra.Command {
		root := rootCommand()
		root.AddCommand(&cobra.Command{
			Use: "hard", Short: `.a "b"`, Long: "one\n.SH two\n'three' \\fB `x` ~^ µs …\n\n  a  table", Example: "  shoal -t 'a/#'",
			Run: func(*cobra.Command, []string) {},
		})
		return root
	}
	dir := filepath.Join(t.TempDir(), "man1")
	if code := execute(t.Context(), withHardText(), []string{"man-pages", dir}); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	manName := func(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		var warnings strings.Builder
		show := exec.Command(groff, "-man", "-ww", "-Tutf8", "-P-cbou", "-rLL=2000n", filepath.Join(dir, manName(cmd)+".1"))
		show.Stderr = &warnings
		out, err := show.Output()
		if err != nil || warnings.Len() > 0 {
			t.Errorf("%s: %v: %s", manName(cmd), err, &warnings)
		}
		want := []string{cmd.Short, cmd.Long, cmd.Example}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, usage := pflag.UnquoteUsage(f); !f.Hidden {
				want = append(want, "--"+f.Name, usage)
			}
		})
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				want = append(want, manName(sub)+"(1)")
				check(sub)
			}
		}
		page := words(string(out))
		for _, text := range want {
			if !strings.Contains(page, words(text)) {
				t.Errorf("%s lacks %q", manName(cmd), text)
			}
		}
	}
	check(withHardText())
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	for shell, want := range map[string]string{
		"bash": "-F __start_shoal shoal", "zsh": "#compdef shoal", "fish": "complete -c shoal", "powershell": "Register-ArgumentCompleter",
	} {
		for flag, plain := range map[string]bool{"--no-descriptions=false": false, "--no-descriptions": true} {
			out, err := shoal(t.Context(), nil, "completion", shell, flag)
			if err != nil || !strings.Contains(out, want) || strings.Contains(out, cobra.ShellCompNoDescRequestCmd) != plain {
				t.Errorf("%s %s: %v: %.200s", shell, flag, err, out)
			}
		}
	}
	if out, err := shoal(t.Context(), nil, "completion", "csh"); cli.ExitCode(err) != cli.ExitUsage || out != "" {
		t.Errorf("csh: %v: %s", err, out)
	}
}
