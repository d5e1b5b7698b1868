package session

// AckOrder sorts results that arrive in any order into the order in which they were
// requested. PUBACKs must be sent in the order of their PUBLISH packets ([MQTT-4.6.0-2]), and
// so must PUBRECs ([MQTT-4.6.0-3]). There is no order between PUBACKs and PUBRECs: use one
// AckOrder for each. The zero AckOrder is empty and ready to use.
type AckOrder[R any] struct {
	slots ring[slot[R]]
	first Token // token of the first slot
}

// Token identifies a place in an AckOrder.
type Token uint64

type slot[R any] struct {
	result R
	done   bool
}

// Push reserves the next place. Confirm later completes the place with result.
func (a *AckOrder[R]) Push(result R) Token {
	a.slots.push(slot[R]{result: result})
	return a.first + Token(a.slots.len()) - 1
}

// Done sets the result of a place. It does nothing if the place has a result already or was
// popped. It reports whether Pop can return something because of it.
func (a *AckOrder[R]) Done(t Token, result R) bool {
	i := t - a.first
	if i >= Token(a.slots.len()) || a.slots.at(int(i)).done {
		return false
	}
	*a.slots.at(int(i)) = slot[R]{result, true}
	return i == 0
}

// Confirm is Done with the result that was given to Push.
func (a *AckOrder[R]) Confirm(t Token) bool {
	i := t - a.first
	if i >= Token(a.slots.len()) || a.slots.at(int(i)).done {
		return false
	}
	a.slots.at(int(i)).done = true
	return i == 0
}

// Pop returns the result of the oldest place, if it has one.
func (a *AckOrder[R]) Pop() (R, bool) {
	if a.slots.len() == 0 || !a.slots.at(0).done {
		var none R
		return none, false
	}
	a.first++
	return a.slots.pop().result, true
}

// All visits the results of the places that were not popped.
func (a *AckOrder[R]) All(yield func(R) bool) {
	for i := range a.slots.len() {
		if !yield(a.slots.at(i).result) {
			return
		}
	}
}

// Clear removes all places. It calls yield with the result of each, or with what was given to Push.
func (a *AckOrder[R]) Clear(yield func(R)) {
	for a.slots.len() > 0 {
		a.first++
		yield(a.slots.pop().result)
	}
}

// Len returns the number of places that were not popped.
func (a *AckOrder[R]) Len() int { return a.slots.len() }
