package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// TestStress: only new and changed tests are repeated, and one that fails at its fifth run fails the whole.
func TestStress(t *testing.T) {
	skiptest.Needs(t, "git")
	const header = "//test:package norace"
	inModule(t, map[string]string{"a/a_test.go": source(header, "TestSame", "TestMoved", "TestChanged"), "b/b_test.go": source(header, "TestOther")})
	for _, command := range []string{"init -q", "add .", "-c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -qm first"} {
		if _, err := git(strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(d time.Duration, failure string, want ...string) {
		t.Helper()
		var out strings.Builder
		if err := stress(&out, nil, "HEAD", d, false); (err == nil) != (failure == "") || err != nil && !strings.Contains(err.Error(), failure) {
			t.Errorf("the error is %v, want %q", err, failure)
		}
		for _, text := range want {
			if !strings.Contains(out.String(), text) {
				t.Errorf("%q is not in\n%s", text, &out)
			}
		}
		for _, name := range []string{"TestSame", "TestMoved", "TestOther"} {
			if strings.Contains(out.String(), "./a "+name) || strings.Contains(out.String(), "./b") {
				t.Errorf("%s has run:\n%s", name, &out)
			}
		}
	}
	expect(time.Hour, "", "No test is new")

	write("a/a_test.go", source(header, "TestSame")+`func TestChanged(t *testing.T) { t.Log() }`)
	write("a/b_test.go", source("", "TestMoved", "TestNew"))
	expect(0, "", "1 times PASS ./a TestChanged\n", "1 times PASS ./a TestNew\n")

	write("a/c_test.go", `package p
		import ("os"; "testing")
		func TestFlaky(t *testing.T) {
			os.MkdirTemp(".", "run")
			if all, _ := os.ReadDir("."); len(all) >= 3+5 { t.Error("once too often") }
		}`)
	expect(time.Hour, "once too often", "FAIL ./a TestFlaky\n")
}
