package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fleetJourney is what the reader does around the commands of the manual, which replace the words in capitals.
const fleetJourney = `
README
app=$(shoal user add app --group applications)
shoal sub -u app -P "$app" -i app -c -q 1 -t '#' --retain-handling never -E
test "$(shoal client list --all --user sensor-1 -o json | grep -c '"state"')" = 1

ISSUE
kill $(jobs -pr); wait
for node in shoal-cluster/*/; do
	cp shoal-cluster/users-ca.crt $node
	sed -i '/^authentication:/,+1d' $node/shoal.yaml
	cat keys.yaml >>$node/shoal.yaml
done
rm shoal-cluster/*/log
RESTART
until [ "$(grep -l 'msg=ready ' shoal-cluster/*/log | wc -l)" = 3 ]; do [ "$(jobs -pr | wc -l)" = 3 ]; sleep 0.05; done
shoal pub -u app -P "$app" -q 1 -t commands/sensor-3/valve -m open
for i in $(seq 10); do PUBLISH; done
test "$(shoal sub -u app -P "$app" -i app -c -q 1 -t '#' --retain-handling never -C 10 | grep -c 21.5)" = 10

if shoal sub -u sensor-1 -P "$secret" -i sensor-3 -c -t commands/sensor-1/x -E; then exit 1; fi
shoal sub --cert sensor-3.crt --key sensor-3.key -i sensor-3 -c -t commands/sensor-3/x -E

printf 'user,Client\npump-1,Acme\npump-2,Acme\n' >devices.csv
shoal user import devices.csv --dry-run | grep 'can neither publish nor subscribe'
IMPORT
shoal pub -u pump-2 -P "$(sed -n 's/^pump-2,//p' devices.secrets.csv | tr -d '\r')" -q 1 -t devices/pump-2/t -m 1
shoal rule list --group devices | grep 'devices/%u/#'

shoal health -o json >health.json || true
if grep -E 'messages_lost|queue_held|logins_refused|publishes_denied' health.json; then exit 1; fi
grep '"problems"' health.json

shoal user set sensor-3 --expires 2001-01-01
for i in 1 2 3; do if PUBLISH; then exit 1; fi; done
(shoal health || echo exit $?) >health.txt
grep 'end date has passed' health.txt
grep 'exit 3' health.txt
kill $(jobs -pr); wait
`

// TestFleetIdentities gives a fleet its users and certificates with the commands of the README and users.md.
//
//test:long
func TestFleetIdentities(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	// blocks returns the indented and the fenced blocks that follow a heading.
	blocks := func(page, heading string) (list []string) {
		text, err := os.ReadFile("../../../../" + page)
		must(t, err)
		_, section, _ := strings.Cut(string(text), heading+"\n")
		for _, m := range regexp.MustCompile("(?m)((?:^    .*\n)+)|^```yaml\n([^`]*)```").FindAllStringSubmatch(section, -1) {
			list = append(list, m[1]+m[2])
		}
		if list == nil {
			t.Fatalf("%s has no commands below %q", page, heading)
		}
		return list
	}
	serve := regexp.MustCompile(`.*shoal serve.*\n`)
	start := strings.ReplaceAll(blocks("README.md", "A secure cluster in five commands")[0], "localhost", unusedLoopback())
	recipe := blocks("docs/users.md", "## Certificates for devices")
	script := strings.NewReplacer(
		"README", start, "RESTART", serve.FindString(start),
		"ISSUE", recipe[0], "PUBLISH", strings.TrimSpace(recipe[2]), "IMPORT", blocks("docs/users.md", "## Import a fleet")[0],
	).Replace(fleetJourney)

	dir := t.TempDir()
	must(t, os.Symlink(program, filepath.Join(dir, "shoal")))
	must(t, os.WriteFile(filepath.Join(dir, "keys.yaml"), []byte(recipe[1]), 0o600))
	log, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	defer log.Close()
	shell := exec.Command("bash", "-xeuo", "pipefail", "-c", script)
	shell.Dir, shell.Stdout, shell.Stderr, shell.SysProcAttr = dir, log, log, &syscall.SysProcAttr{Setpgid: true}
	shell.Env = append(environment(), "PATH="+dir+":"+os.Getenv("PATH"))
	must(t, shell.Start())
	killAll := func() { syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	defer killAll()
	defer time.AfterFunc(5*patience, killAll).Stop()
	if err := shell.Wait(); err != nil {
		text, _ := os.ReadFile(log.Name())
		t.Fatalf("%v\n%s", err, text)
	}
}
