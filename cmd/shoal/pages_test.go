package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// pagesDir has all pages of the documentation.
const pagesDir = "../.."

// pages returns the text of every page in Markdown, by its path from pagesDir.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(pagesDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if hidden := strings.HasPrefix(d.Name(), ".") && d.Name() != ".."; d.IsDir() && (hidden || d.Name() == "node_modules" || d.Name() == "data") {
			return filepath.SkipDir
		}
		if name, err := filepath.Rel(pagesDir, path); err == nil && filepath.Ext(name) == ".md" {
			all[name] = string(read(t, path))
		}
		return nil
	})
	if err != nil || len(all) < 15 {
		t.Fatalf("found %d pages: %v", len(all), err)
	}
	return all
}

// joinPages returns the text of some pages of the manual.
func joinPages(t *testing.T, names ...string) string {
	t.Helper()
	var text []byte
	for _, name := range names {
		text = append(text, read(t, filepath.Join(pagesDir, "docs", name+".md"))...)
	}
	return string(text)
}

var (
	markdownLink   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	markdownTitle  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor    = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
	fencedBlock    = regexp.MustCompile("(?ms)^```.*?^```$")
	commandInPage  = regexp.MustCompile(`(?:^ +(?:\./|bin/)?|-- /|\bdo |\| |&& )shoal ([a-z].*)`)
	commandSpan    = regexp.MustCompile("`(shoal [^`]+)`")
	testCommand    = regexp.MustCompile(`go test [^\n` + "`" + `]*-run[ =]'?([^' ]+)'?[^\n` + "`" + `]* (\./[\w/]+)`)
	measureCommand = regexp.MustCompile(`make bench MEASURE=(?:'([^']+)'|(\w+))`)
	declaredTest   = regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	promiseOfTable = regexp.MustCompile("(?m)^\\| .* \\| `(Test\\w+)` \\|$")
)

// anchors returns the anchors that GitHub gives to the titles of a page.
func anchors(page string) []string {
	var all []string
	for _, title := range markdownTitle.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title[1]), ""), " ", "-"))
	}
	return all
}

// TestLinks: each link within the repository leads to a file that exists, and to a title of it.
//
//test:norace
func TestLinks(t *testing.T) {
	t.Parallel()
	all, found := pages(t), 0
	for name, page := range all {
		for _, link := range markdownLink.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
			target, anchor, _ := strings.Cut(link[1], "#")
			if strings.Contains(target, ":") {
				continue // another host
			}
			found++
			path := name
			if target != "" {
				path = filepath.Join(filepath.Dir(name), target)
			}
			if _, err := os.Stat(filepath.Join(pagesDir, path)); err != nil {
				t.Errorf("%s links to %s, which does not exist", name, link[1])
			} else if anchor != "" && !slices.Contains(anchors(all[path]), anchor) {
				t.Errorf("%s links to %s, but %s has no such title", name, link[1], path)
			}
		}
	}
	if found < 50 {
		t.Errorf("found only %d links: does the pattern still fit?", found)
	}
}

// TestPrintedPagesStay: programs, alerts and charts of releases send people to these pages and titles.
func TestPrintedPagesStay(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for _, printed := range strings.Fields(`acl.md alarms.md api.md configuration.md connectors.md history.md install.md
		kubernetes.md#a-lost-host kubernetes.md#fewer-nodes kubernetes.md#add-nodes-automatically kubernetes.md#renew-certificates
		limits.md#sizing metrics.md migration.md#bridges monitoring.md operations.md security.md sizing.md users.md`) {
		name, anchor, _ := strings.Cut(printed, "#")
		if page := all["docs/"+name]; page == "" || anchor != "" && !slices.Contains(anchors(page), anchor) {
			t.Errorf("docs/%s is gone", printed)
		}
	}
}

