package session

// exchanges maps the Packet Identifiers of QoS 2 exchanges to their stages: a hash table with
// linear probing, at most half full. Each message needs several lookups, which take much less time
// than in a Go map. The zero exchanges is empty and holds no memory.
type exchanges struct {
	slots []exchangeSlot // its length is zero or a power of two
	n     int
}

// exchangeSlot is free if its id is 0, which is no Packet Identifier.
type exchangeSlot struct {
	id    uint16
	stage inboundStage
}

// slot returns the index where the search for an identifier begins. Clients count up, and the
// factor puts neighbours far from each other.
func (x *exchanges) slot(id uint16) int { return int(uint32(id)*40503) & (len(x.slots) - 1) }

// index returns the index of the slot that has the identifier, or of the free one where it belongs.
// There must be slots.
func (x *exchanges) index(id uint16) int {
	i := x.slot(id)
	for x.slots[i].id != id && x.slots[i].id != 0 {
		i = (i + 1) & (len(x.slots) - 1)
	}
	return i
}

// find returns the exchange with this identifier, valid until the next add or remove, or nil.
func (x *exchanges) find(id uint16) *exchangeSlot {
	if x.n == 0 {
		return nil
	}
	if e := &x.slots[x.index(id)]; e.id != 0 {
		return e
	}
	return nil
}

// add adds an exchange that is not there yet.
func (x *exchanges) add(id uint16, s inboundStage) {
	if x.n++; 2*x.n > len(x.slots) {
		old := x.slots
		x.slots = make([]exchangeSlot, max(2*len(old), minExchangeSlots))
		for _, e := range old {
			if e.id != 0 {
				x.slots[x.index(e.id)] = e
			}
		}
	}
	x.slots[x.index(id)] = exchangeSlot{id, s}
}

// remove removes an exchange, which must exist. An empty slot would end the search for later
// entries too early, so remove shifts those entries back.
func (x *exchanges) remove(id uint16) {
	if x.n--; x.n == 0 && len(x.slots) > 2*maxIdleRing {
		x.slots = nil
		return
	}
	mask := len(x.slots) - 1
	free := x.index(id)
	for i := (free + 1) & mask; x.slots[i].id != 0; i = (i + 1) & mask {
		if before := (i - x.slot(x.slots[i].id)) & mask; before >= (i-free)&mask {
			x.slots[free], free = x.slots[i], i
		}
	}
	x.slots[free] = exchangeSlot{}
}
