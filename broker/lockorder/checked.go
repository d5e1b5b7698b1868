//go:build race

package lockorder

import (
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/petermattis/goid"
)

// Mutex is the lock of the type Owner.
type Mutex[Owner any] struct{ mu sync.Mutex }

func (m *Mutex[Owner]) Lock() {
	take(reflect.TypeFor[Owner]())
	m.mu.Lock()
}

func (m *Mutex[Owner]) Unlock() {
	m.mu.Unlock()
	release(reflect.TypeFor[Owner]())
}

// RWMutex is the lock of the type Owner.
type RWMutex[Owner any] struct{ mu sync.RWMutex }

func (m *RWMutex[Owner]) Lock() {
	take(reflect.TypeFor[Owner]())
	m.mu.Lock()
}

func (m *RWMutex[Owner]) Unlock() {
	m.mu.Unlock()
	release(reflect.TypeFor[Owner]())
}

func (m *RWMutex[Owner]) RLock() {
	take(reflect.TypeFor[Owner]())
	m.mu.RLock()
}

func (m *RWMutex[Owner]) RUnlock() {
	m.mu.RUnlock()
	release(reflect.TypeFor[Owner]())
}

// ranks has the places of the types in order.
var ranks = func() map[string]int {
	all := make(map[string]int, len(order))
	for i, name := range order {
		all[name] = i
	}
	return all
}()

func rankOf(t reflect.Type) int {
	name, _, _ := strings.Cut(t.String(), "[") // without type arguments
	rank, ok := ranks[name]
	if !ok {
		panic("lockorder: " + name + " is not in the list of broker/lockorder/order.go")
	}
	return rank
}

// lockSet has the locks that one goroutine holds, or waits for. Only that goroutine uses it.
type lockSet struct {
	goroutine atomic.Int64 // its id, 0 if it holds no lock
	locks     []heldLock   // in the order of their ranks
}

type heldLock struct {
	owner reflect.Type
	rank  int
	place [1]uintptr // where it was taken
}

// lockSets are indexed by the last bits of the goroutine's id. Ids are sequential, so two goroutines
// that hold locks at the same time rarely share an index. If they do, the later one is not
// checked. There is no common lock, because it would order the goroutines, and the race detector
// would miss data races. go:norace saves a third of the time; it is safe because the atomic field
// hands a lockSet from one goroutine to the next.
var lockSets [1 << 14]lockSet

//go:norace
func take(owner reflect.Type) {
	now := heldLock{owner: owner, rank: rankOf(owner)}
	id := goid.Get()
	h := &lockSets[id%int64(len(lockSets))]
	if h.goroutine.Load() != id && !h.goroutine.CompareAndSwap(0, id) {
		return
	}
	runtime.Callers(3, now.place[:])
	if n := len(h.locks); n > 0 && h.locks[n-1].rank >= now.rank {
		last := h.locks[n-1]
		panic(fmt.Sprintf("lockorder: %v takes the lock of %v while it holds that of %v, which it took in %v. "+
			"broker/lockorder/order.go does not allow this order.", now.where(), order[now.rank], order[last.rank], last.where()))
	}
	h.locks = append(h.locks, now)
}

//go:norace
func release(owner reflect.Type) {
	id := goid.Get()
	h := &lockSets[id%int64(len(lockSets))]
	if h.goroutine.Load() != id {
		return
	}
	for i := len(h.locks) - 1; i >= 0; i-- {
		if h.locks[i].owner == owner {
			h.locks = append(h.locks[:i], h.locks[i+1:]...)
			break
		}
	}
	if len(h.locks) == 0 {
		h.goroutine.Store(0)
	}
}

// where says where the lock was taken.
func (l *heldLock) where() string {
	f, _ := runtime.CallersFrames(l.place[:]).Next()
	return fmt.Sprintf("%s (%s:%d)", f.Function[strings.LastIndexByte(f.Function, '/')+1:], filepath.Base(f.File), f.Line)
}

// NoneHeld panics if the calling goroutine holds a lock of the list. during says what must not
// be done then.
func NoneHeld(during string) {
	id := goid.Get()
	if h := &lockSets[id%int64(len(lockSets))]; h.goroutine.Load() == id {
		last := h.locks[len(h.locks)-1]
		panic(fmt.Sprintf("lockorder: %s begins while the goroutine holds the lock of %s, which it took in %s", during, order[last.rank], last.where()))
	}
}
