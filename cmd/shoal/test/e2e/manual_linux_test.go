package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// notRecipes are the pages for developers, and the help texts that the program prints.
var notRecipes = []string{"architecture", "benchmarks", "conformance", "contributing", "performance", "commands"}

// TestManual types each command of each page for operators into a shell, on machines of that page's own.
// testdata/manual/README.md says what these have, and how to prepare them for a command.
func TestManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	pages, err := filepath.Glob("../../../../docs/*.md")
	must(t, err)
	pages = slices.DeleteFunc(pages, func(path string) bool { return filepath.Base(path) == "README.md" }) // only lists the others
	reference, err := filepath.Glob("../../../../docs/reference/*.md")
	must(t, err)
	unused, err := filepath.Glob("testdata/manual/pages/*")
	must(t, err)
	for _, path := range slices.Concat(pages, reference, []string{"../../../../README.md"}) {
		name := strings.TrimSuffix(filepath.Base(path), ".md")
		if slices.Contains(reference, path) {
			name = "reference-" + name
		}
		if slices.Contains(notRecipes, name) {
			continue
		}
		hooksFile := "testdata/manual/pages/" + name + ".sh"
		unused = slices.DeleteFunc(unused, func(file string) bool { return file == hooksFile })
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			page, err := os.ReadFile(path)
			must(t, err)
			hooks, err := os.ReadFile(hooksFile)
			if !errors.Is(err, fs.ErrNotExist) {
				must(t, err)
			}
			must(t, followPage(t, string(page), string(hooks)))
		})
	}
	if len(unused) > 0 {
		t.Errorf("no page belongs to %s", unused)
	}
	t.Run("path", followPath)
	t.Run("guide", followGuide)
}

