package transport

import (
	"bytes"
	"errors"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/lockorder"
)

// output is the state of a Conn for writing, guarded by its lock.
type output struct {
	next    *buffer // the buffer to write next; nil for none
	unsent  *buffer // the rest of an incomplete write, goes before next; nil for none
	pending int32   // bytes in next, in unsent and in a write in progress
	writing bool    // a goroutine is in write
	blocked bool    // the bytes in unsent wait until the wire accepts more
	dirty   bool    // the Conn is on the flusher's list
	failed  bool    // the wire accepts no more output
}

// buffer is output. It is pooled, unless it is a payload.
type buffer struct {
	b    []byte
	sent int // bytes of b that are written
	// before are the buffers that are to be written before this one, which is output.next.
	before []*buffer
	// shared describes the payloads that precede this buffer, which is output.next; nil for none. It is not a field of
	// output, because that would make every idle connection larger.
	shared *sharedOutput
	// isPayload: b belongs to a payloads.Table.
	isPayload bool
}

// sharedOutput is the part of the output that other connections may send too.
type sharedOutput struct {
	payloads *payloads.Holder
	pending  int // their part of output.pending
}

var buffers = sync.Pool{New: func() any { return &buffer{b: make([]byte, 0, outputBytes)} }}

func (b *buffer) free() {
	if !b.isPayload && outputBytes <= cap(b.b) && cap(b.b) <= KeptBytes {
		b.b, b.sent, b.before = b.b[:0], 0, nil
		buffers.Put(b)
	}
}

// trimmed returns a buffer with the unsent bytes of b and little else, for output that may wait for long. It takes over b.
func (b *buffer) trimmed() *buffer {
	rest := b.b[b.sent:]
	if cap(b.b)-len(rest) <= outputBytes/2 {
		return b
	}
	small := &buffer{b: bytes.Clone(rest)}
	b.free()
	return small
}

// size returns the bytes in b, sent or not. b may be nil.
func (b *buffer) size() int {
	if b == nil {
		return 0
	}
	return len(b.b)
}

func (o *output) discard() {
	if s := o.shared(); s != nil {
		s.payloads.ReleaseAll()
	}
	o.next, o.unsent, o.pending = nil, nil, 0
}

// shared returns nil if the output has no payloads.
func (o *output) shared() *sharedOutput {
	if o.next == nil {
		return nil
	}
	return o.next.shared
}

// Output returns the buffer to which packets are appended. Give it back with SetOutput.
// Locked.
func (c *Conn) Output() []byte {
	switch last := c.output.next; {
	case last == nil:
		c.output.next = buffers.Get().(*buffer)
	case len(last.b) >= bufferFullBytes: // one buffer for a long burst would be copied again and again
		next := buffers.Get().(*buffer)
		next.b = slices.Grow(next.b, bufferFullBytes+outputBytes)
		next.before, last.before = append(last.before, last), nil
		next.shared, last.shared = last.shared, nil
		c.output.next = next
	}
	return c.output.next.b
}

// SetOutput takes the buffer of Output back, and returns how many bytes were appended.
// Locked.
func (c *Conn) SetOutput(b []byte) (appended int) {
	appended = len(b) - len(c.output.next.b)
	c.output.next.b = b
	if appended > 0 {
		c.output.pending += int32(appended)
		c.scheduleFlush()
	}
	return appended
}

// AppendPayload appends a large payload as a reference to its copy in the table. It does not keep payload. Locked.
func (c *Conn) AppendPayload(table *payloads.Table, payload []byte) {
	if c.state.Load() == closed { // nothing would release it
		return
	}
	next := new(buffer)
	if last := c.output.next; last != nil {
		next.before, next.shared, last.before, last.shared = last.before, last.shared, nil, nil
		if len(last.b) > 0 {
			next.before = append(next.before, last.trimmed())
		}
	}
	if next.shared == nil {
		next.shared = &sharedOutput{payloads: table.NewHolder()}
	}
	next.before = append(next.before, &buffer{b: next.shared.payloads.Hold(payload), isPayload: true})
	next.shared.pending += len(payload)
	c.output.next = next
	c.output.pending += int32(len(payload))
	c.scheduleFlush()
}

// wrotePayload records that n bytes of a payload were written.
func (o *output) wrotePayload(payload []byte, n int, isComplete bool) {
	next := o.next
	if next.shared.pending -= n; !isComplete {
		return
	}
	if next.shared.payloads.Release(payload); next.shared.payloads.Bytes() > 0 {
		return
	}
	if next.shared = nil; len(next.b)+len(next.before) == 0 {
		o.next = nil
	}
}

// PayloadPortion returns the connection's portion of the memory of payloads that wait because the client does not read
// them at once. User.HoldsOutput leaves them out. Locked.
func (c *Conn) PayloadPortion() int {
	if s := c.output.shared(); s != nil && c.Stuck.Load() != 0 {
		return s.payloads.Portion()
	}
	return 0
}

// Pending returns how many bytes wait to be written. Locked.
func (c *Conn) Pending() int { return int(c.output.pending) }

// IsMute reports whether writing has failed. Locked.
func (c *Conn) IsMute() bool { return c.output.failed }

// scheduleFlush makes sure that the output is written soon (see flusher). Locked.
func (c *Conn) scheduleFlush() {
	if !c.output.dirty {
		c.output.dirty = true
		c.hub.flusher.add(c)
	}
}

