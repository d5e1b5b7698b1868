//go:build race

// Libraries such as go-deadlock cannot replace this check. They compare single locks, not types, so they miss
// a wrong order until the same two locks are taken both ways. They also synchronise all goroutines, which hides
// data races. gVisor's checker compares types, but needs generated code for each.

package lockorder

import (
	"regexp"
	"sync"
	"testing"
)

type outer struct{ mu Mutex[outer] }

type inner struct{ mu RWMutex[inner] }

type unlisted struct{ mu Mutex[unlisted] }

func init() {
	for _, name := range []string{"lockorder.outer", "lockorder.inner"} {
		ranks[name] = len(order)
		order = append(order, name)
	}
}

// panicOf returns what f panics with, "" if it does not.
func panicOf(f func()) (text string) {
	defer func() { text, _ = recover().(string) }()
	f()
	return ""
}

func TestWrongOrderPanics(t *testing.T) {
	var a, a2 outer
	var b, b2 inner
	inOrder := func() {
		a.mu.Lock()
		b.mu.Lock()
		b.mu.Unlock()
		a.mu.Unlock()
	}
	for _, tc := range []struct {
		name string
		f    func()
		want string // a regular expression, "" for no panic
	}{
		{"in order", inOrder, ""},
		{"released in any order", func() {
			a.mu.Lock()
			b.mu.RLock()
			a.mu.Unlock()
			b.mu.RUnlock()
			inOrder()
		}, ""},
		{"one after the other", func() {
			b.mu.Lock()
			b.mu.Unlock()
			inOrder()
		}, ""},
		{"wrong order", func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			a.mu.Lock()
		}, `TestWrongOrderPanics\S* \(checked_test.go:\d+\) takes the lock of lockorder.outer while it holds that of lockorder.inner, which it took in \S*TestWrongOrderPanics\S* \(checked_test.go:\d+\)`},
		{"wrong order after the first lock was released", func() {
			a.mu.Lock()
			b.mu.RLock()
			defer b.mu.RUnlock()
			a.mu.Unlock()
			a.mu.Lock()
		}, "takes the lock of lockorder.outer while it holds that of lockorder.inner"},
		{"two of a type", func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			a2.mu.Lock()
		}, "takes the lock of lockorder.outer while it holds that of lockorder.outer"},
		{"read twice, which blocks if somebody waits to write in between", func() {
			b.mu.RLock()
			defer b.mu.RUnlock()
			b2.mu.RLock()
		}, "takes the lock of lockorder.inner while it holds that of lockorder.inner"},
		{"not in the list", func() {
			var x unlisted
			x.mu.Lock()
		}, "lockorder.unlisted is not in the list"},
		{"nothing held", func() { inOrder(); NoneHeld("a proposal") }, ""},
		{"held during a proposal", func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			NoneHeld("a proposal")
		}, `a proposal begins while the goroutine holds the lock of lockorder.outer, which it took in \S*TestWrongOrderPanics`},
	} {
		if got := panicOf(tc.f); !regexp.MustCompile(tc.want).MatchString(got) || tc.want == "" && got != "" {
			t.Errorf("%s: panic %q, want %q", tc.name, got, tc.want)
		}
	}
}

// Each goroutine has its own locks, and the locks still exclude others.
func TestGoroutinesApart(t *testing.T) {
	var a outer
	var b inner
	var all sync.WaitGroup
	sum := 0
	for range 100 {
		all.Go(func() {
			for range 100 {
				a.mu.Lock()
				b.mu.Lock()
				sum++
				b.mu.Unlock()
				a.mu.Unlock()
			}
		})
		all.Go(func() {
			for range 100 {
				b.mu.RLock()
				_ = sum
				b.mu.RUnlock()
			}
		})
	}
	all.Wait()
	if sum != 100*100 {
		t.Errorf("counted %d", sum)
	}
}

func BenchmarkLock(b *testing.B) {
	var plain sync.Mutex
	var checked outer
	b.Run("plain", func(b *testing.B) {
		for b.Loop() {
			plain.Lock()
			plain.Unlock()
		}
	})
	b.Run("checked", func(b *testing.B) {
		for b.Loop() {
			checked.mu.Lock()
			checked.mu.Unlock()
		}
	})
}
