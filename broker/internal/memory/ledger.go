package memory

import "sync/atomic"

// reportThresholdBytes is by how much the memory of one kind that a connection holds may differ from
// what the Ledger knows. So a message that comes and goes causes no update.
const reportThresholdBytes = 4 << 10

// Ledger counts the memory that this node holds for its connections, in bytes by kind. Each
// connection has an Account with its own sum.
//
// The rule: code that makes something grow or shrink reports that at once, and nothing is
// counted later. So an Account always says how much memory closing the connection would free,
// and without connections every kind is exactly 0.
//
// Large payloads are an exception: each counts once, as Output, and in no Account. Other memory that two
// connections share, such as a small message that waits for both, counts for each. Some memory is not in the Ledger, but metrics show it too: caches and recent
// events, which have their own limits; the data of shards and the directory, which does not depend on
// connections; and stacks, which the runtime manages.
type Ledger [Kinds]atomic.Int64

// Sum returns the bytes of all kinds.
func (l *Ledger) Sum() (bytes int64) {
	for kind := range l {
		bytes += l[kind].Load()
	}
	return bytes
}

// Kind is a kind of memory that connections hold.
type Kind int

const (
	Output        Kind = iota // waits to be written because the client does not read it at once
	Incoming                  // publishes and requests of clients that are not answered
	Queue                     // QoS 1 and 2 messages that are not sent or not acknowledged
	Replays                   // retained messages for new subscriptions
	Packets                   // incomplete packets, also before CONNECT
	Connect                   // a CONNECT that is being decided; later the Will of a transient session
	Transports                // buffers of TLS and WebSocket
	Subscriptions             // of transient sessions
	Aliases                   // Topic Aliases in both directions
	Connections               // the fixed memory of each connection
	Kinds

	numReportKinds = Packets                 // the kinds before it are for Report
	numKeepKinds   = Subscriptions - Packets // this many kinds, from Packets on, are for Keep
)

// Names are the names of the kinds in metrics.
var Names = [Kinds]string{"output", "incoming", "queue", "replays", "packets", "connect", "transports", "subscriptions", "topic_aliases", "connections"}

// Account is one connection's part of a Ledger. Each call that changes it needs that Ledger
// as an argument. The zero value is empty.
type Account struct {
	sum atomic.Int64
	// reported holds the values that Report has passed to the Ledger; nil if there are none.
	reported *[numReportKinds]int
	// kept holds the values that Keep has passed to the Ledger.
	kept [numKeepKinds]int32
}

// Sum returns the bytes that the connection holds. Sum and Hold may be called at any time
// from any goroutine.
func (a *Account) Sum() int { return int(a.sum.Load()) }

// Hold adds n bytes, which may be negative, to a kind. Use it for memory that seldom changes,
// such as subscriptions.
func (a *Account) Hold(l *Ledger, kind Kind, n int) {
	if n != 0 {
		a.sum.Add(int64(n))
		l[kind].Add(int64(n))
	}
}

// Keep sets the size of a kind of which a connection holds only one thing at a time, such as
// its CONNECT. Each of these kinds has one owner. Only the owner calls Keep and Kept for it.
func (a *Account) Keep(l *Ledger, kind Kind, size int) {
	kept := &a.kept[kind-Packets]
	a.Hold(l, kind, size-int(*kept))
	*kept = int32(size)
}

// Kept returns the size of the last Keep.
func (a *Account) Kept(kind Kind) int { return int(a.kept[kind-Packets]) }

// Report sets the size of a kind that changes with every message, such as the queue. It
// updates the Ledger only if the change is larger than reportThresholdBytes. So a message that comes
// and goes costs only a comparison, but a connection may hold that much without being
// counted. The caller holds the connection's lock.
func (a *Account) Report(l *Ledger, kind Kind, bytes int) {
	if a.reported != nil || bytes > reportThresholdBytes { // short enough to be inlined: it runs for each copy of a message
		a.report(l, kind, bytes)
	}
}

func (a *Account) report(l *Ledger, kind Kind, bytes int) {
	known := a.Reported(kind)
	if d := bytes - known; d <= reportThresholdBytes && d >= -reportThresholdBytes && (bytes != 0 || known == 0) {
		return
	}
	if a.reported == nil {
		a.reported = new([numReportKinds]int)
	}
	a.reported[kind] = bytes
	a.Hold(l, kind, bytes-known)
}

// Reported returns the size that Report has passed to the Ledger. The caller holds the
// connection's lock.
func (a *Account) Reported(kind Kind) int {
	if a.reported == nil {
		return 0
	}
	return a.reported[kind]
}

// Close subtracts everything that Keep and Report have added. Nobody may use the Account
// after it.
func (a *Account) Close(l *Ledger) {
	for kind := Packets; kind < Packets+numKeepKinds; kind++ {
		a.Keep(l, kind, 0)
	}
	if a.reported != nil {
		for kind, n := range a.reported {
			a.Hold(l, Kind(kind), -n)
		}
		a.reported = nil
	}
}
