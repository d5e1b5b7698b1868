package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// inModule makes a module with these files the working directory.
func inModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	files["go.mod"] = "module m\n\ngo 1.27\n"
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// source returns a test file. Each test is its name, or a mark and its name.
func source(header string, tests ...string) string {
	text := header + "\n\npackage p\n\nimport \"testing\"\n"
	for _, test := range tests {
		words := strings.Fields(test)
		for _, m := range words[:len(words)-1] {
			text += "\n" + markPrefix + m
		}
		text += "\nfunc " + words[len(words)-1] + "(t *testing.T) {}\n"
	}
	return text
}

func TestSizes(t *testing.T) {
	inModule(t, map[string]string{
		"a/a_test.go":       source("", "TestA", "norace TestSlow", "long TestLong", "long norace TestBoth"),
		"b/b_test.go":       source("//test:package norace\n//test:package chaos", "TestSlow", "race TestA", "long TestB"),
		"c/c_test.go":       source("//test:package processes", "TestC", "long TestLong"),
		"c/console_test.go": source("", "TestPage"),
		"d/d_test.go":       source("//test:package serial", "TestD", "race TestBeside"),
		"e/e_test.go":       source("//go:build race", "TestE"),
		"e/e.go":            "package p\n",
		"g/g_test.go":       source("//test:package slow\n//test:package norace", "short TestPromise", "TestG"),
		"h/h_test.go":       source("//test:package slow", "TestH"),
		"f/f.go":            "package p\n",
	})
	for size, want := range map[string][]string{
		"short": {
			"go test -parallel=8 -p=4 -short ./a ./b ./d ./e",
			"go test -parallel=8 -short -run '^(TestPromise)$' ./g",
			"go test -parallel=8 -short -run . ./c",
		},
		"full": {
			"go test -parallel=8 -short ./h",
			"go test -parallel=8 -short -run '^(TestG)$' ./g",
			"go test -parallel=4 -race -run . -skip '^(TestSlow|TestLong|TestBoth)$' ./a",
			"go test -parallel=4 -race -run '^(TestA)$' ./b",
			"go test -parallel=4 -race -run '^(TestBeside)$' ./d",
			"go test -parallel=4 -race -run . ./h",
			"go test -parallel=4 -race -run . ./e",
			"go test -parallel=6 -run . -skip '^(TestLong)$' ./c",
		},
		"full/slow": {
			"go test -parallel=8 -short ./h",
			"go test -parallel=8 -short -run '^(TestG)$' ./g",
		},
		"full/browser":   {"go test -parallel=6 -run '^(TestPage)$' ./c"},
		"full/processes": {"go test -parallel=6 -run '^(TestC)$' ./c"},
		"long": {
			"go test -parallel=8 -run '^(TestBoth)$' ./a",
			"go test -parallel=8 -run '^(TestB)$' ./b",
			"go test -parallel=4 -race -run '^(TestLong)$' ./a",
			"go test -parallel=6 -run '^(TestLong)$' ./c",
		},
		"race": {
			"go test -parallel=4 -race -run '^(TestSlow|TestBoth)$' ./a",
			"go test -parallel=4 -race -run . -skip '^(TestA)$' ./b",
			"go test -parallel=4 -race -run . -skip '^(TestBeside)$' ./d",
			"go test -parallel=4 -race -run . ./g",
		},
		"chaos": {"SHOAL_CHAOS=long go test -parallel=2 -run . ./b"},
	} {
		var out strings.Builder
		if err := run(&out, size, nil, options{list: true}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Split(strings.TrimSpace(out.String()), "\n"); !slices.Equal(got, want) {
			t.Errorf("%s runs\n%swant\n%s", size, &out, strings.Join(want, "\n"))
		}
	}
}

func TestNamedSlowPackageRunsInShort(t *testing.T) {
	inModule(t, map[string]string{"a/a_test.go": source("//test:package slow", "short TestPromise", "TestA")})
	const want = "go test -parallel=8 -short ./a\n"
	var out strings.Builder
	if err := run(&out, "short", []string{"./a"}, options{list: true}); err != nil || out.String() != want {
		t.Errorf("%v, runs\n%swant\n%s", err, &out, want)
	}
}

// TestFullRepeatsWhatShortMayLeaveOut: a test is spared only if nothing that it reaches can skip, or asks for -short.
func TestFullRepeatsWhatShortMayLeaveOut(t *testing.T) {
	const header = "//test:package norace\n\npackage p\n"
	inModule(t, map[string]string{
		"skiptest/s.go": `package skiptest; func Needs(t *testing.T) { t.Skip() }`,
		"dbtest/d.go": `package dbtest; import "m/skiptest"
			type Server int
			func (Server) Start(t *testing.T) { skiptest.Needs(t) }
			func New() Server { return 0 }
			func Harmless() {}`,
		"a/a_test.go": header + `import db "m/dbtest"
			var rounds = func() bool { return testing.Short() }
			func (r *rig) start() { r.t.Skip() }
			func newRig() *rig { return nil }
			func TestVariable(t *testing.T) { rounds() }
			func TestMethod(t *testing.T) { newRig().start() }
			func TestPackage(t *testing.T) { db.New().Start(t) }
			func TestTool(t *testing.T) { exec.LookPath("hammer") }
			func TestWhole(t *testing.T) { newRig(); db.Harmless() }`,
		"b/b_test.go": header + `func TestMain(m *testing.M) { testing.Short() }; func TestB(t *testing.T) {}`,
		"c/c_test.go": header + `func TestC(t *testing.T) {}`,
	})
	const want = "go test -parallel=8 -run . -skip '^(TestWhole)$' ./a\ngo test -parallel=8 -run . ./b\n"
	var out strings.Builder
	if err := run(&out, "full", nil, options{list: true}); err != nil || out.String() != want {
		t.Errorf("%v, runs\n%swant\n%s", err, &out, want)
	}
}

func TestLargePackageIsDivided(t *testing.T) {
	var names []string
	for i := range testsOfPiece + 1 {
		names = append(names, fmt.Sprint("Test", i))
	}
	inModule(t, map[string]string{"a/a_test.go": "//test:package norace\n\npackage p\nfunc TestMain(m *testing.M) { testing.Short() }\nfunc " +
		strings.Join(names, "(t *testing.T) {}\nfunc ") + "(t *testing.T) {}"})
	want := fmt.Sprintf("go test -parallel=8 -run '^(%s)$' ./a\ngo test -parallel=8 -run '^(%s)$' ./a\n", strings.Join(names[:testsOfPiece], "|"), names[testsOfPiece])
	var out strings.Builder
	if err := run(&out, "full", nil, options{list: true}); err != nil || out.String() != want {
		t.Errorf("%v, runs\n%swant\n%s", err, &out, want)
	}
}

func TestRefusals(t *testing.T) {
	for name, tc := range map[string]struct{ size, file, want string }{
		"unknown size":       {"huge", source("", "TestA"), `size "huge"`},
		"unknown mark":       {"full", source("", "lung TestA"), `a_test.go:7:1: mark "lung"`},
		"unknown part":       {"full/huge", source("", "TestA"), `size "full/huge"`},
		"mark of a helper":   {"full", source("", "long helper"), `mark "long" is unknown or misplaced`},
		"mark of a test":     {"full", source("//test:long", "TestA"), `mark "long" is unknown or misplaced`},
		"short, but is fast": {"full", source("", "short TestA"), "TestA needs no mark //test:short"},
		"serial, but is not": {"full", source("//test:package serial", "TestA") + "func f() { go f() }", "f starts a goroutine"},
		"behind a variable":  {"full", source("") + `func f(t *testing.T) { t.Skip("SHOAL_FIGURES=1") }`, "a_test.go:6:31: a variable hides this test"},
	} {
		t.Run(name, func(t *testing.T) {
			inModule(t, map[string]string{"a/a_test.go": tc.file})
			if err := run(new(strings.Builder), tc.size, nil, options{list: true}); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%v, want %q", err, tc.want)
			}
		})
	}
}

