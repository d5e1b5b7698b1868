package listener

import (
	"bytes"
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"
)

// recordTracker is the connection below TLS. crypto/tls returns nothing of a record before all of it has arrived,
// and a record has up to 16 KiB. On a slow line that may take longer than the client's Keep Alive. So
// recordTracker notes when bytes of an incomplete record arrive.
type recordTracker struct {
	net.Conn
	head     [5]byte // type, version and length of the record
	got      int     // bytes of head that have arrived
	left     int     // bytes of the record's body that have not arrived
	hasInput bool    // anything has arrived
	turn     turn    // held during the handshake, from each Read to the next Read or Write
	// attempt is the handshake in progress; nil after it.
	attempt *attempt
	// input is the buffer into which crypto/tls reads: see tlsbuffer.go. It may be nil.
	input *bytes.Buffer
	// lastArrival is when bytes of an incomplete record last arrived, as time since started; 0 if there is none.
	lastArrival atomic.Int64
}

var started = time.Now()

// Read is part of net.Conn.
func (r *recordTracker) Read(b []byte) (int, error) {
	r.turn.release()
	n, err := r.Conn.Read(b)
	if n > 0 {
		r.hasInput = true
		r.track(b[:n])
		r.turn.take()
	}
	return n, err
}

// Write is part of net.Conn.
func (r *recordTracker) Write(b []byte) (int, error) {
	r.turn.release()
	if r.attempt != nil {
		r.attempt.hasAnswered = true
	}
	return r.Conn.Write(b)
}

func (r *recordTracker) track(b []byte) {
	for len(b) > 0 {
		if r.got < len(r.head) {
			n := copy(r.head[r.got:], b)
			r.got, b = r.got+n, b[n:]
			if r.got < len(r.head) {
				break
			}
			r.left = int(binary.BigEndian.Uint16(r.head[3:]))
		}
		n := min(r.left, len(b))
		if r.attempt != nil {
			r.attempt.received(b[:n])
		}
		if r.left, b = r.left-n, b[n:]; r.left == 0 {
			r.got = 0
		}
	}
	if r.got == 0 {
		r.lastArrival.Store(0)
		return
	}
	r.lastArrival.Store(int64(time.Since(started)))
}

// arriving returns when bytes of an incomplete record last arrived, zero if there is none.
func (r *recordTracker) arriving() time.Time {
	if at := r.lastArrival.Load(); at != 0 {
		return started.Add(time.Duration(at))
	}
	return time.Time{}
}