// followPath is a newcomer who goes from the README to an alarm, in one shell and on one cluster.
func followPath(t *testing.T) {
	t.Parallel()
	read := func(path string) string { return readPage(t, path) }
	commands := func(page string) (texts []string) {
		all, err := commandsOfPage(page)
		must(t, err)
		for _, c := range all {
			if c.needs() == "" {
				texts = append(texts, c.text)
			}
		}
		return texts
	}
	// The tutorial tells those who come from the README where to go on.
	readme := read("../../../../README.md")
	skipped, tutorial, _ := strings.Cut(read("../../../../docs/quickstart.md"), "\n## See its chart\n")
	if got, want := commands(skipped), commands(readme); !slices.Equal(got, want) {
		t.Fatalf("the tutorial begins with\n%s\nbut the README has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	sections := strings.Split(readme+tutorial+read("../../../../docs/production.md")+read("../../../../docs/alarms.md"), "\n## ")
	sections = slices.DeleteFunc(sections, func(s string) bool { return strings.Contains(s, "skip it on the tutorial's cluster") })
	must(t, followPage(t, strings.Join(sections, "\n## "), read("testdata/manual/path.sh")+read("testdata/manual/pages/alarms.sh")))
}

func readPage(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// guidePages returns the names of the guide's pages, in the order of the manual's contents.
func guidePages(t *testing.T) (names []string) {
	contents, _, _ := strings.Cut(readPage(t, "../../../../docs/README.md"), "\n## Reference\n")
	for _, link := range regexp.MustCompile(`\]\(([\w-]+)\.md\)`).FindAllStringSubmatch(contents, -1) {
		names = append(names, link[1])
	}
	if len(names) < 20 {
		t.Fatalf("found only these pages of the guide: %s", names)
	}
	return names
}

// otherClusters are the pages of the guide that set up a cluster of their own, or replace the nodes of one.
var otherClusters = []string{"install", "kubernetes", "kubernetes-operations", "migration", "emqx", "backup", "upgrading", "nodes", "recovery"}

// followGuide is a reader who works through the guide in its order, in one shell and on one cluster of three machines.
// Of the tutorial, whose own cluster is on one machine, that reader takes the users and the connector.
func followGuide(t *testing.T) {
	t.Parallel()
	var text string
	for _, name := range guidePages(t) {
		page := readPage(t, "../../../../docs/"+name+".md")
		if name == "quickstart" {
			sections := slices.DeleteFunc(strings.Split(page, "\n## "), func(s string) bool { return !addsName.MatchString(s) })
			page = "`" + sourceEnv + "`\n## " + strings.Join(sections, "\n## ")
		}
		if !slices.Contains(otherClusters, name) {
			text += page + "\n"
		}
	}
	must(t, followPage(t, text, readPage(t, "testdata/manual/guide.sh")))
}

// addsName matches a command that adds something with a name. Its groups are the variable that gets the secret, if any, and what is added.
var addsName = regexp.MustCompile(`(?:(\w+)=\$\()?shoal ((?:user|connector|history) add \S+?)[ )\n]`)

// TestGuideAddsEachNameOnce: adding a name again fails. A variable is the only copy of a user's secret, so no later page may assign to it.
func TestGuideAddsEachNameOnce(t *testing.T) {
	t.Parallel()
	firstPage := map[string]string{}
	for _, name := range guidePages(t) {
		all, err := commandsOfPage(readPage(t, "../../../../docs/"+name+".md"))
		must(t, err)
		for _, c := range slices.DeleteFunc(all, func(c typedCommand) bool { return c.needs() != "" }) {
			for _, m := range addsName.FindAllStringSubmatch(c.text+"\n", -1) {
				for _, taken := range m[1:] {
					if first := firstPage[taken]; first != "" && taken != "" {
						t.Errorf("%s.md has %q, as %s.md has: use another name", name, taken, first)
					} else {
						firstPage[taken] = name
					}
				}
			}
		}
	}
}

// TestWrongManualFails plants the mistakes that TestManual is there to find.
func TestWrongManualFails(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for block, want := range map[string]string{
		"    shoal version --wrong && true\n    true":              "--wrong",
		"    shoal version --wrong | cat":                          "--wrong",
		"    for flag in --wrong ''; do shoal version $flag; done": "--wrong",
		"    echo 1    # prints 2":                                 "the page says that it prints 2",
		"    shoal init 10.0.0.1\n    shoal health":                "127.0.0.1:18083",
		"```crontab\n30 2 * * * shoal version\n```":                "shoal: not found",
	} {
		var failure *stepFailure
		if err := followPage(t, "\n"+block+"\n", "#: start\ntrue\n"); !errors.As(err, &failure) || !strings.Contains(failure.output, want) {
			t.Errorf("%s\ngives %v, want a failure with %q", block, err, want)
		}
	}
}

// manualStep is a command of a page, or a hook.
type manualStep struct{ title, shell string }

type stepFailure struct{ title, output, logs string }

func (f *stepFailure) Error() string {
	return fmt.Sprintf("this has failed, or has not ended: %s\n%s\n%s", f.title, f.output, f.logs)
}

var saysPrints = regexp.MustCompile(`# prints (\d\S*)$`)

// followPage runs the commands of a page between their hooks.
func followPage(t *testing.T, page, hooksText string) error {
	all, err := commandsOfPage(page)
	if err != nil {
		return err
	}
	hooks := strings.Split("\n"+hooksText, "\n#: ")[1:]
	// take returns the first hook of a kind whose text the command has. Each hook runs once, in a subshell, so that it
	// gives the page no variables.
	take := func(kind, command string) []manualStep {
		for i, hook := range hooks {
			title, body, _ := strings.Cut(hook, "\n")
			if k, text, _ := strings.Cut(title, " "); k == kind && strings.Contains(command, text) {
				hooks = slices.Delete(hooks, i, i+1)
				return []manualStep{{"#: " + title, "(\n. /manual/reader.sh\n" + body + "\n)"}}
			}
		}
		return nil
	}
	if !strings.Contains(hooksText, "#: start\n") {
		hooks = append(hooks, "start\nnew_cluster")
	}
	steps, hasBlocks := take("start", ""), false
	for _, c := range all {
		title := fmt.Sprintf("block %d: %s", c.block, c.text)
		if product := c.needs(); product != "" {
			t.Logf("not run, needs %s: %s", product, title)
			continue
		}
		hasBlocks = hasBlocks || c.block > 0
		steps = append(steps, take("before", c.text)...)
		shell, after := c.shell, take("after", c.text)
		if hook := take("type", c.text); hook != nil {
			shell = fmt.Sprintf("%s | SHELL=/bin/bash script -qec %s /dev/null", hook[0].shell, shellQuote("set -e; "+shell))
		}
		if hook := take("interrupt", c.text); hook != nil {
			shell = fmt.Sprintf("set -m; {\n%s\n} & set +m", shell)
			after = slices.Concat(hook, []manualStep{{"interrupt it", "kill -INT -- -$!; wait $! || true"}}, after)
		} else if hook := take("refused", c.text); hook != nil {
			shell, after = fmt.Sprintf("{\n%s\n} && exit 1; code=$?", shell), append(hook, after...)
		} else if m := saysPrints.FindStringSubmatch(c.text); m != nil {
			check := fmt.Sprintf(`test "$(cat $output)" = %s || { echo the page says that it prints %[1]s; false; }`, shellQuote(m[1]))
			after = append(after, manualStep{"compare its output", check})
		}
		steps = append(steps, manualStep{title, fmt.Sprintf("output=/manual/%d.out\n%s", len(steps), shell)})
		steps = append(steps, after...)
	}
	if len(hooks) > 0 {
		return fmt.Errorf("no command fits the hook #: %s", hooks[0])
	} else if !hasBlocks {
		return nil
	}
	dir := manualFolder(t)
	must(t, os.WriteFile(filepath.Join(dir, "page.md"), []byte(page), 0o644))
	if strings.Contains(hooksText, "/opt/released") {
		must(t, os.Symlink(releasetest.Latest().Program(t), filepath.Join(dir, "opt/released")))
	}
	return runSteps(t, dir, steps)
}

// manualFolder returns the folder that all machines of a page have as /manual.
func manualFolder(t *testing.T) string {
	if os.Getuid() != 0 {
		unavailable(t, "the machines of the manual need root")
	}
	for _, tool := range []string{"ip", "curl", "jq", "openssl", "psql", "systemd-analyze", "mosquitto_sub", "mosquitto_passwd"} {
		if _, err := exec.LookPath(tool); err != nil {
			unavailable(t, "no %s: .ci/setup installs it", tool)
		}
	}
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/manual")))
	must(t, os.Mkdir(filepath.Join(dir, "opt"), 0o755))
	self, err := os.Executable()
	must(t, err)
	for name, path := range map[string]string{"opt/shoal": program, "opt/e2e": self, "deploy": "../../../../deploy", "install.md": "../../../../docs/install.md"} {
		path, err := filepath.Abs(path)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(dir, name)))
	}
	return dir
}

// runSteps runs them in one shell, up to the first that fails. Its namespaces take all processes, mounts and addresses with them.
func runSteps(t *testing.T, dir string, steps []manualStep) error {
	script := "set -euo pipefail\n"
	for i, s := range steps {
		// set -e alone would overlook the failure of a in "a && b".
		script += fmt.Sprintf("{\n%s\n} >/manual/%d.out 2>/manual/%[2]d.err\ntest $? = 0\necho done\n", s.shell, i)
	}
	must(t, os.WriteFile(filepath.Join(dir, "steps.sh"), []byte(script), 0o644))
	var logs strings.Builder
	site := exec.Command("bash", "site.sh")
	site.Dir, site.Env, site.Stderr = dir, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, &logs
	site.SysProcAttr = endWithParent()
	site.SysProcAttr.Cloneflags, site.SysProcAttr.Unshareflags = syscall.CLONE_NEWPID|syscall.CLONE_NEWNET, syscall.CLONE_NEWNS
	progress, err := site.StdoutPipe()
	must(t, err)
	if err = site.Start(); errors.Is(err, syscall.EPERM) {
		unavailable(t, "root may not create namespaces here: %v", err)
	}
	must(t, err)
	tails := func(pattern string) (text string) {
		files, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, file := range files {
			data, _ := os.ReadFile(file)
			text += string(data[max(0, len(data)-2000):])
		}
		return text
	}
	lines := bufio.NewScanner(progress)
	for i, s := range steps {
		began, limit := time.Now(), time.AfterFunc(3*patience, func() { site.Process.Kill() })
		isDone := lines.Scan()
		limit.Stop()
		if !isDone {
			site.Wait()
			return &stepFailure{s.title, tails(fmt.Sprint(i, ".???")), logs.String() + tails("*.journal")}
		}
		t.Logf("%s (%.1f s)\n%s", s.title, time.Since(began).Seconds(), tails(fmt.Sprint(i, ".???")))
	}
	return site.Wait()
}
