package listener

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The bits of the first two bytes of a frame, and its opcodes (RFC 6455 §5.2).
const (
	finalBit     = 0x80
	reservedBits = 0x70
	opcodeBits   = 0x0F
	maskBit      = 0x80
	lengthBits   = 0x7F

	opContinuation = 0
	opText         = 1
	opBinary       = 2
	opClose        = 8
	opPing         = 9
	opPong         = 10

	// A length up to maxShortLength is in the second byte. Control frames have no other.
	maxShortLength = 125
	length16       = 126
	length64       = 127
	maskBytes      = 4
	maxHeaderBytes = 2 + 8 + maskBytes
)

// The status codes of a Close frame (RFC 6455 §7.4.1).
const (
	statusNormal          = 1000
	statusGoingAway       = 1001
	statusProtocolError   = 1002
	statusUnsupportedData = 1003
	statusNone            = 1005 // stands for a Close frame without a code
)

// webSocketConn presents the server's side of a WebSocket without extensions as a stream of bytes.
// It decodes in the caller's buffer, and keeps none. Unlike the library that does the handshake, it
// can stop at any byte of a frame and continue later. So it needs no goroutine that waits in Read.
//
// One goroutine at a time may call Read, and others Write and CloseWrite.
type webSocketConn struct {
	net.Conn
	in frameDecoder // owned by the caller of Read

	// writing holds a value while a frame is written, and guards closeSent. It is a channel because
	// virtual time stands still while a goroutine waits for a mutex.
	writing   chan struct{}
	closeSent bool
	// ping is the payload of the latest ping that has no pong yet; nil for none.
	ping atomic.Pointer[[]byte]
}

func newWebSocketConn(below net.Conn) *webSocketConn {
	return &webSocketConn{Conn: below, writing: make(chan struct{}, 1)}
}

// Read returns the payload of binary frames as it arrives, and answers control frames. It returns
// once without an error, and maybe without bytes, before it ends the WebSocket. So the caller can
// first handle what came before the end.
func (f *webSocketConn) Read(b []byte) (n int, err error) {
	if end := f.in.end; end != nil {
		_ = f.SetWriteDeadline(time.Now().Add(closeTimeout)) // also ends a Write that waits for the client
		_ = f.sendClose(end.status)
		if half, ok := f.Conn.(interface{ CloseWrite() error }); ok { // TLS has its own closing message
			_ = half.CloseWrite()
		}
		return 0, end.err
	}
	for n == 0 && err == nil && len(b) > 0 {
		n, err = f.Conn.Read(b)
		if n = f.in.decode(b[:n], f.answerPing); f.in.end != nil {
			return n, nil
		}
	}
	return n, err
}

// Write sends b as one binary frame.
func (f *webSocketConn) Write(b []byte) (int, error) {
	f.writing <- struct{}{}
	err := f.writeFrame(opBinary, b)
	<-f.writing
	if err != nil {
		return 0, err
	}
	f.sendPong()
	return len(b), nil
}

// CloseWrite sends a Close frame. Read ends when the client has answered it.
func (f *webSocketConn) CloseWrite() error { return f.sendClose(statusNormal) }

// sendClose sends a Close frame, unless one was sent.
func (f *webSocketConn) sendClose(status uint16) error {
	f.writing <- struct{}{}
	defer func() { <-f.writing }()
	if f.closeSent {
		return nil
	}
	var payload []byte
	if status != statusNone {
		payload = binary.BigEndian.AppendUint16(nil, status)
	}
	err := f.writeFrame(opClose, payload)
	f.closeSent = true
	return err
}

func (f *webSocketConn) answerPing(payload []byte) {
	f.ping.Store(&payload)
	f.sendPong()
}

// sendPong answers the latest ping. If a frame is being written, it leaves that to the writer, so
// that reading goes on while the client is slow to read. Earlier pings need no answer (RFC 6455 §5.5.3).
func (f *webSocketConn) sendPong() {
	for f.ping.Load() != nil {
		select {
		case f.writing <- struct{}{}:
		default:
			return
		}
		if payload := f.ping.Swap(nil); payload != nil {
			_ = f.writeFrame(opPong, *payload) // the next Read or Write fails too
		}
		<-f.writing
	}
}

var frameBuffers = sync.Pool{New: func() any { return new([]byte) }}

// writeFrame writes header and payload together, so that they share a TLS record and a segment.
// The caller has put a value into writing.
func (f *webSocketConn) writeFrame(opcode byte, payload []byte) error {
	if f.closeSent {
		return net.ErrClosed
	}
	buffer := frameBuffers.Get().(*[]byte)
	defer frameBuffers.Put(buffer)
	b := append((*buffer)[:0], finalBit|opcode)
	switch n := len(payload); {
	case n <= maxShortLength:
		b = append(b, byte(n))
	case n <= math.MaxUint16:
		b = binary.BigEndian.AppendUint16(append(b, length16), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, length64), uint64(n))
	}
	*buffer = append(b, payload...)
	_, err := f.Conn.Write(*buffer)
	return err
}

// frameDecoder decodes the frames of a client, which may be cut anywhere.
type frameDecoder struct {
	header     [maxHeaderBytes]byte
	headerSize uint8  // bytes of header that have arrived
	fragmented bool   // a message has begun, and its final frame has not
	mask       uint32 // its lowest byte masks the next byte of the payload
	left       uint64 // bytes of the payload that have not arrived; 0 in a header
	control    []byte // what has arrived of the payload of a control frame
	end        *webSocketEnd
}

