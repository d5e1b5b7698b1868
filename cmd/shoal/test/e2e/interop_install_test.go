package e2e

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// smallJVM makes a short-lived JVM start with little processor time.
var smallJVM = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xmx256m"}

var npmInstall = []string{"npm", "install", "--ignore-scripts", "--no-package-lock", "--no-audit", "--no-fund", "--no-update-notifier"}

// launcher is the command that runs an installed program.
type launcher struct{ args, env []string }

// requireTools fails the test unless all these programs are on PATH.
func requireTools(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("%s is not on PATH: install it, or choose other programs with INTEROP", name)
		}
	}
}

// interopSource returns the absolute path of a file or folder in testdata/interop.
func interopSource(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("testdata/interop", name))
	must(t, err)
	return path
}

// installCached copies parts of the folder source into the user's cache, runs commands there,
// and returns that folder. It does nothing if the parts and the commands are as last time.
func installCached(t *testing.T, source string, parts []string, commands ...[]string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	dir := filepath.Join(cache, "shoal-interop", filepath.Base(source))
	files := readParts(t, source, parts)
	sum := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, commands, files))) // fmt sorts the keys of a map
	stamp := filepath.Join(dir, ".installed")
	if old, _ := os.ReadFile(stamp); string(old) == sum {
		return dir
	}
	t.Logf("installing into %s", dir)
	must(t, os.RemoveAll(dir))
	for name, data := range files {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, os.WriteFile(path, data, 0o644))
	}
	for _, args := range commands {
		requireTools(t, args[0])
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	must(t, os.WriteFile(stamp, []byte(sum), 0o644))
	return dir
}

// readParts reads files and folders below source, and returns the files by relative name.
func readParts(t *testing.T, source string, parts []string) map[string][]byte {
	files, root := map[string][]byte{}, os.DirFS(source)
	for _, part := range parts {
		must(t, fs.WalkDir(root, part, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				files[name], err = fs.ReadFile(root, name)
			}
			return err
		}))
	}
	return files
}

// installModules installs the packages of testdata/interop/NAME, and returns node_modules.
func installModules(t *testing.T, name string) string {
	requireTools(t, "node")
	return filepath.Join(installCached(t, interopSource(t, name), []string{"package.json"}, npmInstall), "node_modules")
}

func installScript(name, script string) func(*testing.T) launcher {
	return func(t *testing.T) launcher {
		return launcher{[]string{"node", interopSource(t, name+"/"+script)}, []string{"NODE_PATH=" + installModules(t, name)}}
	}
}

func installNodeRED(settings string) func(*testing.T) launcher {
	return func(t *testing.T) launcher {
		red := filepath.Join(installModules(t, "node-red"), "node-red", "red.js")
		return launcher{args: []string{"node", red, "--no-telemetry", "--userDir", ".", "--settings", interopSource(t, "node-red/"+settings)}}
	}
}

func installPython(script string) func(*testing.T) launcher {
	return func(t *testing.T) launcher {
		requireTools(t, "python3")
		dir := installCached(t, interopSource(t, "python"), []string{"requirements.txt"},
			[]string{"python3", "-m", "pip", "install", "--disable-pip-version-check", "--target=lib", "--requirement=requirements.txt"})
		return launcher{[]string{"python3", "-B", interopSource(t, "python/"+script)}, []string{"PYTHONPATH=" + filepath.Join(dir, "lib")}}
	}
}

func installLibmosquitto(t *testing.T) launcher {
	if _, err := os.Stat("/usr/include/mosquitto.h"); err != nil {
		t.Fatalf("%v: apt-get install libmosquitto-dev, or choose other programs with INTEROP", err)
	}
	dir := installCached(t, interopSource(t, "libmosquitto"), []string{"reconnect.c"}, []string{"cc", "-std=gnu23", "-o", "reconnect", "reconnect.c", "-lmosquitto", "-lpthread"})
	return launcher{args: []string{filepath.Join(dir, "reconnect")}}
}

// installMaven builds a project, runs more commands, and returns the folder "target".
func installMaven(t *testing.T, source string, more ...[]string) string {
	requireTools(t, "java", "javac")
	commands := append([][]string{{"mvn", "--batch-mode", "--quiet", "package"}}, more...)
	return filepath.Join(installCached(t, source, []string{"pom.xml", "src"}, commands...), "target")
}

func javaCommand(args ...string) launcher {
	return launcher{args: slices.Concat([]string{"java"}, smallJVM, args)}
}

// installJava builds the project testdata/interop/NAME. args are a class and its arguments.
func installJava(name string, args ...string) func(*testing.T) launcher {
	return func(t *testing.T) launcher {
		target := installMaven(t, interopSource(t, name))
		return javaCommand(append([]string{"-cp", fmt.Sprintf("%s/classes%c%[1]s/dependency/*", target, os.PathListSeparator)}, args...)...)
	}
}

// installSpring also makes an archive of the loaded classes, with which the many starts are faster.
func installSpring(t *testing.T) launcher {
	requireTools(t, "python3") // reads the database
	target := installMaven(t, examples+"/spring",
		javaCommand("-Djarmode=tools", "-jar", "target/readings.jar", "extract", "--destination", "target/app").args,
		javaCommand("-XX:ArchiveClassesAtExit=target/app.jsa", "-Dspring.context.exit=onRefresh", "-jar", "target/app/readings.jar", "--mqtt.version=none").args)
	return javaCommand("-XX:SharedArchiveFile="+filepath.Join(target, "app.jsa"), "-jar", filepath.Join(target, "app", "readings.jar"))
}
