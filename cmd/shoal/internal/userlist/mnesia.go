package userlist

import (
	"bytes"
	"encoding/binary"
	"errors"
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
func mnesiaRecords(log []byte, table string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		if len(log) < logHeaderBytes || !bytes.HasPrefix(log, []byte(logMarker)) {
			yield(nil, errDamagedTable)
			return
		}
		for rest := log[logHeaderBytes:]; len(rest) > 0; {
			term, after, ok := cutItem(rest)
			if rest = after; !ok {
				yield(nil, errDamagedTable)
				return
			}
			if texts := termTexts(term); len(texts) > 0 && texts[0] == table && !yield(texts[1:], nil) {
				return
			}
		}
	}
}

func cutItem(log []byte) (term, rest []byte, ok bool) {
	if len(log) < itemHeadBytes || string(log[4:itemHeadBytes]) != itemMarker {
		return nil, nil, false
	}
	start, size := int64(itemHeadBytes), int64(binary.BigEndian.Uint32(log))
	if size >= largeItemBytes {
		start += checksumBytes
	}
	if size == 0 || start+size > int64(len(log)) || log[start] != termVersion {
		return nil, nil, false
	}
	return log[start+1 : start+size], log[start+size:], true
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
