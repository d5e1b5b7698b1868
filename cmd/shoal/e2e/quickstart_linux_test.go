package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestQuickStart runs the commands for three machines in docs/quickstart.md. Three addresses
// of loopback are the machines, and scp copies to directories with their names.
//
//test:long
func TestQuickStart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	page, err := os.ReadFile("../../../docs/quickstart.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Three machines\n")
	section, _, _ = strings.Cut(section, "\n## ")
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250)) // nobody else uses it
	section = strings.ReplaceAll(section, "10.0.0.", network)
	section = strings.NewReplacer("add ann", "add ann --stdin <<<secret", "PASSWORD", "secret").Replace(section)
	blocks := regexp.MustCompile(`(?m)(?:^    .*\n)+`).FindAllString(section, -1)
	if len(blocks) != 3 {
		t.Fatalf("the section has %d blocks, not 3", len(blocks))
	}

	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "bin"), 0o755))
	must(t, os.Symlink(program, filepath.Join(dir, "bin/shoal")))
	run := func(dir, script string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "bash", "-euc", "make() { :; }\nscp() { cp \"${@:1:$#-1}\" \"${@: -1:1}\"; }\n"+script)
		cmd.Dir, cmd.Env = dir, environment()
		return cmd
	}
	finish := func(script string) {
		t.Helper()
		if out, err := run(dir, script).CombinedOutput(); err != nil {
			t.Fatalf("%s%v\n%s", script, err, out)
		}
	}
	for i := range 3 {
		must(t, os.Mkdir(filepath.Join(dir, fmt.Sprint(network, i+1, ":")), 0o755)) // where scp copies to
	}
	finish(blocks[0])
	for i := range 3 {
		host := fmt.Sprint(network, i+1)
		// exec, so that the end of the test ends the node and not only the shell.
		script := strings.NewReplacer("HOST="+network+"1", "HOST="+host, "./shoal serve", "exec ./shoal serve").Replace(blocks[1])
		cmd := run(filepath.Join(dir, host+":"), script)
		cmd.Env = append(cmd.Env, "SHOAL_HTTP_ADDR="+host+":18083", fmt.Sprint("SHOAL_NODE_ID=machine-", i+1)) // by default the host name
		log, err := os.Create(filepath.Join(dir, host+".log"))
		must(t, err)
		cmd.Stdout, cmd.Stderr = log, log
		must(t, cmd.Start())
		t.Cleanup(func() {
			cmd.Process.Kill()
			cmd.Wait()
			if text, _ := os.ReadFile(log.Name()); t.Failed() {
				t.Logf("%s:\n%s", host, text)
			}
			log.Close()
		})
	}
	for i := range 3 { // the commands go to all of them
		eventually(t, fmt.Sprint("node ", i+1), func() error {
			return run(dir, fmt.Sprint("bin/shoal pub -h ", network, i+1, " -p 8883 --cafile secrets/ca.crt -u ann -P secret -q 1 -t t -n")).Run()
		})
	}
	finish(blocks[2])
}
