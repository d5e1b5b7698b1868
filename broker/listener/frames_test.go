package listener

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
)

const upgradeRequest = "GET /mqtt HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" +
	"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n"

// script is a connection whose reads return input, and time out when it is empty.
type script struct {
	net.Conn
	input, output bytes.Buffer
}

func (s *script) Read(b []byte) (int, error) {
	if s.input.Len() == 0 {
		return 0, os.ErrDeadlineExceeded
	}
	return s.input.Read(b)
}

func (s *script) Write(b []byte) (int, error)    { return s.output.Write(b) }
func (*script) SetWriteDeadline(time.Time) error { return nil }
func (*script) Close() error                     { return nil }

// acceptScript returns a WebSocket whose client has sent early together with its request.
func acceptScript(t *testing.T, early []byte) (*webSocketConn, *script) {
	t.Helper()
	s := &script{}
	s.input.WriteString(upgradeRequest + string(early))
	f, err := (&WebSocket{Path: "/mqtt"}).accept(s, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.output.Reset()
	return f, s
}

// frame returns a masked frame that begins with the byte first.
func frame(first byte, payload string) string {
	b := []byte{first}
	switch n := len(payload); {
	case n < 126:
		b = append(b, 0x80|byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 0xFE), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 0xFF), uint64(n))
	}
	mask := []byte{0x37, 0xFA, 0x21, 0x3D}
	b = append(b, mask...)
	for i := range len(payload) {
		b = append(b, payload[i]^mask[i%4])
	}
	return string(b)
}

const closesForProtocol = "\x88\x02\x03\xea"

var longPayload = strings.Repeat("0123456789a", 30)

var frameCases = map[string]struct {
	input, payload, answer string
	end                    string // in the error; empty if the WebSocket stays open
}{
	"binary":             {input: frame(0x82, "abc") + frame(0x82, "") + frame(0x82, longPayload), payload: "abc" + longPayload},
	"length of 64 bits":  {input: "\x82\xff\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00ab", payload: "ab"},
	"fragments":          {input: frame(0x02, "a") + frame(0x00, "") + frame(0x80, "bc") + frame(0x82, "d"), payload: "abcd"},
	"pings":              {input: frame(0x89, "") + frame(0x89, longPayload[:125]), answer: "\x8a\x00\x8a\x7d" + longPayload[:125]},
	"ping in a message":  {input: frame(0x02, "a") + frame(0x89, "hi") + frame(0x80, "b"), payload: "ab", answer: "\x8a\x02hi"},
	"pong":               {input: frame(0x8a, "hi") + frame(0x82, "a"), payload: "a"},
	"close":              {frame(0x82, "a") + frame(0x88, "\x03\xe8bye") + frame(0x82, "b"), "a", "\x88\x02\x03\xe8", "EOF"},
	"going away":         {frame(0x88, "\x03\xe9"), "", "\x88\x02\x03\xe9", "EOF"},
	"close in a message": {frame(0x02, "a") + frame(0x88, ""), "a", "\x88\x00", "EOF"},
	"close for a reason": {frame(0x88, "\x0f\xa0why"), "", "\x88\x02\x0f\xa0", `status 4000 and reason "why"`},
	"half a status":      {frame(0x88, "\x03"), "", closesForProtocol, "half a status"},
	"reserved status":    {frame(0x88, "\x03\xed"), "", closesForProtocol, "invalid status 1005"},
	"text":               {frame(0x82, "a") + frame(0x81, "b"), "a", "\x88\x02\x03\xeb", "text frame"},
	"no mask":            {"\x82\x01a", "", closesForProtocol, "without a mask"},
	"reserved bit":       {frame(0xc2, "a"), "", closesForProtocol, "reserved bits"},
	"unknown data":       {frame(0x83, "a"), "", closesForProtocol, "opcode 3"},
	"unknown control":    {frame(0x8b, ""), "", closesForProtocol, "opcode 11"},
	"negative length":    {"\x82\xff\x80\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00", "", closesForProtocol, "negative"},
	"long ping":          {frame(0x89, longPayload[:126]), "", closesForProtocol, "control frame"},
	"fragmented ping":    {frame(0x09, ""), "", closesForProtocol, "control frame"},
	"lone continuation":  {frame(0x80, "a"), "", closesForProtocol, "out of order"},
	"unfinished message": {frame(0x02, "a") + frame(0x82, "b"), "a", closesForProtocol, "out of order"},
}

// readPieces gives f one piece after the other, and reads each until Read times out or fails.
func readPieces(f *webSocketConn, s *script, pieces ...[]byte) (payload []byte, end error) {
	for _, piece := range pieces {
		s.input.Write(piece)
		got, err := io.ReadAll(f)
		if payload = append(payload, got...); err == nil {
			return payload, io.EOF
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return payload, err
		}
	}
	return payload, nil
}