// TestEveryPageIsListed: docs/README.md lists each page, so that readers can find it.
func TestEveryPageIsListed(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for name := range all {
		page, isManual := strings.CutPrefix(name, "docs/")
		if isManual && page != "README.md" && !strings.Contains(all["docs/README.md"], "]("+page+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}

// TestCommandsOfPages: the program has each command and flag that the pages show.
//
//test:norace
func TestCommandsOfPages(t *testing.T) {
	t.Parallel()
	found := 0
	for name, page := range pages(t) {
		if name == "docs/configuration.md" || name == "docs/roadmap.md" {
			continue // written by the program; has commands that are to come
		}
		for _, line := range append(blockLines(page), codeSpans(page)...) {
			m := commandInPage.FindStringSubmatch(line)
			if m == nil {
				continue
			}
			found++
			if problem := checkCommand(m[1]); problem != "" {
				t.Errorf("%s: %s: %s", name, strings.TrimSpace(line), problem)
			}
		}
	}
	if found < 20 {
		t.Errorf("found only %d commands: does the pattern still fit?", found)
	}
}

// blockLines returns the lines of a page's indented blocks. A line that ends with a backslash
// includes the next one.
func blockLines(page string) []string {
	page = strings.ReplaceAll(fencedBlock.ReplaceAllString(page, ""), "\\\n", " ")
	var lines []string
	for _, line := range strings.Split(page, "\n") {
		if strings.HasPrefix(line, "    ") {
			lines = append(lines, line)
		}
	}
	return lines
}

// codeSpans returns the commands within sentences and tables, as lines of a block.
func codeSpans(page string) []string {
	var lines []string
	for _, span := range commandSpan.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		lines = append(lines, "    "+span[1])
	}
	return lines
}

// checkCommand returns what is wrong with a command line, "" if nothing is.
func checkCommand(line string) string {
	line, _, _ = strings.Cut(line, " #")
	line, _, _ = strings.Cut(line, " |")
	line, _, _ = strings.Cut(line, "; ")
	args := strings.Fields(strings.TrimSuffix(line, "'"))
	cmd, rest, err := rootCommand().Find(args)
	if err != nil || !cmd.HasParent() {
		return "no such command"
	}
	return checkFlags(cmd, rest)
}

func checkFlags(cmd *cobra.Command, args []string) string {
	cmd.InheritedFlags() // adds them
	for _, arg := range args {
		name, _, _ := strings.Cut(strings.Trim(arg, "[]"), "=")
		long, isLong := strings.CutPrefix(name, "--")
		switch {
		case isLong && long != "" && long != "help" && cmd.Flags().Lookup(long) == nil:
			return "no flag " + name
		case !isLong && len(name) == 2 && name[0] == '-' && cmd.Flags().ShorthandLookup(name[1:]) == nil:
			return "no flag " + name
		}
	}
	return ""
}

// TestMeasurementsOfPages: each measurement that a page tells people to run exists.
//
//test:norace
func TestMeasurementsOfPages(t *testing.T) {
	t.Parallel()
	var source []byte
	for _, dir := range []string{"cluster", "cmd/shoal/test/e2e", "cmd/shoal/test/scenario"} {
		files, _ := filepath.Glob(filepath.Join(pagesDir, dir, "*_test.go"))
		for _, file := range files {
			source = append(source, read(t, file)...)
		}
	}
	found := 0
	for name, page := range pages(t) {
		for _, m := range measureCommand.FindAllStringSubmatch(page, -1) {
			for _, word := range strings.Fields(m[1] + m[2]) {
				found++
				if first, _, _ := strings.Cut(word, "/"); first != "list" && !bytes.Contains(source, []byte("\nfunc BenchmarkMeasure"+first+"(")) {
					t.Errorf("%s: %s: there is no measurement %s", name, m[0], first)
				}
			}
		}
	}
	if found < 10 {
		t.Errorf("found only %d measurements: does the pattern still fit?", found)
	}
}

// TestTestsOfPages: each test that a page tells people to run exists.
//
//test:norace
func TestTestsOfPages(t *testing.T) {
	t.Parallel()
	tests := map[string][]string{} // by directory
	in := func(dir string) []string {
		if _, known := tests[dir]; !known {
			files, _ := filepath.Glob(filepath.Join(pagesDir, dir, "*_test.go"))
			tests[dir] = []string{}
			for _, file := range files {
				for _, m := range declaredTest.FindAllStringSubmatch(string(read(t, file)), -1) {
					tests[dir] = append(tests[dir], m[1])
				}
			}
		}
		return tests[dir]
	}
	found := 0
	for name, page := range pages(t) {
		for _, m := range testCommand.FindAllStringSubmatch(page, -1) {
			pattern, _, _ := strings.Cut(strings.ReplaceAll(m[1], `\|`, "|"), "/") // a table needs the backslash
			if pattern == "^$" || pattern == "XXX" {
				continue // benchmarks only
			}
			found++
			if !slices.ContainsFunc(in(m[2]), regexp.MustCompile(pattern).MatchString) {
				t.Errorf("%s: %s: no test has this name", name, m[0])
			}
		}
	}
	promises := promiseOfTable.FindAllStringSubmatch(pages(t)["README.md"], -1)
	for _, m := range promises {
		if !slices.Contains(slices.Concat(in("cmd/shoal/test/e2e"), in("cmd/shoal/test/sim")), m[1]) {
			t.Errorf("README.md: there is no test %s", m[1])
		}
	}
	if found < 3 || len(promises) < 7 {
		t.Errorf("found only %d commands and %d promises: do the patterns still fit?", found, len(promises))
	}
}
