package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/backup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Backups takes and restores backups of the cluster: a *backup.Taker.
type Backups interface {
	// Take writes a backup. It is complete only if the error is nil.
	Take(context.Context, io.Writer) (*shoalpb.BackupCounts, error)
	// Load loads a part of a backup, an encoded shoalpb.Load, into a shard. An empty part only
	// asks for the state of the shard.
	Load(ctx context.Context, shard uint32, part []byte) (*shoalpb.LoadReply, error)
	// Slots returns the shard of each slot, for sessions and for retained messages, nil if the node
	// does not know its cluster yet.
	Slots(ctx context.Context) (slots, retained []uint32)
}

// Restore is the body of a request to load a part of a backup into a shard. Without a part the
// request only asks for the state of the shard.
type Restore struct {
	Shard uint32 `json:"shard"`
	// Part: without a part, the request only asks for the state of the shard.
	Part []byte `json:"part,omitempty"`
	// Users and rules of a backup. With them, shard and part are ignored.
	//
	// It is an encoded shoalpb.BackupUsers.
	Users []byte `json:"users,omitempty"`
}

// Restored is the answer to a Restore.
type Restored struct {
	// Refused says why the shard does not accept the backup.
	Refused string `json:"refused,omitempty"`
	// Outbox is how many messages and subscriptions the shard has not passed on yet.
	Outbox uint64 `json:"outbox"`
	// Left says whether the same request has to be repeated.
	Left bool `json:"left"`
	// Loaded says whether the shard has all of the backup.
	Loaded bool `json:"loaded"`
	// TailRecords is how many messages the shard has of the long queue that the part continues.
	TailRecords uint64 `json:"tail_records,omitempty"`
}

// Slots says how a cluster divides sessions and retained messages among its shards.
type Slots struct {
	// Slots has the number of the shard of each slot of Client Identifiers.
	Slots []uint32 `json:"slots"`
	// Retained has the number of the shard of each slot of topics, for retained messages.
	Retained []uint32 `json:"retained"`
	// WallMs is the time by the clocks of most nodes, in milliseconds since 1970.
	WallMs int64 `json:"wall_ms,omitempty"`
	// Awaited says whether the node awaits a restore.
	Awaited bool `json:"awaited,omitempty"`
}

const (
	// maxPartBytes is enough for a part with the largest message that MQTT allows, 256 MiB, in
	// base64.
	maxPartBytes = 400 << 20

	// partTimeout is how long the upload of such a part may take.
	partTimeout = 5 * time.Minute
)

// restore loads a part of a backup. The audit log has the first and the last part of each shard.
func restore(r *request, p Restore) (done Restored, err error) {
	if len(p.Users) > 0 {
		return done, restoreUsers(r, p.Users)
	}
	list, err := readSlots(r)
	if err != nil {
		return done, err
	}
	if !slices.Contains(list.Slots, p.Shard) {
		return done, &Refusal{http.StatusBadRequest, fmt.Sprintf("shard: want a number from 1 to %d", slices.Max(list.Slots))}
	}
	load := &shoalpb.Load{}
	if err := r.decodePart("part", p.Part, load); err != nil {
		return done, err
	}
	reply, err := r.backend.Backups.Load(r.Context(), p.Shard, p.Part)
	if err == nil {
		done = Restored{Refused: reply.Refused, Outbox: reply.Outbox, Left: reply.Left, Loaded: reply.Loaded, TailRecords: reply.TailRecords}
	}
	if step := restoreStep(load); len(p.Part) > 0 && (step != "" || err != nil) {
		r.logChange(err, "shard", p.Shard, "restore", step, "refused", done.Refused)
	}
	return done, err
}

// restoreStep names the first and the last part of a shard. It returns "" for those in between.
func restoreStep(l *shoalpb.Load) string {
	switch {
	case l.End && l.Done:
		return "end"
	case l.End:
		return "given up"
	case l.Source == 0 && len(l.Wakes)+len(l.Due) == 0:
		return "begin"
	}
	return ""
}

// restoreTarget is an optional interface of Backend.Backups.
type restoreTarget interface {
	Now(context.Context) time.Time
	AwaitsRestore() bool
}

