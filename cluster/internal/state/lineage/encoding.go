package lineage

import (
	"encoding/binary"
	"errors"
)

var errMalformed = errors.New("the lineage is malformed")

// Append encodes l. Disks keep this encoding, so it may only grow at its end.
func (l *Lineage) Append(b []byte) []byte {
	for _, n := range []uint64{l.Settled, l.Checkpoint.Term, l.Checkpoint.Index, l.Checkpoint.By, uint64(len(l.Starts))} {
		b = binary.AppendUvarint(b, n)
	}
	for _, s := range l.Starts {
		for _, n := range []uint64{s.Term, s.Index, s.Before, s.Stamp} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return b
}

// Parse decodes what Append has encoded, and ignores what follows.
func Parse(b []byte) (*Lineage, error) {
	isWhole := true
	next := func() uint64 {
		n, size := binary.Uvarint(b)
		isWhole, b = isWhole && size > 0, b[max(size, 0):]
		return n
	}
	l := &Lineage{Settled: next(), Checkpoint: Commit{next(), next(), next()}}
	for count := next(); count > 0 && isWhole; count-- {
		s := Start{next(), next(), next(), next()}
		if s.Term <= l.Last().Term {
			return nil, errMalformed
		}
		l.Starts = append(l.Starts, s)
	}
	if !isWhole {
		return nil, errMalformed
	}
	return l, nil
}
