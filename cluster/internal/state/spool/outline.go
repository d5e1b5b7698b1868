package spool

import "sort"

// Outline says how much a spool that loses only whole parts has behind an offset. It is valid until the spool changes.
type Outline struct{ parts []outlined }

// outlined is a sealed part or an open block. records and bytes are the sums from its start to the end of the spool.
type outlined struct {
	*Part
	records, bytes uint64
}

// Outline takes time for each part, so that Rest does not.
func (s *Spool) Outline() Outline {
	o := Outline{make([]outlined, 0, len(s.sealed)+len(s.open))}
	records, bytes := s.records, s.bytes
	add := func(p *Part) {
		o.parts = append(o.parts, outlined{p, records, bytes})
		records, bytes = records-p.Len(), bytes-p.Bytes
	}
	for _, p := range s.sealed {
		add(&p.Part)
	}
	for _, b := range s.open {
		add(&b.Part)
	}
	return o
}

// Rest describes the records from an offset on.
type Rest struct {
	// These assume that the records of the first one's part are alike and evenly spaced. At is its Record.At.
	Records, Bytes, At uint64
	// WholeBytes includes all of that part.
	WholeBytes uint64
}

// Rest returns the zero Rest if there is no record from offset on.
func (o Outline) Rest(offset uint64) Rest {
	i := sort.Search(len(o.parts), func(i int) bool { return o.parts[i].To > offset })
	if i == len(o.parts) {
		return Rest{}
	}
	p := o.parts[i]
	passed, all := offset-min(offset, p.From), p.To-p.From
	return Rest{p.records - p.Len()*passed/all, p.bytes - p.Bytes*passed/all, p.MinAt + (p.MaxAt-p.MinAt)*passed/all, p.bytes}
}

// Until returns the offset from which on all records have a Record.WallUs of at least wallUs. It is the end of a part.
func (o Outline) Until(wallUs uint64) uint64 {
	for i := len(o.parts) - 1; i >= 0; i-- {
		if o.parts[i].MinWallUs < wallUs {
			return o.parts[i].To
		}
	}
	return 0
}
