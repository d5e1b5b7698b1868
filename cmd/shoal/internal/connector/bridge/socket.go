package bridge

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// socket reads and writes a network connection with two goroutines, so that a connection waits for neither.
type socket struct {
	nc net.Conn
	// received has the packets in order. After it is closed, readErr says why.
	received chan []packet.Packet
	readErr  error
	// toWrite takes bytes. writeErr gets the error that has ended the writing.
	toWrite  chan []byte
	writeErr chan error
	// isAlive is set whenever bytes arrive, or the other side takes a part of a long output.
	isAlive atomic.Bool

	closed  chan struct{}
	reading sync.WaitGroup
	writing sync.WaitGroup
}

// unreadable is a PUBLISH that is invalid or above maxReceivedBytes. Its Payload has the bytes after the Packet
// Identifier, so in MQTT 5 it begins with the properties.
type unreadable struct {
	packet.Publish
	why error
}

// errSilent ends a connection whose other side neither answers nor reads.
var errSilent = errors.New("the other broker does not answer")

// startSocket starts to read and write. mayWrite is called before each write, which may take timeout.
func startSocket(nc net.Conn, v packet.Version, timeout time.Duration, mayWrite func() error) *socket {
	s := &socket{nc: nc, received: make(chan []packet.Packet), toWrite: make(chan []byte), writeErr: make(chan error, 1), closed: make(chan struct{})}
	s.reading.Go(func() {
		s.readErr = s.readAll(v)
		close(s.received)
	})
	s.writing.Go(func() { s.writeErr <- s.writeAll(timeout, mayWrite) })
	return s
}

// Read implements io.Reader.
func (s *socket) Read(b []byte) (int, error) {
	n, err := s.nc.Read(b)
	s.isAlive.Store(true)
	return n, err
}

func (s *socket) readAll(v packet.Version) (err error) {
	r := bufio.NewReaderSize(s, readBufferBytes)
	for err == nil {
		var batch []packet.Packet
		for more := true; more; more = err == nil && hasWholePacket(r) {
			var p packet.Packet
			if p, err = readPacket(r, v); err == nil {
				batch = append(batch, p)
			}
		}
		select {
		case s.received <- batch:
		case <-s.closed:
			return net.ErrClosed
		}
	}
	return err
}

func hasWholePacket(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered())
	_, _, n, _ := packet.Next(b, 0)
	return n > 0
}

// readPacket returns the next packet, in memory of its own.
func readPacket(r *bufio.Reader, v packet.Version) (packet.Packet, error) {
	var head []byte // the fixed header
	for len(head) < 2 || head[len(head)-1] >= 0x80 {
		b, err := r.ReadByte()
		if err != nil {
			return nil, err
		}
		head = append(head, b)
		if _, _, _, err := packet.Next(head, 0); err != nil {
			return nil, err
		}
	}
	length, _ := binary.Uvarint(head[1:])
	if length > maxReceivedBytes {
		return skipPublish(r, head[0], int(length))
	}
	whole := make([]byte, len(head)+int(length))
	if _, err := io.ReadFull(r, whole[copy(whole, head):]); err != nil {
		return nil, err
	}
	h, body, _, err := packet.Next(whole, 0)
	if err != nil {
		return nil, err
	}
	p, err := packet.Decode(h, body, v)
	switch {
	case err == nil:
	case h.Type == packet.TypePublish: // brokers pass on what they do not check, and would repeat it for ever
		return salvagePublish(head[0], body, err)
	case (h.Type == packet.TypePuback || h.Type == packet.TypePubrec) && v == packet.V5 && len(body) > 2 && packet.Code(body[2]).Failed():
		// Mosquitto refuses a message with 0x95, which the standard does not allow here.
		return &packet.Ack{Type: h.Type, PacketID: binary.BigEndian.Uint16(body), Code: packet.Code(body[2])}, nil
	}
	return p, err
}

// salvagePublish returns what is needed to name and acknowledge a message. It returns why if even that is missing.
func salvagePublish(first byte, body []byte, why error) (packet.Packet, error) {
	if len(body) < 2 {
		return nil, why
	}
	p := &unreadable{packet.Publish{QoS: packet.QoS(first >> 1 & 3)}, why}
	topicEnd := 2 + int(binary.BigEndian.Uint16(body))
	idEnd := topicEnd + 2*min(int(p.QoS), 1)
	if len(body) < idEnd {
		return nil, why
	}
	if p.Topic, p.Payload = body[2:topicEnd], body[idEnd:]; p.QoS > packet.QoS0 {
		p.PacketID = binary.BigEndian.Uint16(body[topicEnd:])
	}
	return p, nil
}

// skipPublish discards the body of a packet, except its beginning.
func skipPublish(r *bufio.Reader, first byte, length int) (packet.Packet, error) {
	if t := packet.Type(first >> 4); t != packet.TypePublish {
		return nil, &packet.Error{Code: packet.CodePacketTooLarge, Packet: t, Reason: "the packet is too large"}
	}
	b, err := r.Peek(readBufferBytes)
	if err != nil {
		return nil, err
	}
	b = bytes.Clone(b)
	if _, err := r.Discard(length); err != nil {
		return nil, err
	}
	return salvagePublish(first, b, fmt.Errorf("it has %d bytes, and a bridge takes %d MiB; only its beginning is kept", length, maxReceivedBytes>>20))
}

func (s *socket) writeAll(timeout time.Duration, mayWrite func() error) error {
	for b := range s.toWrite {
		for len(b) > 0 {
			if err := mayWrite(); err != nil {
				return err
			}
			deadline := time.Now().Add(timeout)
			s.nc.SetWriteDeadline(deadline)
			n, err := s.nc.Write(b[:min(len(b), writeBytes)])
			if err != nil && !time.Now().Before(deadline) { // a WebSocket does not return os.ErrDeadlineExceeded
				return errSilent
			}
			if err != nil {
				return nil // the reader fails too, after the last packet, which may say why
			}
			if b = b[n:]; len(b) > 0 { // PINGREQ waits behind the rest
				s.isAlive.Store(true)
			}
		}
	}
	return nil
}

// close tries for a short time to write last, and ends the connection.
func (s *socket) close(last []byte) {
	timer := time.AfterFunc(disconnectTimeout, func() { s.nc.Close() })
	defer timer.Stop()
	if len(last) == 0 {
		s.nc.Close()
	}
	written := make(chan struct{})
	go func() {
		s.writing.Wait()
		close(written)
	}()
	select {
	case s.toWrite <- last:
	case <-written:
	}
	close(s.toWrite)
	<-written
	s.nc.Close()
	close(s.closed)
	s.reading.Wait()
}
