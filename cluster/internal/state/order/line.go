package order

import "slices"

// Waiter is the holder's record of a message in a Line.
type Waiter interface{ Describe() Message }

// Line has the messages of a connection that cannot be sent yet, oldest first. While one waits, all later ones wait behind it,
// whatever their topics. The methods are the exceptions, for the waits that may last hours: for former owners of the session, and
// for disk space. They concern only QoS 0, whose publisher cannot be slowed and never repeats a message.
type Line[W Waiter] []W

// isBehind reports whether subscribers have to get a message of this topic after m, however long that waits.
func isBehind(topic string, m Message) bool { return m.Kind != RegisterOnly && m.Topic == topic }

// MayPassOwners reports whether a new QoS0 may be sent while the line waits for former owners. It may unless a message of its
// topic waits for them. It still joins the line, with PassesOwners set, and gets a Plan as usual.
func (l Line[W]) MayPassOwners(topic string) bool {
	return !slices.ContainsFunc(l, func(w W) bool {
		earlier := w.Describe()
		return !earlier.PassesOwners && isBehind(topic, earlier)
	})
}

// TakeNext removes the first message. While former owners have not drained, that is the first one with PassesOwners.
func (l *Line[W]) TakeNext(behindOwners bool) (w W, ok bool) {
	if behindOwners {
		if i := slices.IndexFunc(*l, func(w W) bool { return w.Describe().PassesOwners }); i >= 0 {
			w, ok = (*l)[i], true
			*l = slices.Delete(*l, i, i+1)
		}
	} else if ok = len(*l) > 0; ok {
		w, (*l)[0] = (*l)[0], w
		*l = (*l)[1:]
	}
	return w, ok
}

// TakeBehindWill is called when the Will has arrived. It removes the messages of kind BehindWill that may go as direct ones now.
// The others stay, and the holder has to make them QoS0: those behind a waiting message of their topic, and the first
// retained one and all after it.
func (l *Line[W]) TakeBehindWill() (direct []W) {
	var stay Line[W]
	hasRetained := false
	for _, w := range *l {
		m := w.Describe()
		hasRetained = hasRetained || m.Kind == BehindWill && m.Retain
		if m.Kind == BehindWill && !hasRetained && !slices.ContainsFunc(stay, func(w W) bool { return isBehind(m.Topic, w.Describe()) }) {
			direct = append(direct, w)
		} else {
			stay = append(stay, w)
		}
	}
	*l = stay
	return direct
}

// TakeQoS0 is called when the first message waits for disk space. It removes all of kind QoS0. They go as direct ones, or are
// dropped if Tracker.HasFollowers, because they would overtake those.
func (l *Line[W]) TakeQoS0() []W {
	return l.take(func(w W) bool { return w.Describe().Kind == QoS0 })
}

// TakeRegisterOnly is also called then. It removes the messages of kind RegisterOnly, which go ahead. One that follows another
// retained message of its topic stays in the line, and is returned in stay.
func (l *Line[W]) TakeRegisterOnly() (ahead, stay []W) {
	hasRetained := make(map[string]bool)
	ahead = l.take(func(w W) bool {
		switch m := w.Describe(); {
		case m.Kind != RegisterOnly:
			hasRetained[m.Topic] = hasRetained[m.Topic] || m.Retain
		case hasRetained[m.Topic]:
			stay = append(stay, w)
		default:
			return true
		}
		return false
	})
	return ahead, stay
}

// TakeReplaced removes the messages of kind RegisterOnly that a later one of the same topic replaces, newest first, because new
// subscriptions wait for all that are left. A later message with a higher QoS replaces nothing: it may be refused or be a
// repeat, and then the topic would keep the value from before both.
func (l *Line[W]) TakeReplaced() (replaced []W) {
	if len(*l) == 1 {
		return nil
	}
	later := make(map[string]int)
	for _, w := range *l {
		if m := w.Describe(); m.Kind == RegisterOnly {
			later[m.Topic]++
		}
	}
	if len(later) == 0 {
		return nil
	}
	replaced = l.take(func(w W) bool {
		m := w.Describe()
		if m.Kind != RegisterOnly {
			return false
		}
		later[m.Topic]--
		return later[m.Topic] > 0
	})
	slices.Reverse(replaced)
	return replaced
}

// take removes and returns the messages that selects chooses. It asks once for each, in order.
func (l *Line[W]) take(selects func(W) bool) (taken []W) {
	*l = slices.DeleteFunc(*l, func(w W) bool {
		ok := selects(w)
		if ok {
			taken = append(taken, w)
		}
		return ok
	})
	return taken
}
