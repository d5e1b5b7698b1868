package spool

import "slices"

// BytesSince estimates the length of the records from a wall time on. It looks only at the parts that have some.
func (s *Spool) BytesSince(wallUs uint64) (sum uint64) {
	add := func(p *Part) (goesOn bool) {
		switch {
		case p.MinWallUs >= wallUs:
			sum += p.Bytes
			return true
		case p.MaxWallUs > wallUs:
			sum += uint64(float64(p.Bytes) * float64(p.MaxWallUs-wallUs) / float64(p.MaxWallUs-p.MinWallUs))
		}
		return false
	}
	for _, b := range slices.Backward(s.open) {
		if !add(&b.Part) {
			return sum
		}
	}
	for _, p := range slices.Backward(s.sealed) {
		if !add(&p.Part) {
			break
		}
	}
	return sum
}
