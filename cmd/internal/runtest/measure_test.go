//test:package slow

package main

import (
	"strings"
	"testing"
)

func inModuleWithMeasurements(t *testing.T) {
	inModule(t, map[string]string{
		"a/a_test.go": source("") + `
			// BenchmarkMeasureDisk fills a disk.
			// It takes long.
			func BenchmarkMeasureDisk(b *testing.B) {
				b.Run("small", func(b *testing.B) { b.Log("ran small") })
				b.Run("large", func(b *testing.B) { b.Log("ran large") })
			}
			func BenchmarkMeasureDiskFails(b *testing.B) { b.Fatal("ran failing") }
			func BenchmarkFunction(b *testing.B) { b.Log("ran function") }
			func TestOther(t *testing.T) { t.Log("ran test") }`,
		"b/b_test.go": source("") + `
			// BenchmarkMeasureCable pulls a cable.
			func BenchmarkMeasureCable(b *testing.B) { b.Log("ran cable") }`,
	})
}

func TestListMeasurements(t *testing.T) {
	inModuleWithMeasurements(t)
	var out strings.Builder
	err := measure(&out, []string{"list"})
	if got, want := strings.Join(strings.Fields(out.String()), " "), "Cable pulls a cable. Disk fills a disk. DiskFails"; err != nil || got != want {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
}

// TestMeasure: what is named runs once, and nothing else. A wrong name runs nothing.
func TestMeasure(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and runs test programs")
	}
	inModuleWithMeasurements(t)
	for _, tc := range []struct{ names, ran, failure string }{
		{"Disk Cable", "small large cable", ""},
		{"Disk/lar", "large", ""},
		{"DiskFails", "failing", "measure DiskFails"},
		{"Cable Function", "", `no measurement "Function"`},
	} {
		var out strings.Builder
		err := measure(&out, strings.Fields(tc.names))
		if (err == nil) != (tc.failure == "") || err != nil && !strings.Contains(err.Error(), tc.failure) {
			t.Errorf("%s: the error is %v, want %q", tc.names, err, tc.failure)
		}
		var ran []string
		for line := range strings.Lines(out.String()) {
			if _, what, has := strings.Cut(line, ": ran "); has {
				ran = append(ran, strings.TrimSpace(what))
			}
		}
		if strings.Join(ran, " ") != tc.ran {
			t.Errorf("%s ran %q, want %q:\n%s", tc.names, ran, tc.ran, &out)
		}
	}
}
