package main

import (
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
	files["go.mod"] = "module m\n\ngo 1.26\n"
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
		"a/a_test.go": source("", "TestA", "norace TestSlow", "long TestLong", "long norace TestBoth"),
		"b/b_test.go": source("//test:package norace\n//test:package chaos", "TestSlow", "race TestA", "long TestB"),
		"c/c_test.go": source("//test:package processes", "TestC", "long TestLong"),
		"d/d_test.go": source("//test:package serial", "TestD", "race TestBeside"),
		"e/e_test.go": source("//go:build race", "TestE"),
		"e/e.go":      "package p\n",
		"f/f.go":      "package p\n",
	})
	for size, want := range map[string][]string{
		"test": {
			"go test -parallel=8 -run '^(TestSlow)$' ./a",
			"go test -parallel=8 -skip '^(TestA|TestB)$' ./b",
			"go test -parallel=8 -skip '^(TestBeside)$' ./d",
			"go test -parallel=4 -race -skip '^(TestSlow|TestLong|TestBoth)$' ./a",
			"go test -parallel=4 -race -run '^(TestA)$' ./b",
			"go test -parallel=4 -race -run '^(TestBeside)$' ./d",
			"go test -parallel=4 -race ./e",
			"go test -parallel=6 -skip '^(TestLong)$' ./c",
		},
		"long": {
			"go test -parallel=8 -run '^(TestBoth)$' ./a",
			"go test -parallel=8 -run '^(TestB)$' ./b",
			"go test -parallel=4 -race -run '^(TestLong)$' ./a",
			"go test -parallel=6 -run '^(TestLong)$' ./c",
		},
		"race": {
			"go test -parallel=4 -race -run '^(TestSlow|TestBoth)$' ./a",
			"go test -parallel=4 -race -skip '^(TestA)$' ./b",
			"go test -parallel=4 -race -skip '^(TestBeside)$' ./d",
		},
		"chaos": {"SHOAL_CHAOS=long go test -parallel=2 ./b"},
	} {
		var out strings.Builder
		if err := run(&out, size, nil, true); err != nil {
			t.Fatal(err)
		}
		if got := strings.Split(strings.TrimSpace(out.String()), "\n"); !slices.Equal(got, want) {
			t.Errorf("%s runs\n%swant\n%s", size, &out, strings.Join(want, "\n"))
		}
	}
}

func TestRefusals(t *testing.T) {
	for name, tc := range map[string]struct{ size, file, want string }{
		"unknown size":       {"huge", source("", "TestA"), `size "huge"`},
		"unknown mark":       {"test", source("", "lung TestA"), `a_test.go:7:1: mark "lung"`},
		"mark of a helper":   {"test", source("", "long helper"), `mark "long" is unknown or misplaced`},
		"mark of a test":     {"test", source("//test:long", "TestA"), `mark "long" is unknown or misplaced`},
		"serial, but is not": {"test", source("//test:package serial", "TestA") + "func f() { go f() }", "f starts a goroutine"},
		"behind a variable":  {"test", source("") + `func f(t *testing.T) { t.Skip("SHOAL_FIGURES=1") }`, "a_test.go:6:31: a variable hides this test"},
	} {
		t.Run(name, func(t *testing.T) {
			inModule(t, map[string]string{"a/a_test.go": tc.file})
			if err := run(new(strings.Builder), tc.size, nil, true); err == nil || !strings.Contains(err.Error(), tc.want) {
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
	file := func(tests string) string { return source("//test:package norace") + tests }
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
		if err := run(&out, "test", []string{"./" + dir}, false); (err == nil) != (dir == "good") {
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
}