// webSocketEnd is why nothing more is read: a Close frame, or a frame that is not allowed.
type webSocketEnd struct {
	status uint16 // for the Close frame to the client
	err    error
}

func protocolError(what string) *webSocketEnd {
	return &webSocketEnd{statusProtocolError, errors.New("WebSocket: " + what)}
}

// decode moves the payload of binary frames to the beginning of b, and returns its size. It passes
// the payload of each ping to onPing, which may keep it. It ignores everything after it has set end.
func (d *frameDecoder) decode(b []byte, onPing func([]byte)) (n int) {
	for rest := b; len(rest) > 0 && d.end == nil; {
		if d.left == 0 {
			d.header[d.headerSize], rest = rest[0], rest[1:]
			if d.headerSize++; d.headerSize < d.wholeHeaderSize() {
				continue
			}
			d.end = d.beginFrame()
		}
		if d.end != nil {
			break
		}
		payload := rest[:min(uint64(len(rest)), d.left)]
		rest, d.left = rest[len(payload):], d.left-uint64(len(payload))
		d.unmask(payload)
		opcode := d.header[0] & opcodeBits
		if opcode < opClose {
			n += copy(b[n:], payload)
			continue
		}
		if d.control = append(d.control, payload...); d.left > 0 {
			continue
		}
		switch opcode {
		case opPing:
			onPing(d.control)
		case opClose:
			d.end = parseClose(d.control)
		}
		d.control = nil
	}
	return n
}

// wholeHeaderSize returns the size of the header that is arriving, or a lower bound of it.
func (d *frameDecoder) wholeHeaderSize() uint8 {
	if d.headerSize < 2 || d.header[1]&maskBit == 0 { // without a mask it is refused at once
		return 2
	}
	switch d.header[1] & lengthBits {
	case length16:
		return 2 + 2 + maskBytes
	case length64:
		return 2 + 8 + maskBytes
	}
	return 2 + maskBytes
}

// beginFrame takes a complete header. It returns nil if the frame is allowed.
func (d *frameDecoder) beginFrame() *webSocketEnd {
	h := d.header[:d.headerSize]
	d.headerSize = 0
	if h[1]&maskBit == 0 {
		return protocolError("a frame without a mask")
	}
	d.mask = binary.LittleEndian.Uint32(h[len(h)-maskBytes:])
	switch d.left = uint64(h[1] & lengthBits); d.left {
	case length16:
		d.left = uint64(binary.BigEndian.Uint16(h[2:]))
	case length64:
		d.left = binary.BigEndian.Uint64(h[2:])
	}
	final, opcode := h[0]&finalBit != 0, h[0]&opcodeBits
	switch {
	case h[0]&reservedBits != 0:
		return protocolError("a frame with reserved bits")
	case d.left > math.MaxInt64:
		return protocolError("a frame with a negative length")
	}
	switch opcode {
	case opClose, opPing, opPong:
		if !final || d.left > maxShortLength {
			return protocolError("a control frame that is fragmented or longer than 125 bytes")
		}
	case opContinuation, opText, opBinary:
		if d.fragmented != (opcode == opContinuation) {
			return protocolError("the fragments of a message are out of order")
		}
		if opcode == opText { // [MQTT-6.0.0-1]
			return &webSocketEnd{statusUnsupportedData, errors.New("WebSocket: a text frame; MQTT needs binary frames")}
		}
		d.fragmented = !final
	default:
		return protocolError(fmt.Sprintf("a frame with the unknown opcode %d", opcode))
	}
	return nil
}

// unmask unmasks the next bytes of the payload (RFC 6455 §5.3).
func (d *frameDecoder) unmask(b []byte) {
	for wide := uint64(d.mask)<<32 | uint64(d.mask); len(b) >= 8; b = b[8:] {
		binary.LittleEndian.PutUint64(b, binary.LittleEndian.Uint64(b)^wide)
	}
	for i := range b {
		b[i] ^= byte(d.mask)
		d.mask = d.mask>>8 | d.mask<<24
	}
}

// parseClose returns the end that a Close frame means. The answer repeats a valid status code.
func parseClose(payload []byte) *webSocketEnd {
	switch len(payload) {
	case 0:
		return &webSocketEnd{statusNone, io.EOF}
	case 1:
		return protocolError("a Close frame with half a status code")
	}
	switch status := binary.BigEndian.Uint16(payload); {
	case status == statusNormal || status == statusGoingAway:
		return &webSocketEnd{status, io.EOF}
	case isFailureStatus(status):
		return &webSocketEnd{status, fmt.Errorf("WebSocket: the client closed with status %d and reason %q", status, payload[2:])}
	default:
		return protocolError(fmt.Sprintf("a Close frame with the invalid status %d", status))
	}
}

// isFailureStatus reports whether a Close frame may have this status for a failure: one that IANA
// has registered, or one of a library or application (RFC 6455 §7.4.2).
func isFailureStatus(status uint16) bool {
	return status == statusProtocolError || status == statusUnsupportedData || 1007 <= status && status <= 1014 || 3000 <= status && status <= 4999
}
