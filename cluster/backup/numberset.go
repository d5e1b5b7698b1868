package backup

// numberSet is a set of message numbers, stored as a sparse bitmap with 64 bits in each value. A
// number takes half a byte if the numbers are close together, and about 40 bytes if they are far
// apart, as with messages that have waited for long.
type numberSet map[uint64]uint64

func (s numberSet) add(n uint64) { s[n/64] |= 1 << (n % 64) }

func (s numberSet) has(n uint64) bool { return s[n/64]&(1<<(n%64)) != 0 }
