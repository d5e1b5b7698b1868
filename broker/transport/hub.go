package transport

import (
	"net"
	"runtime"
	"sync"
	"sync/atomic"
)

// Hub is the state that all connections of one broker share: the list of those with output to
// write, the poller, the queue of short tasks, and the buffers for reading. Its methods may be called from any
// goroutine.
type Hub struct {
	flusher flusher
	tasks   taskQueue
	// Received and Sent count bytes.
	Received, Sent atomic.Uint64
	maxOutput      int
	readers        sync.Pool // *Reader

	pollersMu sync.Mutex
	// pollers are started with the first socket. opened counts the sockets.
	pollers []*poller
	opened  int

	goroutines sync.WaitGroup // counts the goroutines of the flusher, the pollers and the task queue
	done       chan struct{}
}

// NewHub returns a Hub that does nothing until Start. The client of a connection is not read
// while more than maxOutput bytes, 1 GiB at most, wait for it.
func NewHub(maxOutput int) *Hub {
	h := &Hub{flusher: flusher{signal: make(chan struct{}, 1)}, maxOutput: min(maxOutput, 1<<30), done: make(chan struct{})}
	h.flusher.beforeLongFlush = h.ensureWaiters
	return h
}

// Start starts the goroutine that writes. It is called once, before the first Open of a Conn.
func (h *Hub) Start() { h.goroutines.Go(func() { h.flusher.run(h.done) }) }

// Enter announces that the caller will call Leave soon, without blocking before.
func (h *Hub) Enter() { h.flusher.enter() }

// Leave undoes Enter, and writes the output of all connections that have some.
func (h *Hub) Leave() { h.flusher.leave() }

// Close ends the Hub's goroutines and waits for them. All connections must have ended before.
func (h *Hub) Close() {
	close(h.done)
	h.pollersMu.Lock()
	pollers := h.pollers
	h.pollersMu.Unlock()
	for _, p := range pollers {
		p.close()
	}
	h.goroutines.Wait()
}

// adopt takes over nc. A plain TCP or Unix connection becomes the socket s, if the system
// supports that, and the result is nil. Otherwise adopt returns a stream.
func (h *Hub) adopt(s *socket, nc Incoming) (*stream, error) {
	of, err := socketOf(nc)
	if err != nil {
		return nil, err
	}
	if of == nil {
		return &stream{Conn: nc.(net.Conn)}, nil
	}
	p, err := h.nextPoller()
	if err != nil {
		of.Close()
		return nil, err
	}
	p.adopt(s, of)
	return nil, nil
}

// nextPoller returns the poller for another socket: each in its turn.
func (h *Hub) nextPoller() (*poller, error) {
	h.pollersMu.Lock()
	defer h.pollersMu.Unlock()
	for len(h.pollers)*procsPerPoller < runtime.GOMAXPROCS(0) {
		p, err := newPoller(&h.goroutines)
		if err != nil {
			return nil, err
		}
		h.pollers = append(h.pollers, p)
		p.ensureWaiter()
	}
	h.opened++
	return h.pollers[h.opened%len(h.pollers)], nil
}

// ensureWaiters makes sure that each poller has a goroutine waiting for events while the caller is busy.
func (h *Hub) ensureWaiters() {
	h.pollersMu.Lock()
	defer h.pollersMu.Unlock()
	for _, p := range h.pollers {
		p.ensureWaiter()
	}
}