// flush writes the output, or leaves it to a goroutine that does.
func (c *Conn) flush() {
	c.mu.Lock()
	c.output.dirty = false
	switch {
	case c.output.writing || c.output.blocked || c.state.Load() == closed:
		c.user.HoldsOutput(c.heldOutput())
		c.Unlock()
	case c.wire().isBlocking():
		c.output.writing = true
		c.Spawn(c.write)
		c.Unlock()
	default:
		c.output.writing = true
		c.refs++
		c.Unlock()
		c.write()
		c.Drop()
	}
}

// write writes until nothing is left or the wire accepts no more. The caller must have set
// writing.
func (c *Conn) write() {
	for round := 0; ; round++ {
		buf := c.nextOutput(round)
		if buf == nil {
			return
		}
		n, err := c.Times.write(c.wire(), buf.b[buf.sent:])
		c.hub.Sent.Add(uint64(n))
		buf.sent += n
		c.written(buf, n, buf.sent == len(buf.b) && !errors.Is(err, errNotReady))
		if err != nil && !errors.Is(err, errNotReady) {
			c.failOutput()
			c.user.WriteFailed(err)
		}
	}
}

// failOutput discards the output after writing has failed. Input that the client has already sent is still
// read, even if reading was paused for the output.
func (c *Conn) failOutput() {
	c.mu.Lock()
	defer c.Unlock()
	c.output.discard()
	c.output.blocked, c.output.failed = false, true
	if c.state.Load() == finishing {
		c.Close()
	}
	if c.Paused()&PauseOutput != 0 {
		c.Resume(PauseOutput)
	}
}

// write writes b to w and records since when there is no progress.
func (t *Times) write(w wire, b []byte) (n int, err error) {
	lockorder.NoneHeld("a write to a connection")
	if !w.isBlocking() {
		n, err = w.Write(b)
		switch {
		case err == nil:
			t.Stuck.Store(0)
		case n > 0 || t.Stuck.Load() == 0:
			t.Stuck.Store(now())
		}
		return n, err
	}
	for n < len(b) && err == nil {
		var m int
		t.Stuck.Store(now())
		m, err = w.Write(b[n:min(n+maxBlockingWrite, len(b))])
		n += m
	}
	t.Stuck.Store(0)
	return n, err
}

// nextOutput returns the next buffer to write: the rest of an incomplete write, or new
// output. If there is none it returns nil and the writer ends.
func (c *Conn) nextOutput(round int) (buf *buffer) {
	c.mu.Lock()
	out := &c.output
	switch {
	case c.state.Load() == closed:
		out.writing = false
	case out.failed:
		out.writing = false
		out.discard()
	case out.blocked:
		out.writing = false
		c.rearm()
	case out.unsent != nil:
		buf, out.unsent = out.unsent, nil
	case out.next != nil && len(out.next.before) > 0:
		buf, out.next.before[0] = out.next.before[0], nil
		out.next.before = out.next.before[1:]
	case out.next != nil && len(out.next.b) > 0:
		buf, out.next = out.next, nil
	case c.wire().unsentBytes() > 0:
		buf = buffers.Get().(*buffer) // an empty write sends them
	default:
		c.endWrite()
		return nil
	}
	if buf != nil && round >= maxWriteRounds && !c.wire().isBlocking() {
		// Other connections wait for this goroutine, so a separate one continues.
		out.unsent = buf
		c.Spawn(c.write)
		buf = nil
	}
	c.Unlock()
	return buf
}

// written records that n bytes of buf were written, and takes over buf.
func (c *Conn) written(buf *buffer, n int, isComplete bool) {
	c.mu.Lock()
	if c.state.Load() == closed {
		c.Unlock()
		return
	}
	c.output.pending -= int32(n)
	if buf.isPayload {
		c.output.wrotePayload(buf.b, n, isComplete)
	}
	if c.Paused()&PauseOutput != 0 && int(c.output.pending) <= c.hub.maxOutput {
		c.Heard.Store(now()) // the client was not read
		c.Resume(PauseOutput)
	}
	if isComplete {
		buf.free()
	} else {
		c.output.unsent, c.output.blocked = buf, true
	}
	c.user.HoldsOutput(c.heldOutput())
	if !isComplete {
		c.Unlock()
		return
	}
	c.user.Written()
}

// heldOutput returns the memory of output that waits because the client does not read it at once,
// including the free room in the buffers. The table counts the payloads. Locked.
func (c *Conn) heldOutput() int {
	if c.Stuck.Load() == 0 {
		return 0
	}
	o := &c.output
	n := int(o.pending) + c.wire().unsentBytes()
	if s := o.shared(); s != nil {
		n -= s.pending
	}
	for _, b := range []*buffer{o.unsent, o.next} {
		if b != nil {
			n += cap(b.b) - len(b.b)
		}
	}
	return n
}

// endWrite ends the writer when everything is written. It is called locked, and unlocks.
func (c *Conn) endWrite() {
	c.output.writing = false
	last := c.state.Load() == finishing
	gone := c.input.eof
	c.Unlock()
	switch {
	case !last:
	case gone || !c.wire().closeWrite():
		c.mu.Lock()
		c.Close()
		c.Unlock()
	case c.wire().unsentBytes() > 0: // the closing message waits for room
		c.mu.Lock()
		c.scheduleFlush()
		c.Unlock()
	}
}
