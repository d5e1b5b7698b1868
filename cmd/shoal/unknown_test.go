package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// executeLine returns the exit code of a command line, and all that it prints.
func executeLine(t *testing.T, root *cobra.Command, line string) (int, string) {
	t.Helper()
	var out strings.Builder
	root.SetOut(&out)
	root.SetErr(&out)
	return execute(t.Context(), root, strings.Fields(line)), out.String()
}

// TestWrongVerbs: in every group, a synonym, plural, singular or typo of a command is refused with that command as the
// suggestion. Flags and requests for help do not hide the error.
func TestWrongVerbs(t *testing.T) {
	t.Parallel()
	verbs := [][]string{
		{"edit", "change", "set", "update", "modify"}, {"remove", "delete", "rm", "del", "drop"},
		{"add", "create", "new"}, {"list", "ls"}, {"show", "get", "describe", "info"},
	}
	root, checked := rootCommand(), 0
	var visit func(group *cobra.Command)
	visit = func(group *cobra.Command) {
		for _, cmd := range group.Commands() {
			if cmd.Hidden {
				continue
			}
			name := cmd.Name()
			wrong := []string{strings.ToUpper(name), name + "s", strings.TrimSuffix(name, "s"), name[:1] + name}
			for _, same := range verbs {
				if slices.Contains(same, name) {
					wrong = append(wrong, same...)
				}
			}
			path := strings.TrimPrefix(group.CommandPath(), "shoal")
			for _, word := range wrong {
				if subcommand(group, word) != nil {
					continue
				}
				checked++
				for _, form := range []string{"%s %s", "%s %s site --max-age 1d", "%s --max-age 1d %s", "%s %s --help", "%s --help %s", "help %s %s"} {
					line := fmt.Sprintf(form, path, word)
					code, out := executeLine(t, root, line)
					meant, ok := strings.CutPrefix(out, fmt.Sprintf("shoal: unknown command %q for %q; did you mean ", word, group.CommandPath()))
					meant, _, _ = strings.Cut(meant, "?")
					if code != cli.ExitUsage || !ok || !slices.Contains(strings.Split(meant, ", or "), name) {
						t.Errorf("%s: exit code %d, want a suggestion of %s:\n%.200s", line, code, name, out)
					}
				}
			}
			visit(cmd)
		}
	}
	if visit(root); checked < 300 {
		t.Errorf("only %d wrong words were tried", checked)
	}
}

// TestSuggestions: what is suggested, if anything, where more than one word is wrong or no command means the same.
func TestSuggestions(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"users list": "user list", "histories ls": "history list", "histroy edit site": "history change", "list users": "user list",
		"delete user bob": "user remove", "nodes list": "cluster members", "acl add": "rule add", "passwd": "user passwd",
		"user delte bob": "remove", "cluster info": "status", "queue ls": "show", "queue purge": "cut", "rule show": "list",
		"client delete": "forget", "connector stop": "pause", "cluster drop n3": "drops, or remove", "hlep": "help",
		"--http-addr x history edit": "change", "history --watch edit site": "change", "history -h edit": "change",
		"user -f users.txt delete bob": "remove", "-h broker pubb": "pub",
		"unban": "shoal ban remove", "client unban": "shoal ban remove", "user unlock": "enable", "retained clear": "delete",
		"connector purge": "", "history clear": "", "restart": "", "user rename": "",
		"queue set": "", "session add": "", "help nothing": "", "man-page": "",
	} {
		code, out := executeLine(t, rootCommand(), line)
		_, meant, _ := strings.Cut(out, "; did you mean ")
		if meant, _, _ = strings.Cut(meant, "?"); code != cli.ExitUsage || !strings.Contains(out, "unknown command") || meant != want {
			t.Errorf("%s: exit code %d, want the suggestion %q:\n%.200s", line, code, want, out)
		}
	}
}

// TestKnownCommandsAreNotBlamed: help, completion and the errors about flags work for commands that exist.
func TestKnownCommandsAreNotBlamed(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"help": "Usage:", "help history": "Usage:", "help history change site": "Usage:", "help help": "Usage:", "history --help list": "Usage:",
		"-h broker pub --help": "Usage:", "user -f users.txt --help": "Usage:", "__complete history ch": "change", "__completeNoDesc hist": "history",
		"--json history list": "unknown flag: --json", "history --max-age 1d": "unknown flag: --max-age", "-c shoal.yaml": "flags follow a command",
	} {
		if _, out := executeLine(t, rootCommand(), line); !strings.Contains(out, want) || strings.Contains(out, "unknown command") {
			t.Errorf("%s: want %q:\n%.200s", line, want, out)
		}
	}
}
