// Package partfile encodes and checks the files in which long queues and histories keep their messages. Such a file is
// called a part. It is immutable, and has consecutive blocks of one sequence of messages (a spool).
//
//	header  "SHOALPRT", version (4 bytes), number of blocks (4), spool (8), first offset (8)
//	index   for each block: end offset (8), size and CRC32C of its data (4, 4) and of its stored form (4, 4)
//	        CRC32C of header and index (4)
//	blocks  each a zstd frame, or the data itself if that is no longer
//
// Numbers are big-endian.
package partfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/shoalmq/shoal/storage/durable"
)

const (
	magic       = "SHOALPRT"
	version     = 1
	headerBytes = 32
	entryBytes  = 24
	// identityBytes of an entry do not depend on the compressor.
	identityBytes = 16

	// maxBlockBytes leaves room for the largest MQTT packet, 256 MiB.
	maxBlockBytes = 272 << 20
	// windowBytes is the size of a usual block. It bounds the compressor's memory.
	windowBytes = 256 << 10
)

var be = binary.BigEndian

// Block has the records from offset From up to, but without, To.
type Block struct {
	From, To uint64
	Data     []byte
}

// ID identifies the contents of a part.
type ID struct {
	Spool, From, To uint64
	// Sum is a hash of the blocks before compression, so it is equal on all replicas. It tells parts
	// apart whose offsets repeat after a recovery.
	Sum uint64
}

// Codec writes and reads parts. It is safe for concurrent use, and has no goroutine.
type Codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

// NewCodec returns a Codec that compresses one block at a time, and decompresses two.
func NewCodec() *Codec {
	e, errE := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(windowBytes), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false), zstd.WithAllLitEntropyCompression(true))
	d, errD := zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderMaxMemory(maxBlockBytes), zstd.WithDecodeAllCapLimit(true))
	if err := errors.Join(errE, errD); err != nil {
		panic(err) // the options are constant
	}
	return &Codec{e, d}
}

// Encode returns the file for blocks, which must follow each other.
func (c *Codec) Encode(spool uint64, blocks []Block) (ID, []byte, error) {
	if len(blocks) == 0 {
		return ID{}, nil, errors.New("a part needs a block")
	}
	next := blocks[0].From
	head := be.AppendUint32(be.AppendUint32([]byte(magic), version), uint32(len(blocks)))
	head = be.AppendUint64(be.AppendUint64(head, spool), next)
	pieces := make([][]byte, 1, 1+len(blocks))
	var frame []byte
	for _, b := range blocks {
		if b.From != next || b.To <= b.From || len(b.Data) > maxBlockBytes {
			return ID{}, nil, fmt.Errorf("block %d to %d of %d bytes cannot follow offset %d", b.From, b.To, len(b.Data), next)
		}
		next = b.To
		stored := b.Data
		if frame = c.encoder.EncodeAll(b.Data, frame[:0]); len(frame) < len(stored) {
			stored = bytes.Clone(frame)
		}
		head = be.AppendUint64(head, b.To)
		head = be.AppendUint32(be.AppendUint32(head, uint32(len(b.Data))), durable.Checksum(b.Data))
		head = be.AppendUint32(be.AppendUint32(head, uint32(len(stored))), durable.Checksum(stored))
		pieces = append(pieces, stored)
	}
	pieces[0] = be.AppendUint32(head, durable.Checksum(head))
	return idOf(head), bytes.Join(pieces, nil), nil
}

// idOf returns the ID of the part with this header and index.
func idOf(head []byte) ID {
	id := ID{Spool: be.Uint64(head[16:]), From: be.Uint64(head[24:])}
	h := sha256.New()
	for e := range slices.Chunk(head[headerBytes:], entryBytes) {
		h.Write(e[:identityBytes])
		id.To = be.Uint64(e)
	}
	id.Sum = be.Uint64(h.Sum(nil))
	return id
}

// entry describes one block of a file.
type entry struct {
	from, to               uint64
	at                     int64
	dataBytes, dataCRC     uint32
	storedBytes, storedCRC uint32
}

// readHead reads the header and the index of a file of size bytes, without their checksum.
func readHead(r io.ReaderAt, size int64) ([]byte, error) {
	head, err := readAt(r, size, 0, headerBytes, nil)
	if err != nil {
		return nil, err
	}
	if string(head[:len(magic)]) != magic {
		return nil, errors.New("the header is damaged")
	}
	if v := be.Uint32(head[8:]); v != version {
		return nil, fmt.Errorf("it has format %d, this program knows %d", v, version)
	}
	end := headerBytes + int64(be.Uint32(head[12:]))*entryBytes
	if head, err = readAt(r, size, 0, end+durable.CRCBytes, nil); err != nil {
		return nil, err
	}
	if end == headerBytes || be.Uint32(head[end:]) != durable.Checksum(head[:end]) {
		return nil, errors.New("the checksum of the index does not match")
	}
	return head[:end], nil
}

