package raftgroup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// Parts exchanges a replica's part files with the other replicas: before an install (parts_install.go), and
// when one is damaged (parts_repair.go). Safe for concurrent use.
type Parts struct {
	replica *Replica
	files   *storage.Parts
	// receiving has a token while a leader's request is served.
	receiving chan struct{}

	copiedBytes, damaged, repaired, scrubbedBytes atomic.Uint64

	mu       sync.Mutex // guards the fields below
	incoming incomingCopy
	searches map[string]search // by file; only the repairing goroutine changes it
	// nearlyComplete has the time at which a follower of this leader was found to lack few files.
	nearlyComplete map[raft.ServerAddress]time.Time
}

// PartStatus describes the part files of one replica.
type PartStatus struct {
	// Copy is nil unless the replica fetches files for an install.
	Copy *PartCopy
	Bad  []BadPart
	// These count since the replica was opened. Damaged and Repaired count files.
	CopiedBytes, Damaged, Repaired, ScrubbedBytes uint64
}

// PartCopy is the progress of a replica that fetches files. The totals follow the leader's state.
type PartCopy struct {
	// From is the leader's node.
	From             string
	Files, FilesDone int
	Bytes, BytesDone uint64
	Since            time.Time
	// Err says why the last attempt failed, "" if the copy makes progress.
	Err string
}

// BadPart is a file that is damaged or missing on this replica, and has not been repaired yet.
type BadPart struct {
	Spool, From, To uint64
	File, Reason    string
	Since           time.Time
	// Away has the nodes that may have the records: they did not answer, or are at another checkpoint.
	Away []string
	// Lost is set if every other replica has answered that its file is bad too.
	Lost bool
}

func newParts(g *Replica) *Parts {
	return &Parts{
		replica: g, files: g.cfg.State.Parts(), receiving: make(chan struct{}, 1),
		nearlyComplete: make(map[raft.ServerAddress]time.Time),
	}
}

// Status returns the present state. It does no I/O.
func (p *Parts) Status() PartStatus {
	s := PartStatus{CopiedBytes: p.copiedBytes.Load(), Damaged: p.damaged.Load(), Repaired: p.repaired.Load(), ScrubbedBytes: p.scrubbedBytes.Load()}
	damaged := p.files.Damaged()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isCopying() {
		s.Copy = new(p.incoming.progress)
	}
	for _, d := range damaged {
		found := p.searches[d.File]
		s.Bad = append(s.Bad, BadPart{Spool: d.Spool, From: d.From, To: d.To, File: d.File, Reason: d.Reason, Since: d.Since, Away: found.away, Lost: found.lost})
	}
	return s
}

// serve answers the request of another replica. The work runs in the replica's tasks, so that Close waits for it.
func (p *Parts) serve(request context.Context, i *instance, req *raftnet.PartsRequest) (reply *raftnet.PartsReply, err error) {
	done := make(chan struct{})
	started := p.replica.tasks.Run(func(open context.Context) {
		defer close(done)
		ctx, cancel := context.WithCancel(open)
		defer cancel()
		defer context.AfterFunc(request, cancel)()
		if req.Op == raftnet.PartsFetch {
			reply, err = p.load(req.Parts)
		} else {
			reply, err = p.receive(ctx, i, req)
		}
	})
	if !started {
		return nil, raft.ErrRaftShutdown
	}
	<-done
	return reply, err
}

// load reads one batch of files for another replica.
func (p *Parts) load(parts []storage.Part) (*raftnet.PartsReply, error) {
	reply := new(raftnet.PartsReply)
	for _, part := range parts[:batchLen(parts)] {
		contents, err := p.files.Load(part)
		switch bad := errors.Is(err, storage.ErrBadPart); {
		case err == nil:
			reply.Files = append(reply.Files, raftnet.PartFile{Contents: contents})
		case bad || errors.Is(err, storage.ErrNoBlock):
			reply.Files = append(reply.Files, raftnet.PartFile{Bad: bad})
		default:
			return nil, err
		}
	}
	return reply, nil
}

