package admission

import (
	"sync/atomic"
	"time"
)

// filesLogInterval is the shortest time between two warnings that the limit of open files keeps
// clients out. Refused clients keep reconnecting.
const filesLogInterval = 10 * time.Second

// FileBudget is the part of the process's file descriptors that connections of clients may take.
// The zero value sets no limit.
type FileBudget struct {
	// Limit is how many files the process may have open.
	Limit int
	// Clients is how many clients are served, on all listeners together.
	Clients int
	// Extra is how many more connections may be open, so that further clients can be told why they
	// are refused.
	Extra int
}

// fileCounter counts the clients against a FileBudget. It is safe for concurrent use.
type fileCounter struct {
	budget  atomic.Pointer[FileBudget] // nil for none
	clients atomic.Int64               // counts each client from AdmitClient until Leave
	logged  atomic.Pointer[time.Time]
}

// SetFileBudget replaces the budget. It returns how many clients are now too many.
func (a *Control) SetFileBudget(b FileBudget) (excess int) {
	a.files.budget.Store(&b)
	if b.Clients == 0 {
		return 0
	}
	return max(int(a.files.clients.Load())-b.Clients, 0)
}

// FileBudget returns the present budget.
func (a *Control) FileBudget() FileBudget {
	if b := a.files.budget.Load(); b != nil {
		return *b
	}
	return FileBudget{}
}

// IsFull reports whether the budget has no room for another client.
func (a *Control) IsFull() bool {
	most := a.FileBudget().Clients
	return most > 0 && a.files.clients.Load() >= int64(most)
}

// takeFile counts a client, or returns false if the budget has no room for it.
func (a *Control) takeFile() bool {
	b := a.FileBudget()
	for {
		n := a.files.clients.Load()
		if b.Clients > 0 && n >= int64(b.Clients) {
			a.WarnOfFiles("clients are refused")
			return false
		}
		if a.files.clients.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// WarnOfFiles logs what happens to clients because of the budget, unless it has logged that lately.
func (a *Control) WarnOfFiles(what string) {
	now, last := time.Now(), a.files.logged.Load()
	if last != nil && now.Sub(*last) < filesLogInterval || !a.files.logged.CompareAndSwap(last, &now) {
		return
	}
	b := a.FileBudget()
	a.log.Warn(what+": the limit of open files is reached. Raise it (ulimit -n, LimitNOFILE), or add nodes", "limit", b.Limit, "max_clients", b.Clients)
}
