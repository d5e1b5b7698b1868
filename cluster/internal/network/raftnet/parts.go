package raftnet

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/storage"
)

// partsMethod carries one PartsRequest and its reply.
var partsMethod = grpc.StreamDesc{StreamName: "Parts", ClientStreams: true, ServerStreams: true}

// PartsOp says what a replica is to do with some parts. The numbers are part of the wire format.
type PartsOp uint8

const (
	// PartsFetch asks for the files. The other operations come from a leader, with all parts of a checkpoint.
	PartsFetch PartsOp = iota + 1
	// PartsCount asks how many files the replica lacks.
	PartsCount
	// PartsCopy makes the replica fetch them, with pauses.
	PartsCopy
	// PartsCopyFast makes it fetch them without pauses.
	PartsCopyFast
)

// PartsRequest is a request about the part files of a group. It does not pass through raft.
type PartsRequest struct {
	Op    PartsOp
	Parts []storage.Part
	// Term is the leader's, and Index that of its checkpoint. Sources are the servers to fetch from, the
	// leader first.
	Term, Index uint64
	Sources     []raft.ServerAddress
}

// PartsReply answers a PartsRequest.
type PartsReply struct {
	// Lacked is how many files the replica lacked when the leader's request came.
	Lacked uint64
	// Files has an answer for each part of a PartsFetch.
	Files []PartFile
}

// PartFile is a replica's copy of a part.
type PartFile struct {
	// Contents is nil if the replica has no intact file. Bad is set if it should have one.
	Contents []byte
	Bad      bool
}

// PartsHooks connects a Transport with the part files of its replica.
type PartsHooks struct {
	// Serve answers the request of a peer.
	Serve func(context.Context, *PartsRequest) (*PartsReply, error)
	// BeforeSnapshot is called before a snapshot is sent. If it fails, raft tries again with the latest one.
	BeforeSnapshot func(ctx context.Context, to raft.ServerAddress, args *raft.InstallSnapshotRequest, data io.Reader) error
}

// SetParts sets the hooks.
func (t *Transport) SetParts(h PartsHooks) { t.parts.Store(&h) }

// AskParts sends a request, and waits for the reply until ctx ends or the connection breaks. For a Fault,
// it is of KindSnapshot.
func (t *Transport) AskParts(ctx context.Context, to raft.ServerAddress, req *PartsRequest) (*PartsReply, error) {
	s := newStream(t.core, to, Append)
	defer s.cancel()
	defer context.AfterFunc(ctx, s.cancel)()
	if err := s.checkMessage(KindSnapshot, false); err != nil {
		return nil, err
	}
	if err := s.open(&partsMethod); err != nil {
		return nil, err
	}
	if err := s.send(req.encode()); err != nil {
		return nil, err
	}
	var answer Raw
	if err := s.RecvMsg(&answer); err != nil {
		return nil, err
	}
	reply, err := parsePartsReply(answer.Data)
	if err == nil && req.Op == PartsFetch && len(reply.Files) != len(req.Parts) {
		err = fmt.Errorf("%d answers for %d parts", len(reply.Files), len(req.Parts))
	}
	return reply, err
}

func (m *Mux) serveParts(_ any, s grpc.ServerStream) error {
	h, err := m.acceptHello(s)
	if err != nil {
		return err
	}
	var raw Raw
	if err := s.RecvMsg(&raw); err != nil {
		return err
	}
	req, err := parsePartsRequest(raw.Data)
	if err != nil {
		return err
	}
	t := m.lookup(h.group)
	if t == nil || t.parts.Load() == nil {
		return errNotOpen
	}
	if err := m.checkActive(h.group); err != nil {
		return err
	}
	reply, err := t.parts.Load().Serve(s.Context(), req)
	if err != nil {
		return err
	}
	return s.SendMsg(reply.encode())
}

func (r *PartsRequest) encode() *frame {
	w := newWriter(byte(r.Op), 128+32*len(r.Parts))
	w.uint(r.Term)
	w.uint(r.Index)
	w.uint(uint64(len(r.Sources)))
	for _, s := range r.Sources {
		w.string(string(s))
	}
	w.uint(uint64(len(r.Parts)))
	for _, p := range r.Parts {
		for _, v := range [...]uint64{p.Spool, p.From, p.To, p.Sum, p.DataBytes, p.DiskBytes} {
			w.uint(v)
		}
	}
	return w.frame()
}

func parsePartsRequest(b []byte) (*PartsRequest, error) {
	p := parser{b: b}
	r := &PartsRequest{Op: PartsOp(p.byte()), Term: p.uint(), Index: p.uint()}
	for n := p.uint(); n > 0 && p.err == nil; n-- {
		r.Sources = append(r.Sources, raft.ServerAddress(p.string()))
	}
	for n := p.uint(); n > 0 && p.err == nil; n-- {
		r.Parts = append(r.Parts, storage.Part{Spool: p.uint(), From: p.uint(), To: p.uint(), Sum: p.uint(), DataBytes: p.uint(), DiskBytes: p.uint()})
	}
	if r.Op < PartsFetch || r.Op > PartsCopyFast || r.Op != PartsFetch && len(r.Sources) == 0 {
		p.fail(fmt.Errorf("operation %d on parts with %d sources", r.Op, len(r.Sources)))
	}
	return r, p.done()
}

func (r *PartsReply) encode() *frame {
	w := newWriter(tagAnswer, 64)
	w.uint(r.Lacked)
	w.uint(uint64(len(r.Files)))
	for _, f := range r.Files {
		w.data(f.Contents)
		w.bool(f.Bad)
	}
	return w.frame()
}

func parsePartsReply(b []byte) (*PartsReply, error) {
	p := parser{b: b}
	if p.byte() != tagAnswer {
		p.fail(errors.New("frame is not an answer about parts"))
	}
	r := &PartsReply{Lacked: p.uint()}
	for n := p.uint(); n > 0 && p.err == nil; n-- {
		r.Files = append(r.Files, PartFile{Contents: p.bytes(), Bad: p.bool()})
	}
	return r, p.done()
}
