package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// unusedLoopback returns an address whose ports are all free, because nobody else uses it.
func unusedLoopback() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 1+rand.IntN(250))
}

// TestSeeThePlant runs the commands of that section of docs/console.md on the tutorial's cluster, and follows its link in a
// browser, as the user that they add. The statistics of docs/history.md must have their readings in local shifts.
func TestSeeThePlant(t *testing.T) {
	skipIfShort(t)
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(t, "no chromium: apt-get install chromium")
	}
	host, dir := unusedLoopback(), t.TempDir()
	section := func(page, title string) string {
		text, err := os.ReadFile("../../../../docs/" + page)
		must(t, err)
		_, rest, _ := strings.Cut(string(text), "\n## "+title+"\n")
		rest, _, _ = strings.Cut(rest, "\n#")
		return strings.ReplaceAll(rest, "localhost", host)
	}
	journey, script := section("console.md", "See the plant"), ""
	stats := regexp.MustCompile(`\n    shoal history stats .*`).FindString(section("history.md", "Query"))
	for _, line := range regexp.MustCompile(`(?m)^    (.*)$`).FindAllStringSubmatch(section("quickstart.md", "Start a cluster")+journey+stats, -1) {
		script += line[1] + "\n"
	}
	read := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		return string(text)
	}
	must(t, os.Symlink(program, filepath.Join(dir, "shoal")))
	shell := exec.Command("bash", "-euo", "pipefail", "-c", "exec >out 2>log\n"+script)
	shell.Dir, shell.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	shell.Env = append(environment(), "PATH="+dir+":"+os.Getenv("PATH"), "TZ=America/Chicago")
	must(t, shell.Start())
	killAll := func() { syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) } // the nodes outlast the shell
	defer killAll()
	defer time.AfterFunc(10*patience, killAll).Stop()
	if err := shell.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, read("log"))
	}
	out := read("out")
	if !regexp.MustCompile(`devices/sensor-6/temp +\S+T(06|14|22):00:00-0[56]:00 +\d+ +\d+ +[\d.]+ +75\n`).MatchString(out) {
		t.Errorf("the statistics lack a shift of Chicago:\n%s", out)
	}
	before, _, _ := strings.Cut(out, "TOPIC ")
	words := strings.Fields(before)

	p := &consolePage{openPage(t, chromium, "about:blank")}
	p.resize(1280, 800)
	p.do("Security.setIgnoreCertificateErrors", map[string]any{"ignore": true}, nil)
	p.open(regexp.MustCompile(`<(https://.*#/readings.*?)>`).FindStringSubmatch(journey)[1])
	p.watch()
	p.fill("User", "wall")
	p.fill("Password", words[len(words)-1])
	p.tick("Stay logged in, as on a wall screen")
	p.click("Log in")
	p.shows(".counts", "3 topics")
	p.click("Columns and limits…")
	p.enter("Upper limit of value", "70")
	p.click("Apply")
	p.shows("tbody tr.alarm", "devices/sensor-6/temp")
	p.click("Wall view")
	p.reload()
	p.find("the marked value", `document.querySelector(".wall a.value.alarm")`, "it.click()")
	if readings := p.exported().count(); readings != 3 {
		t.Errorf("the chart has %d readings, want 3", readings)
	}
	p.visit("#/devices/sensor-6")
	p.shows(".page", "Hall 7, bay 6")
	p.shows(".some-readings", "75")
	p.click("Overview")
	p.shows(".tiles", "0 of 3 online")
	p.checkFaults()
}
