package transport

import (
	"sync"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// flusher is the list of connections with output to write. A reader calls enter before and
// leave after it handles the input of one read, and leave writes the whole list. If no reader
// is active, the goroutine in run writes the list. Every listed connection is flushed: when
// add is called, either a reader has not called leave yet, or add signals that goroutine.
type flusher struct {
	mu      lockorder.Mutex[flusher]
	list    []*Conn
	spare   [][]*Conn
	readers int
	// signal has room for one value: one is enough to start run.
	signal chan struct{}
	// beforeLongFlush is called before writing to many connections, because that takes long.
	beforeLongFlush func()
}

// add puts c on the list. c must not be on it, and is locked.
func (f *flusher) add(c *Conn) {
	f.mu.Lock()
	f.list = append(f.list, c)
	idle := f.readers == 0 && len(f.list) == 1
	f.mu.Unlock()
	if idle {
		select {
		case f.signal <- struct{}{}:
		default:
		}
	}
}

// enter registers a reader.
func (f *flusher) enter() {
	f.mu.Lock()
	f.readers++
	f.mu.Unlock()
}

// leave undoes enter and writes the output of the listed connections.
func (f *flusher) leave() {
	f.mu.Lock()
	f.readers--
	list := f.take()
	f.mu.Unlock()
	f.flush(list)
}

// yield is leave and enter. A long-running reader calls it, because the output of other connections
// waits for that reader.
func (f *flusher) yield() {
	f.leave()
	f.enter()
}

// run writes output that is added while no reader is active, until done is closed.
func (f *flusher) run(done <-chan struct{}) {
	for {
		select {
		case <-f.signal:
			f.mu.Lock()
			list := f.take()
			f.mu.Unlock()
			f.flush(list)
		case <-done:
			return
		}
	}
}

func (f *flusher) take() []*Conn {
	if len(f.list) == 0 {
		return nil
	}
	list := f.list
	f.list = nil
	if n := len(f.spare); n > 0 {
		f.list, f.spare = f.spare[n-1], f.spare[:n-1]
	}
	return list
}

// flush writes the output of the listed connections, on several processors if there are many.
func (f *flusher) flush(list []*Conn) {
	switch {
	case len(list) == 0:
		return
	case len(list) > connsPerFlush:
		f.beforeLongFlush()
		flushParallel(list)
	default:
		flushAll(list)
	}
	clear(list)
	f.mu.Lock()
	f.spare = append(f.spare, list[:0])
	f.mu.Unlock()
}

func flushParallel(list []*Conn) {
	var others sync.WaitGroup
	for len(list) > connsPerFlush {
		share := list[:connsPerFlush]
		list = list[connsPerFlush:]
		others.Go(func() { flushAll(share) })
	}
	flushAll(list)
	others.Wait()
}

func flushAll(list []*Conn) {
	for _, c := range list {
		c.flush()
	}
}