// batchLen returns how many of the first parts travel in one reply.
func batchLen(parts []storage.Part) int {
	var bytes uint64
	for n, part := range parts {
		if bytes += part.DiskBytes; n == fetchFiles || n > 0 && bytes > fetchBytes {
			return n
		}
	}
	return len(parts)
}

func diskBytes(parts []storage.Part) (bytes uint64) {
	for _, part := range parts {
		bytes += part.DiskBytes
	}
	return bytes
}

// fetcher gets files from the first server that has them. One goroutine owns it, for one pass over some parts.
type fetcher struct {
	parts     *Parts
	transport *raftnet.Transport
	sources   []raft.ServerAddress
	throttled bool
	// failed has the sources that did not answer. They are not asked again.
	failed map[raft.ServerAddress]error
}

// fetched is the outcome for one part.
type fetched struct {
	storage.Part
	stored bool
	badAt  []raft.ServerAddress // the sources whose file is bad
}

// fetch fetches parts in batches, and reports each part when its batch is durable. An error of report ends it.
func (f *fetcher) fetch(ctx context.Context, parts []storage.Part, report func(fetched) error) error {
	f.failed = make(map[raft.ServerAddress]error)
	for len(parts) > 0 && ctx.Err() == nil {
		began, batch := time.Now(), make([]fetched, batchLen(parts))
		for i := range batch {
			batch[i].Part = parts[i]
		}
		parts = parts[len(batch):]
		var bytes uint64
		for _, source := range f.sources {
			n, err := f.fetchFrom(ctx, source, batch)
			if err != nil {
				return err
			}
			bytes += n
		}
		for _, outcome := range batch {
			if err := report(outcome); err != nil {
				return err
			}
		}
		if f.throttled && bytes > 0 && len(parts) > 0 { // leaves half of a slow disk or link to the clients
			took := time.Since(began)
			task.Pause(ctx, max(took, f.parts.replica.cfg.Throttle.copies.book(bytes, copyBytesPerSecond)))
		}
	}
	return ctx.Err()
}

// fetchFrom asks one source for the rest of a batch, and returns the bytes that it has stored. An error is this node's.
func (f *fetcher) fetchFrom(ctx context.Context, source raft.ServerAddress, batch []fetched) (bytes uint64, err error) {
	req := &raftnet.PartsRequest{Op: raftnet.PartsFetch}
	var asked []*fetched
	for i := range batch {
		if !batch[i].stored {
			req.Parts, asked = append(req.Parts, batch[i].Part), append(asked, &batch[i])
		}
	}
	if len(asked) == 0 || f.failed[source] != nil {
		return 0, nil
	}
	limited, cancel := context.WithTimeout(ctx, fetchTimeout+timeFor(diskBytes(req.Parts), slowestBytesPerSecond))
	defer cancel()
	reply, err := f.transport.AskParts(limited, source, req)
	if err != nil {
		f.failed[source] = err
		return 0, ctx.Err()
	}
	for i, file := range reply.Files {
		if file.Bad {
			asked[i].badAt = append(asked[i].badAt, source)
		}
		if file.Contents == nil {
			continue
		}
		if err := f.parts.files.Store(asked[i].Part, file.Contents); err != nil {
			return 0, err
		}
		asked[i].stored = true
		bytes += uint64(len(file.Contents))
		f.parts.copiedBytes.Add(uint64(len(file.Contents)))
	}
	if bytes == 0 {
		return 0, nil
	}
	return bytes, f.parts.files.Flush()
}

// Throttle limits how fast the replicas that share it copy and scrub files. The zero value is ready.
type Throttle struct{ copies, scrubs pacer }

// pacer spreads bytes over time. Safe for concurrent use.
type pacer struct {
	mu    sync.Mutex
	until time.Time // all bytes so far are paid for then
}

// book returns how long the caller must pause for bytes.
func (p *pacer) book(bytes, perSecond uint64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := max(time.Until(p.until), 0) + timeFor(bytes, perSecond)
	p.until = time.Now().Add(pause)
	return pause
}

func timeFor(bytes, perSecond uint64) time.Duration {
	return time.Duration(float64(bytes) / float64(perSecond) * float64(time.Second))
}
