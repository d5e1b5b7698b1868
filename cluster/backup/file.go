package backup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// Format is the version of a file without tails, which older builds can read too. formatTails is that of a
	// file with them or with definitions of connectors. formatTenants is that of a file with tenants, whose users an older build
	// would make the operator's. It is the newest that this build reads.
	Format        = 1
	formatTails   = 2
	formatTenants = 3

	// magic shows at once if a transfer in text mode has changed the file.
	magic = "shoal backup\r\n"

	// readStep is how much a Reader allocates at a time: a damaged length may be anything.
	readStep = 1 << 20

	// readBuffer is the buffer of a file that is being read.
	readBuffer = 64 << 10

	// maxBlockBytes is more than any block has. The largest ones have a message of 256 MiB, which is all
	// that MQTT allows.
	maxBlockBytes = 512 << 20

	// blockOverheadBytes is the size of a block's length and its two checksums.
	blockOverheadBytes = 12
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	// ErrNoBackup is returned for a file of another kind.
	ErrNoBackup = errors.New("this file is not a shoal backup")
	// ErrCutOff is returned for a file without an end.
	ErrCutOff = errors.New("the backup is cut off: its end is missing. Take another backup, or use an older one")
	// ErrDamaged is returned for a file whose checksums do not match.
	ErrDamaged = errors.New("the backup is damaged. Copy the file again, or use another backup")
	// ErrNewer is returned for a file of a later format.
	ErrNewer = errors.New("a newer version of shoal has written the backup: use that version to restore it")
)

// Writer writes the blocks of a backup.
type Writer struct {
	w   io.Writer
	sum uint32
	buf []byte
}

// NewWriter begins a file.
func NewWriter(w io.Writer) (*Writer, error) {
	_, err := io.WriteString(w, magic)
	return &Writer{w: w, sum: crc32.Checksum([]byte(magic), castagnoli)}, err
}

// Write writes one block.
func (w *Writer) Write(b *shoalpb.BackupBlock) error {
	size := b.SizeVT()
	w.buf = slices.Grow(w.buf[:0], size+blockOverheadBytes)
	w.buf = w.appendChecksum(binary.LittleEndian.AppendUint32(w.buf, uint32(size)), 0)
	from := len(w.buf)
	w.buf = w.buf[:from+size]
	if _, err := b.MarshalToSizedBufferVT(w.buf[from:]); err != nil {
		return fmt.Errorf("encode a block of the backup: %w", err)
	}
	w.buf = w.appendChecksum(w.buf, from)
	_, err := w.w.Write(w.buf)
	return err
}

// appendChecksum appends the checksum of everything up to the end of b. The running sum includes
// b[:from] already.
func (w *Writer) appendChecksum(b []byte, from int) []byte {
	w.sum = crc32.Update(w.sum, castagnoli, b[from:])
	b = binary.LittleEndian.AppendUint32(b, w.sum)
	w.sum = crc32.Update(w.sum, castagnoli, b[len(b)-4:])
	return b
}

// Reader reads the blocks of a backup. It treats the file as untrusted input.
type Reader struct {
	r      io.Reader
	sum    uint32
	offset int64 // bytes read from the start of the file
	buf    []byte
}

// NewReader begins to read a file from its beginning.
func NewReader(r io.Reader) (*Reader, error) {
	x := &Reader{r: r}
	begin, err := x.read(len(magic))
	if err != nil || string(begin) != magic {
		if err != nil && !errors.Is(err, ErrCutOff) {
			return nil, err
		}
		return nil, ErrNoBackup
	}
	return x, nil
}

// position is a point in a file at which a Reader can continue.
type position struct {
	offset int64
	sum    uint32
}

func (r *Reader) position() position { return position{r.offset, r.sum} }

// continueAt returns a Reader that continues at a position.
func continueAt(f io.ReadSeeker, m position, buffer func(io.Reader) io.Reader) (*Reader, error) {
	if _, err := f.Seek(m.offset, io.SeekStart); err != nil {
		return nil, err
	}
	return &Reader{r: buffer(f), sum: m.sum, offset: m.offset}, nil
}

func buffered(r io.Reader) io.Reader { return bufio.NewReaderSize(r, readBuffer) }

// read reads n bytes and adds them to the checksum. They are valid until the next call.
func (r *Reader) read(n int) ([]byte, error) {
	r.buf = r.buf[:0]
	for len(r.buf) < n {
		from := len(r.buf)
		r.buf = slices.Grow(r.buf, min(n-from, readStep))[:from+min(n-from, readStep)]
		got, err := io.ReadFull(r.r, r.buf[from:])
		r.offset += int64(got)
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return nil, ErrCutOff
		}
		if err != nil {
			return nil, fmt.Errorf("read the backup: %w", err)
		}
	}
	r.sum = crc32.Update(r.sum, castagnoli, r.buf)
	return r.buf, nil
}

// Next returns the next block. After the last one, a BackupEnd, it must not be called again.
func (r *Reader) Next() (*shoalpb.BackupBlock, error) {
	begin := r.offset
	head, err := r.read(4)
	if err != nil {
		return nil, err
	}
	length := int(binary.LittleEndian.Uint32(head))
	if err := r.verifyChecksum(begin); err != nil {
		return nil, err
	}
	if length > maxBlockBytes {
		return nil, inconsistent(fmt.Sprintf("a block has %d bytes", length))
	}
	contents, err := r.read(length)
	if err != nil {
		return nil, err
	}
	b := &shoalpb.BackupBlock{}
	decoded := b.UnmarshalVT(contents) // copies what it needs
	if err := r.verifyChecksum(begin); err != nil {
		return nil, err
	}
	if decoded != nil {
		return nil, fmt.Errorf("%w (block at byte %d: %w)", ErrDamaged, begin, decoded)
	}
	if b.Head != nil && b.Head.Format > formatTenants || stream.CheckKnown(b) != nil {
		return nil, ErrNewer
	}
	return b, nil
}

// verifyChecksum reads a checksum and compares it with what was read so far.
func (r *Reader) verifyChecksum(begin int64) error {
	want := r.sum
	sum, err := r.read(4)
	if err == nil && binary.LittleEndian.Uint32(sum) != want {
		err = fmt.Errorf("%w (block at byte %d)", ErrDamaged, begin)
	}
	return err
}
