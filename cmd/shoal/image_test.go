package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
	"github.com/shoalmq/shoal/storage"
)

// container returns the command that runs a program with the variables and the configuration that
// the Dockerfile in source gives. The directory root stands for /, and keeps /data. With mounted,
// a directory of the user's with these files hides /etc/shoal.
func container(t *testing.T, source, program, root string, mounted map[string]string, flags ...string) *exec.Cmd {
	t.Helper()
	inRoot := strings.NewReplacer("/data", root+"/data", "/etc/shoal", root+"/etc/shoal")
	dockerfile := string(read(t, source+"/deploy/Dockerfile"))
	files := mounted
	if m := regexp.MustCompile(`(?m)^COPY (deploy/\S+) /etc/shoal/(\S+)$`).FindStringSubmatch(dockerfile); m != nil && mounted == nil {
		files = map[string]string{m[2]: string(read(t, filepath.Join(source, m[1])))}
	}
	must(os.RemoveAll(root + "/etc"))
	for _, dir := range []string{"/etc/shoal", "/data", "/work"} {
		must(os.MkdirAll(root+dir, 0o700))
	}
	for name, text := range files {
		must(os.WriteFile(filepath.Join(root, "etc/shoal", name), []byte(inRoot.Replace(text)), 0o600))
	}
	cmd := exec.CommandContext(testContext(t), program, "serve", "--allow-anonymous", "--shards=1",
		"--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0")
	for _, flag := range flags {
		cmd.Args = append(cmd.Args, inRoot.Replace(flag))
	}
	cmd.Dir, cmd.Env = root+"/work", []string{} // as with docker run -w: ./data is not the volume
	for _, m := range regexp.MustCompile(`(?m)^ENV (\S+)$`).FindAllStringSubmatch(dockerfile, -1) {
		cmd.Env = append(cmd.Env, inRoot.Replace(m[1]))
	}
	return cmd
}

// whileServing calls use with the MQTT port of the node that cmd runs, and then stops the node.
func whileServing(t *testing.T, cmd *exec.Cmd, use func(port string)) {
	t.Helper()
	var said buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	must(cmd.Start())
	ended := make(chan struct{})
	go func() { cmd.Wait(); close(ended) }()
	defer func() { cmd.Process.Signal(syscall.SIGTERM); <-ended }()
	var ready []string
	eventually(t, "ready", &said, func() bool {
		select {
		case <-ended:
			t.Fatalf("%s ended:\n%s", cmd.Path, &said)
		default:
		}
		ready = readyLine.FindStringSubmatch(said.String())
		return ready != nil
	})
	use(ready[1])
}

// TestImageOpensVolumesOfReleases: today's image serves what the image of each release stored, and
// refuses only a node-id that is not the volume's.
//
//test:long
func TestImageOpensVolumesOfReleases(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, r := range releasetest.All {
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			whileServing(t, container(t, r.Source(t), r.Program(t), root, nil), func(port string) {
				if _, err := shoal(testContext(t), nil, "pub", "-p", port, "-q", "1", "-r", "-t", "a", "-m", "kept"); err != nil {
					t.Fatal(err)
				}
			})
			stored, err := storage.ReadIdentity(root + "/data")
			must(err)
			for name, mounted := range map[string]map[string]string{
				"the image's file":         nil,
				"a file of the user's":     {"shoal.yaml": "log-level: info"},
				"certificates but no file": {"tls.crt": ""},
			} {
				whileServing(t, container(t, "../..", program(t), root, mounted), func(port string) {
					if _, err := os.Stat(root + "/work/data"); err == nil {
						t.Fatalf("with %s: the node keeps its data outside the volume", name)
					}
					if got, err := shoal(testContext(t), nil, "sub", "-p", port, "-t", "a", "-C", "1"); got != "kept\n" {
						t.Errorf("with %s: got %q, %v", name, got, err)
					}
				})
			}
			said, err := container(t, "../..", program(t), root, nil, "--node-id=other").CombinedOutput()
			if want := `belongs to another node: "` + stored.NodeID + `", not "other"`; err == nil || !strings.Contains(string(said), want) {
				t.Errorf("with another node-id: %v, %s; want %s", err, said, want)
			}
		})
	}
}

// TestImageNamesNewVolume: the name does not depend on the container's host name.
func TestImageNamesNewVolume(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	whileServing(t, container(t, "../..", program(t), root, nil), func(string) {})
	if id, err := storage.ReadIdentity(root + "/data"); id.NodeID != "shoal" {
		t.Errorf("the volume belongs to %q, %v", id.NodeID, err)
	}
}
