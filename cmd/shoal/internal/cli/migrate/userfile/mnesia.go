package userfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"iter"
)

// A backup of Mnesia is a disk_log of Erlang: a header, and items. An item has its size, a marker, a
// checksum if it is large, and a term in Erlang's external format.
const (
	logMarker      = "\x01\x02\x03\x04"
	logHeaderBytes = 8
	itemMarker     = "bWLA"
	itemHeadBytes  = 8
	largeItemBytes = 65528
	checksumBytes  = 16
	termVersion    = 131
	// maxTermBytes is how much of a term is read: more than a user takes.
	maxTermBytes = 4096
)

// Tags of the external term format.
const (
	tagAtom          = 100
	tagSmallTuple    = 104
	tagBinary        = 109
	tagSmallAtom     = 115
	tagUTF8Atom      = 118
	tagSmallUTF8Atom = 119
)

// lengthBytes has the size of the length that follows the tag of a text.
var lengthBytes = map[byte]int{tagAtom: 2, tagUTF8Atom: 2, tagSmallAtom: 1, tagSmallUTF8Atom: 1, tagBinary: 4}

var errDamagedTable = errors.New("the table of users in the archive is damaged, or has an unknown form")

// mnesiaRecords returns the fields of each record of a table, as termTexts does.
func mnesiaRecords(log io.Reader, table string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		in := bufio.NewReaderSize(log, itemHeadBytes+checksumBytes+maxTermBytes)
		var head [logHeaderBytes]byte
		if _, err := io.ReadFull(in, head[:]); err != nil || !bytes.HasPrefix(head[:], []byte(logMarker)) {
			yield(nil, errDamagedTable)
			return
		}
		for {
			switch texts, err := readItem(in); {
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				yield(nil, err)
				return
			case len(texts) > 0 && texts[0] == table && !yield(texts[1:], nil):
				return
			}
		}
	}
}

// readItem returns the texts of the next item, and io.EOF after the last one.
func readItem(in *bufio.Reader) ([]string, error) {
	head, err := in.Peek(itemHeadBytes)
	if len(head) == 0 && errors.Is(err, io.EOF) {
		return nil, io.EOF
	}
	if err != nil || string(head[4:]) != itemMarker || binary.BigEndian.Uint32(head) > MaxBytes {
		return nil, errDamagedTable
	}
	start, size := itemHeadBytes, int(binary.BigEndian.Uint32(head))
	if size >= largeItemBytes {
		start += checksumBytes
	}
	item, err := in.Peek(start + min(size, maxTermBytes))
	if err != nil || size == 0 || item[start] != termVersion {
		return nil, errDamagedTable
	}
	texts := termTexts(item[start+1:])
	if _, err := in.Discard(start + size); err != nil {
		return nil, errDamagedTable
	}
	return texts, nil
}

// termTexts returns the first atoms and binaries of nested tuples, up to a value of another type.
func termTexts(term []byte) (texts []string) {
	const enough = 8
	for len(term) >= 2 && len(texts) < enough {
		if term[0] == tagSmallTuple {
			term = term[2:]
			continue
		}
		start, size := 1+lengthBytes[term[0]], int64(0)
		if start == 1 || start > len(term) {
			break
		}
		for _, b := range term[1:start] {
			size = size<<8 | int64(b)
		}
		if term = term[start:]; size > int64(len(term)) {
			break
		}
		texts, term = append(texts, string(term[:size])), term[size:]
	}
	return texts
}
