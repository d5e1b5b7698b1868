package topic

import (
	"encoding/binary"
	"math"
)

// Seats names the members that a Shared Subscription has in one shard or process, so that a publishing node can
// choose one. A seat is the Key of a member's Client Identifier, then that of its node. A target with more than MaxSeats members
// names none.
type Seats string

const (
	// MaxSeats bounds the size of a route, and the work to choose a member for one message.
	MaxSeats  = 256
	seatBytes = 8
)

// AppendSeat adds a member to the bytes of Seats.
func AppendSeat(seats []byte, client, node string) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(seats, Key(client)), Key(node))
}

// Len returns the number of members.
func (s Seats) Len() int { return len(s) / seatBytes }

// At returns the keys of a member and of its node.
func (s Seats) At(i int) (client, node uint32) {
	seat := []byte(s[i*seatBytes:][:seatBytes])
	return binary.BigEndian.Uint32(seat), binary.BigEndian.Uint32(seat[4:])
}

// Key is a hash of a name. It is never 0. Shards apply it, so it must never change.
func Key(name string) uint32 { return max(uint32(Hash(name)>>32), 1) }

// Hash is FNV-1a, mixed. It is never 0. Shards apply it, so it must never change.
func Hash(name string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	return max(mix(h), 1)
}

// Affinity is for rendezvous hashing: of all members, the one with the highest affinity to a message's Hash gets it.
// So a member that comes or goes changes nothing between the others.
func Affinity(hash uint64, member uint32) uint64 { return mix(hash ^ mix(uint64(member))) }

// AffinityOfMany estimates the highest Affinity among members whose keys are not known. target is one key for all of
// them.
func AffinityOfMany(hash uint64, target, members uint32) uint64 {
	const bits = 52 // of a float64
	one := float64(Affinity(hash, target)>>(64-bits)) / (1 << bits)
	return min(uint64(math.Pow(one, 1/float64(members))*(1<<bits)), 1<<bits-1) << (64 - bits)
}

// mix is SplitMix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