// TestOutput runs go test: failures of every kind fail the run and are shown, and skips are named.
func TestOutput(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs four test programs")
	}
	// The mention of Short keeps the tests in the size full.
	file := func(tests string) string {
		return source("//test:package norace") + "func TestMain(m *testing.M) { _ = testing.Short; m.Run() };" + tests
	}
	inModule(t, map[string]string{
		"good/a_test.go": file(`func TestQuiet(t *testing.T) { t.Log("chatter") }
			func TestTool(t *testing.T) { t.Log("chatter"); t.Skip("no hammer:\nbuy one") }
			func TestOthers(t *testing.T) { t.Skip("make interop, or SHOAL_INTEROP=all") }`),
		"fails/a_test.go":  file(`func TestWrong(t *testing.T) { t.Run("part", func(t *testing.T) { t.Error("2 is not 3\ndetails") }) }`),
		"panics/a_test.go": file(`func TestCrash(t *testing.T) { go func() { panic("boom") }(); select {} }`),
		"broken/a_test.go": file(`func TestBroken(t *testing.T) { missing() }`),
	})
	for dir, want := range map[string][]string{
		"good":   {"ok  \tm/good\t", "Processor time: ", " s  ./good\n", "Skipped:\n", "  m/good TestTool: a_test.go:7: no hammer: buy one\n"},
		"fails":  {"2 is not 3", "FAIL\tm/fails\t", "Failed:\n", "  m/fails TestWrong/part\n    a_test.go:6: 2 is not 3\n"},
		"panics": {"panic: boom", "FAIL\tm/panics\t", "Failed:\n"},
		"broken": {"undefined: missing", "FAIL\tm/broken", "Failed:\n"},
	} {
		var out strings.Builder
		if err := run(&out, "full", []string{"./" + dir}, options{}); (err == nil) != (dir == "good") {
			t.Errorf("%s: the error is %v", dir, err)
		}
		for _, text := range want {
			if !strings.Contains(out.String(), text) {
				t.Errorf("%s: %q is not in\n%s", dir, text, &out)
			}
		}
		for _, text := range []string{"chatter", "TestOthers"} {
			if strings.Contains(out.String(), text) {
				t.Errorf("%s: %q is in\n%s", dir, text, &out)
			}
		}
	}

	// The size short has all packages in one job.
	var out strings.Builder
	if err := run(&out, "short", nil, options{}); err == nil {
		t.Error("short has passed")
	}
	for _, text := range []string{"compiling package 1 of at most ", "[4/4] ", "ok  \tm/good\t", "2 is not 3", "panic: boom", "undefined: missing", "\n  m/panics\n", "1 passed, 1 failed, 2 skipped", "make test-full"} {
		if !strings.Contains(out.String(), text) {
			t.Errorf("short: %q is not in\n%s", text, &out)
		}
	}
	const want = "fail norace m/fails TestWrong\nfail norace m/fails TestWrong/part\npass norace m/good TestQuiet\nskip norace m/good TestOthers\nskip norace m/good TestTool\n"
	if got, err := os.ReadFile("bin/test/short.txt"); string(got) != want {
		t.Errorf("the results are\n%s%v, want\n%s", got, err, want)
	}
}

