//test:package serial
//test:package slow

package assertions

import (
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"testing/fstest"
)

// excused are the assertions that need no declaration, by the name of their finding.
var excused = []string{
	// Only the connections of the virtual network are meant.
	"broker/transport HungUp",
}

func TestAssertedInterfacesAreChecked(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // nearly all that the type checker allocates stays in use
	found := load(t, "../../..").unchecked()
	for _, f := range found {
		if !slices.Contains(excused, f.name) {
			t.Errorf("%s: %s", f.name, f.problem)
		}
	}
	if t.Failed() {
		t.Log("Make the method required. If it must be optional, declare each type that has it: var _ I = (*T)(nil)")
	}
	for _, name := range excused {
		if !slices.ContainsFunc(found, func(f finding) bool { return f.name == name }) {
			t.Errorf("%s needs no excuse any more: delete it", name)
		}
	}
}

func TestUncheckedAssertionsAreFound(t *testing.T) {
	const caller = `package a
import "io"
type Link interface{ Send() }
type Full interface{ Link; declared }
type (
	declared   interface{ Declared() }
	undeclared interface{ Undeclared() }
	drifted    interface{ Drifted(int) }
)
func use[P Link](l Link) {
	_ = l.(declared)
	_ = l.(undeclared)
	_ = l.(interface{ Undeclared() })
	switch l.(type) { case nil, drifted: }
	switch x := l.(type) { case interface{ Twice() }: x.Twice() }
	_, _, _ = l.(io.Closer), l.(interface{ CloseWrite() error }), l.(P)
}`
	const callee = `package b
import "m/a"
type (
	first struct{}
	second struct{}
	noLink struct{}
	wrapper struct{ *first }
)
func (*first) Send() {}
func (*first) Declared() {}
func (*first) Undeclared() {}
func (*first) Drifted(uint) {}
func (*first) Twice() {}
func (second) Send() {}
func (second) Twice() {}
func (noLink) Declared() {}
var _, _ a.Full = nil, (*first)(nil)
var _ interface{ Twice() } = (*first)(nil)`
	const helper = `package btest
type fake struct{}
func (fake) Send() {}
func (fake) Drifted(int) {}
var _ interface{ Drifted(int) } = fake{}`
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module m\ngo 1.27\n")}, "a/a.go": {Data: []byte(caller)},
		"b/b.go": {Data: []byte(callee)}, "btest/b.go": {Data: []byte(helper)},
	}); err != nil {
		t.Fatal(err)
	}
	want := []finding{
		{"a Undeclared", "a.go:12: nothing checks that b.first implements a.undeclared"},
		{"a Undeclared", "a.go:13: nothing checks that b.first implements interface{Undeclared()}"},
		{"a Drifted", "a.go:14: no a.Link implements a.drifted"},
		{"a Twice", "a.go:15: nothing checks that b.second implements interface{Twice()}"},
	}
	if got := load(t, dir).unchecked(); !slices.Equal(got, want) {
		t.Errorf("found\n%q\nwant\n%q", got, want)
	}
}
