package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// small returns a backup of two shards, of which the first has begun again.
func small(t testing.TB) []byte {
	t.Helper()
	message := func(payload string) *shoalpb.Load {
		return &shoalpb.Load{Retained: []*shoalpb.LoadRetained{{Message: &shoalpb.Message{Topic: "a", Payload: []byte(payload)}}}}
	}
	one := &shoalpb.BackupCounts{Retained: 1}
	return written(t,
		&shoalpb.BackupBlock{Head: &shoalpb.BackupHead{Format: Format, Id: "x", Shards: 2}},
		&shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 1, Node: "a"}}, &shoalpb.BackupBlock{Rows: message("lost")},
		&shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 1, Node: "b"}}, &shoalpb.BackupBlock{Rows: message("one")},
		&shoalpb.BackupBlock{ShardEnd: &shoalpb.BackupShardEnd{Shard: 1, Counts: one}},
		&shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 2, Node: "b"}},
		&shoalpb.BackupBlock{ShardEnd: &shoalpb.BackupShardEnd{Shard: 2, Counts: &shoalpb.BackupCounts{}}},
		&shoalpb.BackupBlock{End: &shoalpb.BackupEnd{Counts: one}},
	)
}

func written(t testing.TB, blocks ...*shoalpb.BackupBlock) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := NewWriter(&file)
	for _, b := range blocks {
		err = errors.Join(err, w.Write(b))
	}
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestReadBackup(t *testing.T) {
	t.Parallel()
	file := small(t)
	c, err := Read(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Shards) != 2 || c.Shards[0].Again != 1 || c.Shards[0].Begin.Node != "b" || c.Counts.Retained != 1 || c.Bytes != int64(len(file)) {
		t.Errorf("read %+v", c)
	}
	r := &Restore{File: bytes.NewReader(file), Contents: c}
	var got []string
	if err := r.eachRecord(1, func(l *shoalpb.Load) error {
		got = append(got, string(l.Retained[0].Message.Payload))
		return nil
	}); err != nil || strings.Join(got, " ") != "one" {
		t.Errorf("shard 1 has %q: %v", got, err)
	}
}

// TestDamagedBackup changes each byte, and cuts the file off at each.
func TestDamagedBackup(t *testing.T) {
	t.Parallel()
	file := small(t)
	for i := range file {
		if _, err := Read(bytes.NewReader(file[:i])); !errors.Is(err, ErrCutOff) && (i >= len(magic) || !errors.Is(err, ErrNoBackup)) {
			t.Errorf("cut off at %d: %v", i, err)
		}
		for _, change := range []byte{1, 0x80, 0xff} {
			damaged := bytes.Clone(file)
			damaged[i] ^= change
			if _, err := Read(bytes.NewReader(damaged)); !errors.Is(err, ErrDamaged) && (i >= len(magic) || !errors.Is(err, ErrNoBackup)) {
				t.Errorf("byte %d changed by %x: %v", i, change, err)
			}
		}
	}
	if _, err := Read(bytes.NewReader(append(bytes.Clone(file), 0))); !errors.Is(err, ErrDamaged) {
		t.Errorf("a byte behind the end: %v", err)
	}
}

// TestOddBackups: files with the right checksums that no backup looks like.
func TestOddBackups(t *testing.T) {
	t.Parallel()
	head := func(format uint32) *shoalpb.BackupBlock {
		return &shoalpb.BackupBlock{Head: &shoalpb.BackupHead{Format: format, Id: "x", Shards: 1}}
	}
	begin := &shoalpb.BackupBlock{Shard: &shoalpb.BackupShard{Shard: 1}}
	end := &shoalpb.BackupBlock{End: &shoalpb.BackupEnd{}}
	for name, c := range map[string]struct {
		blocks []*shoalpb.BackupBlock
		want   error
	}{
		"of a newer format":   {[]*shoalpb.BackupBlock{head(formatTenants + 1), end}, ErrNewer},
		"without a head":      {[]*shoalpb.BackupBlock{end}, errInconsistent},
		"without shards":      {[]*shoalpb.BackupBlock{head(Format), end}, errInconsistent},
		"without a beginning": {[]*shoalpb.BackupBlock{head(Format), {Rows: &shoalpb.Load{}}, end}, errInconsistent},
		"with half a shard":   {[]*shoalpb.BackupBlock{head(Format), begin, end}, errInconsistent},
	} {
		if _, err := Read(bytes.NewReader(written(t, c.blocks...))); !errors.Is(err, c.want) {
			t.Errorf("a file %s: %v, want %v", name, err, c.want)
		}
	}
}

// zeros is a file that never ends. It counts what is read.
type zeros int64

func (z *zeros) Read(b []byte) (int, error) {
	clear(b)
	*z += zeros(len(b))
	return len(b), nil
}

// TestEndlessBlock: a length that no backup has takes no memory.
func TestEndlessBlock(t *testing.T) {
	t.Parallel()
	w, err := NewWriter(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	length := w.appendChecksum(binary.LittleEndian.AppendUint32(nil, 1<<31-1), 0)
	var rest zeros
	if _, err := Read(io.MultiReader(strings.NewReader(magic), bytes.NewReader(length), &rest)); !errors.Is(err, errInconsistent) || rest > 1<<20 {
		t.Errorf("%d bytes were read: %v", rest, err)
	}
}

// FuzzRead: whatever a file contains, reading it ends with contents that are complete, or with
// an error.
func FuzzRead(f *testing.F) {
	file := small(f)
	f.Add(file)
	f.Add(file[:len(file)/2])
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, file []byte) {
		c, err := Read(bytes.NewReader(file))
		if err != nil {
			return
		}
		r := &Restore{File: bytes.NewReader(file), Contents: c}
		for i := range c.Shards {
			if err := r.eachRecord(uint32(i+1), func(*shoalpb.Load) error { return nil }); err != nil {
				t.Errorf("a backup that was accepted: %v", err)
			}
		}
	})
}
