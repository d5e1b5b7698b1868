package raftnet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// InstallSnapshot implements raft.Transport. It sends the request, then the data in chunks.
// It fails if the transfer makes no progress for chunkTimeout, or if the receiver takes
// longer than installTimeout after the last chunk.
func (t *Transport) InstallSnapshot(_ raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	defer func() {
		if err != nil {
			if c, ok := data.(io.Closer); ok {
				c.Close() // before delayFailure, because an open copy prevents the log from being trimmed
			}
			t.delayFailure(to)
		}
	}()
	if hooks := t.parts.Load(); hooks != nil {
		if err := hooks.BeforeSnapshot(t.ctx, to, args, data); err != nil {
			return fmt.Errorf("install snapshot on %s: %w", to, err)
		}
	}
	s := newStream(t.core, to, Append)
	defer s.cancel()
	timer := time.AfterFunc(chunkTimeout, s.cancel)
	defer timer.Stop()
	if err := s.open(&snapshotMethod); err != nil {
		return fmt.Errorf("install snapshot on %s: %w", to, err)
	}
	if err := s.checkMessage(KindSnapshot, false); err != nil {
		return fmt.Errorf("install snapshot on %s: %w", to, err)
	}
	if err := s.sendSnapshot(encodeSnapshot(args), io.LimitReader(data, args.Size), timer); err != nil {
		return fmt.Errorf("install snapshot on %s: %w", to, err)
	}
	timer.Reset(installTimeout)
	if err := s.receive(KindSnapshot, resp); err != nil {
		return fmt.Errorf("install snapshot on %s: %w", to, err)
	}
	return nil
}

// sendSnapshot sends the request and the data. It returns nil if the receiver ends the
// stream early: the answer then has the reason.
//
// The first byte is available only after the state file was copied, which may take minutes. That
// time does not count as a lack of progress. The request is sent afterwards, because the receiver's
// raft does nothing else once it has the request.
func (s *stream) sendSnapshot(req *frame, data io.Reader, timer *time.Timer) error {
	timer.Stop()
	begin := make([]byte, 1)
	n, err := io.ReadFull(data, begin)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read snapshot: %w", err)
	}
	data = io.MultiReader(bytes.NewReader(begin[:n]), data)
	timer.Reset(chunkTimeout)
	err = s.SendMsg(req)
	for err == nil {
		chunk := make([]byte, 1+snapshotChunkBytes) // gRPC owns it once it is sent
		chunk[0] = tagChunk
		n, readErr := io.ReadFull(data, chunk[1:])
		if n > 0 {
			timer.Reset(chunkTimeout)
			err = s.SendMsg(&frame{mem.BufferSlice{mem.SliceBuffer(chunk[:1+n])}})
		}
		if errors.Is(readErr, io.EOF) || errors.Is(readErr, io.ErrUnexpectedEOF) {
			break
		}
		if readErr != nil {
			return fmt.Errorf("read snapshot: %w", readErr)
		}
	}
	if err == nil {
		err = s.CloseSend()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// serveSnapshot serves one InstallSnapshot. Raft's main loop reads the chunks through a
// pipe.
func (m *Mux) serveSnapshot(_ any, s grpc.ServerStream) error {
	h, err := m.acceptHello(s)
	if err != nil {
		return err
	}
	kind, cmd, err := m.nextRequest(s, h)
	if err != nil {
		return err
	}
	t := m.lookup(h.group)
	if kind != KindSnapshot || t == nil {
		return s.SendMsg(encodeAnswer(kind, raft.RPCResponse{Error: errNotOpen}))
	}
	if err := m.newLineageCheck(s.Context(), h).admit(); err != nil {
		return err
	}
	r, w := io.Pipe()
	answer := make(chan raft.RPCResponse, 1)
	go func() { // ends when raft has answered, t is closed or s breaks
		a, err := t.serve(s.Context(), kind, cmd, r)
		if err != nil {
			a = raft.RPCResponse{Error: err}
		}
		r.CloseWithError(ErrClosed) // ends receiveChunks if raft did not read everything
		answer <- a
	}()
	w.CloseWithError(receiveChunks(s, w))
	return s.SendMsg(encodeAnswer(kind, <-answer))
}

// receiveChunks writes the chunks of s to w until the sender has ended the stream; then it
// returns nil.
func receiveChunks(s grpc.ServerStream, w io.Writer) error {
	for {
		var chunk Raw
		if err := s.RecvMsg(&chunk); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("receive snapshot: %w", err)
		}
		if len(chunk.Data) == 0 || chunk.Data[0] != tagChunk {
			return errors.New("receive snapshot: frame is not a chunk")
		}
		if _, err := w.Write(chunk.Data[1:]); err != nil {
			return err
		}
	}
}
