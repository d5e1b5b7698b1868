package nodecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

// ManPages is used to build packages.
func ManPages() *cobra.Command {
	return &cobra.Command{
		Use: "man-pages DIR", Short: "Write a man page for each command", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writeManPages(args[0], cmd.Root())
		},
	}
}

// writeManPages writes the pages of a command and of all below it.
func writeManPages(dir string, cmd *cobra.Command) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeManPages(dir, sub); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, manName(cmd)+".1"), []byte(manPage(cmd)), 0o644)
}

func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// manPage returns the help of a command with the macros of man(7). It has no date, so that a release
// can be built again with the same result.
//
// cobra/doc is not used because it does not escape - and '. groff 1.23 shows them as typographic
// signs, so that 29 of 30 lines of examples could not be pasted into a shell.
func manPage(cmd *cobra.Command) string {
	cmd.InitDefaultHelpFlag()
	var page strings.Builder
	fmt.Fprintf(&page, ".TH %s 1 \"\" \"Shoal %s\" \"Shoal Manual\"\n.ad l\n.nh\n", roff(strings.ToUpper(manName(cmd))), roff(buildinfo.Version()))
	fmt.Fprintf(&page, ".SH NAME\n%s \\- %s\n", roff(manName(cmd)), roff(cmd.Short))
	fmt.Fprintf(&page, ".SH SYNOPSIS\n%s\n", roff(cmd.UseLine()))
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&page, ".br\n%s COMMAND\n", roff(cmd.CommandPath()))
	}
	writeManText(&page, "DESCRIPTION", cmd.Long)
	if cmd.HasAvailableSubCommands() {
		page.WriteString(".SH COMMANDS\n")
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			fmt.Fprintf(&page, ".TP\n.BR %s (1)\n%s\n", roff(manName(sub)), roff(sub.Short))
		}
	}
	page.WriteString(".SH OPTIONS\n")
	for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
		flags.VisitAll(func(f *pflag.Flag) { writeManFlag(&page, f) })
	}
	writeManText(&page, "EXAMPLES", cmd.Example)
	if !cmd.HasParent() || cmd.Flags().Lookup(config.FileFlag) != nil {
		page.WriteString(".SH FILES\n.TP\n/etc/shoal/shoal.yaml\nthe configuration of the systemd unit\n.TP\n/var/lib/shoal\nits data directory\n")
	}
	if cmd.HasParent() {
		fmt.Fprintf(&page, ".SH SEE ALSO\n.BR %s (1)\n", roff(manName(cmd.Parent())))
	}
	return page.String()
}

// writeManText writes a section, if there is text. Paragraphs with indented lines keep their layout.
func writeManText(page *strings.Builder, title, text string) {
	if text == "" {
		return
	}
	fmt.Fprintf(page, ".SH %s\n", title)
	for i, paragraph := range strings.Split(strings.Trim(text, "\n"), "\n\n") {
		if i > 0 {
			page.WriteString(".PP\n")
		}
		if strings.Contains("\n"+paragraph, "\n ") {
			fmt.Fprintf(page, ".nf\n%s\n.fi\n", roff(paragraph))
		} else {
			fmt.Fprintln(page, roff(paragraph))
		}
	}
}

// writeManFlag lets pflag format the flag, so that the page agrees with --help.
func writeManFlag(page *strings.Builder, f *pflag.Flag) {
	if f.Hidden {
		return
	}
	alone := pflag.NewFlagSet("", pflag.ContinueOnError)
	alone.AddFlag(f)
	names, usage, _ := strings.Cut(strings.TrimSpace(alone.FlagUsages()), "  ")
	fmt.Fprintf(page, ".TP\n\\fB%s\\fR\n%s\n", roff(names), roff(strings.Join(strings.Fields(usage), " ")))
	if details := config.Details(f); details != "" {
		fmt.Fprintf(page, ".br\n%s.\n", roff(details))
	}
}

// roff escapes text, so that it is shown as it is and can be pasted into a shell.
func roff(text string) string {
	var b strings.Builder
	for i, r := range text {
		switch name, isSpecial := roffNames[r]; {
		case isSpecial:
			b.WriteString(name)
		case r > unicode.MaxASCII:
			fmt.Fprintf(&b, `\[u%04X]`, r)
		case r == '.' && (i == 0 || text[i-1] == '\n'):
			b.WriteString(`\&.`)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

var roffNames = map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '"': `\(dq`, '`': `\(ga`, '~': `\(ti`, '^': `\(ha`}