// TestFramesCutAnywhere: frames mean the same wherever a read times out, and if they begin with the request.
func TestFramesCutAnywhere(t *testing.T) {
	for name, c := range frameCases {
		input := []byte(c.input)
		check := func(early []byte, pieces ...[]byte) {
			f, s := acceptScript(t, early)
			payload, end := readPieces(f, s, pieces...)
			if string(payload) != c.payload || s.output.String() != c.answer || (end != nil) != (c.end != "") || end != nil && !strings.Contains(end.Error(), c.end) {
				t.Fatalf("%s, as %x %x: payload %q, answer %x, end %v", name, early, pieces, payload, s.output.Bytes(), end)
			}
		}
		check(nil, slices.Collect(slices.Chunk(input, 1))...)
		for cut := range input {
			check(nil, input[:cut], input[cut:])
			check(input[:cut], input[cut:])
		}
	}
}

// TestAnswerBeforeClose: what came before a Close frame can still be answered, and nothing follows the server's
// Close frame.
func TestAnswerBeforeClose(t *testing.T) {
	f, s := acceptScript(t, []byte(frame(0x82, "a")+frame(0x88, "")))
	b := make([]byte, 100)
	if n, err := f.Read(b); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	f.Write([]byte("b"))
	if _, err := f.Read(b); err != io.EOF {
		t.Fatal(err)
	}
	f.CloseWrite()
	if _, err := f.Write([]byte("c")); err == nil || s.output.String() != "\x82\x01b\x88\x00" {
		t.Errorf("%x, %v", s.output.Bytes(), err)
	}
}

// TestPingDuringWrite: a client that is slow to read is still read, and gets the pong for its latest ping
// behind the frame that was being written.
func TestPingDuringWrite(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	far.SetDeadline(time.Now().Add(time.Minute))
	near.SetDeadline(time.Now().Add(time.Minute))
	f := newWebSocketConn(near)
	go f.Write([]byte("ab"))
	got := make([]byte, 7)
	if _, err := far.Read(got[:1]); err != nil {
		t.Fatal(err)
	}
	go far.Write([]byte(frame(0x89, "1") + frame(0x89, "2") + frame(0x82, "x")))
	if n, err := f.Read(make([]byte, 100)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if _, err := io.ReadFull(far, got[1:]); err != nil || string(got) != "\x82\x02ab\x8a\x012" {
		t.Errorf("%x, %v", got, err)
	}
}

// TestFrameLengths: a length has its shortest form (RFC 6455 §5.2).
func TestFrameLengths(t *testing.T) {
	for n, header := range map[int]string{125: "\x82\x7d", 126: "\x82\x7e\x00\x7e", 65535: "\x82\x7e\xff\xff", 65536: "\x82\x7f\x00\x00\x00\x00\x00\x01\x00\x00"} {
		f, s := acceptScript(t, nil)
		payload := strings.Repeat("x", n)
		if f.Write([]byte(payload)); s.output.String() != header+payload {
			t.Errorf("%d bytes: %.12x", n, s.output.Bytes())
		}
	}
}

// libraryWriter hands a script to the library.
type libraryWriter struct {
	*responseWriter
	s *script
}

func (w libraryWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return w.s, bufio.NewReadWriter(bufio.NewReader(w.s), bufio.NewWriter(w.s)), nil
}

// FuzzFrames: the library's server, which is tested with Autobahn, finds the same payload, and ends
// the WebSocket for the same input.
func FuzzFrames(f *testing.F) {
	for _, c := range frameCases {
		f.Add([]byte(c.input), uint8(3))
	}
	f.Fuzz(func(t *testing.T, input []byte, pieceBytes uint8) {
		s := &script{}
		got, end := readPieces(newWebSocketConn(s), s, slices.Collect(slices.Chunk(input, int(pieceBytes)+1))...)

		s = &script{}
		r, _ := http.ReadRequest(bufio.NewReader(strings.NewReader(upgradeRequest)))
		ws, err := websocket.Accept(libraryWriter{&responseWriter{header: http.Header{}}, s}, r, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer ws.CloseNow()
		s.input.Write(input)
		var want []byte
		// Byte by byte, because the library does not unmask the bytes of a read that fails.
		for nc, b := websocket.NetConn(context.Background(), ws, websocket.MessageBinary), make([]byte, 1); err == nil; {
			var n int
			n, err = nc.Read(b)
			want = append(want, b[:n]...)
		}
		isOpen := errors.Is(err, os.ErrDeadlineExceeded)
		if isOpen && end != nil && strings.Contains(end.Error(), "without a mask") {
			return // the library waits for the rest of the header
		}
		if !isOpen && end == nil && strings.Contains(err.Error(), "negative") {
			return // the library does not wait for the mask
		}
		if !bytes.Equal(got, want) || isOpen != (end == nil) {
			t.Errorf("%x, %v; the library: %x, %v", got, end, want, err)
		}
	})
}