// TestShortKeepsResults: a second run repeats only the tests of processes, unless it is told to repeat all.
func TestShortKeepsResults(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs two test programs")
	}
	inModule(t, map[string]string{
		"a/a_test.go": source("", "TestA"),
		"b/b_test.go": source("//test:package processes", "TestB"),
	})
	short := func(o options) string {
		var out strings.Builder
		if err := run(&out, "short", nil, o); err != nil {
			t.Fatalf("%v\n%s", err, &out)
		}
		return out.String()
	}
	short(options{})
	if out := short(options{}); !strings.Contains(out, "m/a\t(cached)") || strings.Contains(out, "m/b\t(cached)") || !strings.Contains(out, "2 passed") {
		t.Errorf("the second run prints\n%s", out)
	}
	if out := short(options{again: true}); strings.Contains(out, "(cached)") {
		t.Errorf("with -again it prints\n%s", out)
	}
}

// TestFullListsNoSkipOfShort: the list of skipped tests has only those that the machine could not run.
func TestFullListsNoSkipOfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs a test program")
	}
	inModule(t, map[string]string{"a/a_test.go": source("//test:package slow\n//test:package norace") +
		`func TestA(t *testing.T) { if testing.Short() { t.Skip("too slow") } }`})
	var out strings.Builder
	if err := run(&out, "full", nil, options{}); err != nil || strings.Contains(out.String(), "Skipped:") || !strings.Contains(out.String(), "1 passed") {
		t.Errorf("%v, prints\n%s", err, &out)
	}
}