var _ restoreTarget = (*backup.Taker)(nil)

// slots answers with what the command has to know before it loads a backup.
func slots(r *request) (Slots, error) {
	s, err := readSlots(r)
	if t, ok := r.backend.Backups.(restoreTarget); ok && err == nil {
		s.WallMs, s.Awaited = t.Now(r.Context()).UnixMilli(), t.AwaitsRestore()
	}
	return s, err
}

func readSlots(r *request) (Slots, error) {
	list, retained := r.backend.Backups.Slots(r.Context())
	if list == nil {
		return Slots{}, errors.New("this node does not know its cluster yet")
	}
	return Slots{Slots: list, Retained: retained}, nil
}

// historyTaker is an optional interface of Backend.Backups.
type historyTaker interface {
	TakeWithoutHistories(context.Context, io.Writer) (*shoalpb.BackupCounts, error)
}

var _ historyTaker = (*backup.Taker)(nil)

// takeBackup writes a backup to w.
func takeBackup(r *request, w io.Writer) error {
	counted := &countingWriter{w: w}
	take := r.backend.Backups.Take
	if t, ok := r.backend.Backups.(historyTaker); ok && r.query.withoutHistories {
		take = t.TakeWithoutHistories
	}
	_, err := take(r.Context(), counted)
	r.logChange(err, "bytes", counted.bytes)
	return err
}

// confirmBackup notes that a caller has stored a backup. The node cannot see that: the caller's disk may be full, and a small
// backup fits into the buffers of a connection whose reader has given up.
func confirmBackup(r *request, _ struct{}) (struct{}, error) {
	if r.backend.LastBackup != nil {
		r.backend.LastBackup.Note(time.Now())
	}
	r.logChange(nil)
	return struct{}{}, nil
}

type countingWriter struct {
	w     io.Writer
	bytes int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.bytes += int64(n)
	return n, err
}

// download makes an endpoint, with the role Admin, whose answer is a file of any length.
func download(path, file string, write func(*request, io.Writer) error, params ...string) endpoint {
	return endpoint{method: http.MethodGet, path: path, role: Admin, params: params, download: write, fileName: file}
}

// sendFile answers with a file. If write fails after the file has begun, the connection breaks, so
// that the client does not mistake the file for complete. sendFile ends with the context of r, also
// if the receiver is slow.
func sendFile(w http.ResponseWriter, r *request, name string, write func(*request, io.Writer) error) {
	f := &fileWriter{name: name, ctx: r.Context(), w: w, control: http.NewResponseController(w)}
	_ = f.control.SetWriteDeadline(time.Time{}) // the file may take a while to begin
	defer context.AfterFunc(f.ctx, func() { _ = f.control.SetWriteDeadline(time.Now()) })()
	err := write(r, f)
	switch {
	case err == nil:
	case f.begun:
		panic(http.ErrAbortHandler)
	default:
		_ = f.control.SetWriteDeadline(time.Now().Add(writeTimeout))
		writeProblem(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// fileChunkBytes is how much of a file a slow client must read within writeTimeout. A block of a backup
// may have a message of 256 MiB.
const fileChunkBytes = 256 << 10

// fileWriter allows writeTimeout for each fileChunkBytes.
type fileWriter struct {
	ctx     context.Context
	w       http.ResponseWriter
	control *http.ResponseController
	name    string
	begun   bool
}

func (f *fileWriter) Write(b []byte) (n int, err error) {
	if !f.begun {
		f.begun = true
		f.w.Header().Set("Content-Type", "application/octet-stream")
		f.w.Header().Set("Content-Disposition", `attachment; filename="`+f.name+`"`)
	}
	for part := range slices.Chunk(b, fileChunkBytes) {
		_ = f.control.SetWriteDeadline(time.Now().Add(writeTimeout))
		if err := f.ctx.Err(); err != nil { // the line above may have replaced the deadline that cancellation set
			return n, err
		}
		wrote, err := f.w.Write(part)
		if n += wrote; err != nil {
			return n, err
		}
	}
	return n, nil
}