// readIndex reads the index of a file of size bytes, which must be the part id.
func readIndex(r io.ReaderAt, size int64, id ID) ([]entry, error) {
	head, err := readHead(r, size)
	if err != nil {
		return nil, err
	}
	if idOf(head) != id {
		return nil, errors.New("it has the contents of another file")
	}
	var index []entry
	from, at := id.From, int64(len(head)+durable.CRCBytes)
	for b := range slices.Chunk(head[headerBytes:], entryBytes) {
		e := entry{from, be.Uint64(b), at, be.Uint32(b[8:]), be.Uint32(b[12:]), be.Uint32(b[16:]), be.Uint32(b[20:])}
		if e.to <= from || e.dataBytes > maxBlockBytes || e.storedBytes > e.dataBytes {
			return nil, fmt.Errorf("entry %d of the index is invalid", len(index))
		}
		index, from, at = append(index, e), e.to, at+int64(e.storedBytes)
	}
	return index, nil
}

// readAt reads n bytes of a file of size bytes. It uses the memory of buf.
func readAt(r io.ReaderAt, size, at, n int64, buf []byte) ([]byte, error) {
	if at+n > size {
		return nil, fmt.Errorf("it is cut off after %d bytes", size)
	}
	buf = slices.Grow(buf[:0], int(n))[:n]
	if got, err := r.ReadAt(buf, at); got < len(buf) {
		return nil, err
	}
	return buf, nil
}

func (e entry) readStored(r io.ReaderAt, size int64, buf []byte) ([]byte, error) {
	stored, err := readAt(r, size, e.at, int64(e.storedBytes), buf)
	if err == nil && durable.Checksum(stored) != e.storedCRC {
		err = fmt.Errorf("the checksum of the block at byte %d does not match", e.at)
	}
	return stored, err
}

// Read returns the block that has offset. Damage of other blocks does not matter.
func (c *Codec) Read(r io.ReaderAt, size int64, id ID, offset uint64) (Block, error) {
	index, err := readIndex(r, size, id)
	if err != nil {
		return Block{}, err
	}
	i := slices.IndexFunc(index, func(e entry) bool { return e.from <= offset && offset < e.to })
	if i < 0 {
		return Block{}, fmt.Errorf("it does not have offset %d", offset)
	}
	return c.readBlock(r, size, index[i])
}

// ReadRange returns the blocks that have offsets from <= n < to.
func (c *Codec) ReadRange(r io.ReaderAt, size int64, id ID, from, to uint64) (blocks []Block, err error) {
	index, err := readIndex(r, size, id)
	for i := 0; err == nil && i < len(index); i++ {
		if e := index[i]; e.to > from && e.from < to {
			var b Block
			b, err = c.readBlock(r, size, e)
			blocks = append(blocks, b)
		}
	}
	return blocks, err
}

func (c *Codec) readBlock(r io.ReaderAt, size int64, e entry) (Block, error) {
	data, err := e.readStored(r, size, nil)
	if err != nil {
		return Block{}, err
	}
	if e.storedBytes < e.dataBytes {
		data, err = c.decoder.DecodeAll(data, make([]byte, 0, e.dataBytes))
	}
	if err != nil || len(data) != int(e.dataBytes) || durable.Checksum(data) != e.dataCRC {
		return Block{}, fmt.Errorf("the block at byte %d does not decompress to what was written", e.at)
	}
	return Block{e.from, e.to, data}, nil
}

// Check compares every byte of a file with its checksums, one block at a time. It decompresses nothing.
func Check(r io.ReaderAt, size int64, id ID) error {
	index, err := readIndex(r, size, id)
	if err != nil {
		return err
	}
	var buf []byte
	for _, e := range index {
		if buf, err = e.readStored(r, size, buf); err != nil {
			return err
		}
	}
	if extra := size - index[len(index)-1].at - int64(len(buf)); extra > 0 {
		return fmt.Errorf("it has %d bytes too many", extra)
	}
	return nil
}

// Move checks a file, and returns a copy whose blocks belong to a spool from an offset on. dataBytes is their size.
func Move(contents []byte, spool, from uint64) (id ID, moved []byte, dataBytes uint64, err error) {
	head, err := readHead(bytes.NewReader(contents), int64(len(contents)))
	if err != nil {
		return ID{}, nil, 0, err
	}
	shift := from - be.Uint64(head[24:])
	be.PutUint64(head[16:], spool)
	be.PutUint64(head[24:], from)
	for e := range slices.Chunk(head[headerBytes:], entryBytes) {
		be.PutUint64(e, be.Uint64(e)+shift)
		dataBytes += uint64(be.Uint32(e[8:]))
	}
	id, moved = idOf(head), slices.Concat(head, be.AppendUint32(nil, durable.Checksum(head)), contents[len(head)+durable.CRCBytes:])
	return id, moved, dataBytes, Check(bytes.NewReader(moved), int64(len(moved)), id)
}
