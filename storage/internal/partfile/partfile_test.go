//test:package serial

package partfile

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/shoalmq/shoal/storage/durable"
)

var sample = []Block{{5, 7, bytes.Repeat([]byte("reading "), 40)}, {7, 8, []byte("short")}}

func encode(t testing.TB, c *Codec, blocks []Block) (ID, []byte) {
	t.Helper()
	id, file, err := c.Encode(9, blocks)
	if err != nil {
		t.Fatal(err)
	}
	return id, file
}

func read(c *Codec, file []byte, id ID, offset uint64) (Block, error) {
	return c.Read(bytes.NewReader(file), int64(len(file)), id, offset)
}

func check(file []byte, id ID) error { return Check(bytes.NewReader(file), int64(len(file)), id) }

func TestBlocksOfAnySize(t *testing.T) {
	noise := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	blocks := []Block{{0, 1, noise}, {1, 4, bytes.Repeat([]byte("reading "), 1<<19)}, {4, 5, []byte{1}}}
	c := NewCodec()
	id, file := encode(t, c, blocks)
	if err := check(file, id); err != nil || len(file) > len(noise)+8<<10 {
		t.Errorf("%d bytes, %v", len(file), err)
	}
	for offset, i := range []int{0, 1, 1, 1, 2} {
		if got, err := read(c, file, id, uint64(offset)); err != nil || !reflect.DeepEqual(got, blocks[i]) {
			t.Errorf("offset %d: block %d to %d, %v", offset, got.From, got.To, err)
		}
	}
	for _, bad := range [][]Block{nil, {{1, 1, nil}}, {blocks[0], blocks[2]}} {
		if _, _, err := c.Encode(9, bad); err == nil {
			t.Errorf("encoded %d blocks that form no range", len(bad))
		}
	}
}

// Stored files must open in every release, and replicas of different releases must agree on their names.
func TestVersion1(t *testing.T) {
	file, _ := hex.DecodeString("53484f414c505254000000010000000200000000000000090000000000000005" +
		"000000000000000700000140d94645570000001b1fba434700000000000000080000000560c3567b0000000560c3567b7f97aa6d" +
		"28b52ffd400040008500004072656164696e6720015408032c350b73686f7274")
	c := NewCodec()
	id, now := encode(t, c, sample)
	if got, err := read(c, file, id, 6); err != nil || !reflect.DeepEqual(got, sample[0]) || id.Sum != 0x4900ea288bfaa9f7 {
		t.Errorf("%v; today's file has sum %#x: %x", err, id.Sum, now)
	}
}

func TestEveryDamageIsFound(t *testing.T) {
	c := NewCodec()
	id, file := encode(t, c, sample)
	_, other := encode(t, c, []Block{sample[0], {7, 8, []byte("other")}})
	damaged := [][]byte{other, append(bytes.Clone(file), 0)}
	for bit := range 8 * len(file) {
		flipped := bytes.Clone(file)
		flipped[bit/8] ^= 1 << (bit % 8)
		damaged = append(damaged, flipped, file[:bit/8])
	}
	for _, d := range damaged {
		if check(d, id) == nil {
			t.Fatalf("accepted %x", d)
		}
		for _, want := range sample {
			if got, err := read(c, d, id, want.From); err == nil && !reflect.DeepEqual(got, want) {
				t.Fatalf("read %q from %x", got.Data, d)
			}
		}
	}
	if _, err := read(c, file[:len(file)-1], id, 5); err != nil {
		t.Errorf("the block before the damage: %v", err)
	}
}

// FuzzRead corrects the checksums, so that the input reaches the code behind them.
func FuzzRead(f *testing.F) {
	c := NewCodec()
	_, file := encode(f, c, sample)
	f.Add(file, uint64(5))
	f.Add(file[:40], uint64(7))
	f.Fuzz(func(t *testing.T, file []byte, offset uint64) {
		file = bytes.Clone(file)
		id := correctChecksums(file)
		_ = check(file, id)
		if to, moved, _, err := Move(file, 3, offset); err == nil && (to.From != offset || to.To-to.From != id.To-id.From || len(moved) != len(file)) {
			t.Errorf("%+v is moved to %+v", id, to)
		}
		b, err := read(c, file, id, offset)
		if err != nil {
			return
		}
		id, again := encode(t, c, []Block{b})
		if got, err := read(c, again, id, offset); err != nil || !bytes.Equal(got.Data, b.Data) {
			t.Errorf("the block changes when it is written again: %v", err)
		}
	})
}

func correctChecksums(file []byte) ID {
	if len(file) < headerBytes {
		return ID{}
	}
	end := headerBytes + int(be.Uint32(file[12:]))*entryBytes
	at := end + durable.CRCBytes
	if at > len(file) {
		return ID{}
	}
	for e := file[headerBytes:end]; len(e) > 0; e = e[entryBytes:] {
		next := min(at+int(be.Uint32(e[16:])), len(file))
		be.PutUint32(e[20:], durable.Checksum(file[at:next]))
		at = next
	}
	be.PutUint32(file[end:], durable.Checksum(file[:end]))
	return idOf(file[:end])
}
