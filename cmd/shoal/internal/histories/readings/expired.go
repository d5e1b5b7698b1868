package readings

import "slices"

// A dead probe with a topic of its own must not pass once its last message has left the history. So an entry stays if
// somebody has asked for one of its fields in a grouped row, for as long as another topic of that row has a message.
// Other entries go at once, so topics that come and go take no memory.

// hasExpired reports whether the last message of an entry has left the history.
func (x *index) hasExpired(e *entry) bool { return e.lastEnd() <= x.first }

// noteAsked takes the Query.GroupLevel of a query that has asked for a field of the entry.
func (e *entry) noteAsked(level int) {
	if level > 0 && (e.askedLevel == 0 || level < int(e.askedLevel)) {
		e.askedLevel = uint8(level)
	}
}

// dropOrphans drops the expired entries whose rows have no other topic with a message.
func (x *index) dropOrphans() {
	if !x.mayHaveOrphans {
		return
	}
	x.mayHaveOrphans = false
	byRow := map[string][]*entry{}
	var levels []int
	for _, e := range x.entries {
		if level := int(e.askedLevel); x.hasExpired(e) {
			row := memberOf(e, level).row
			if byRow[row] = append(byRow[row], e); !slices.Contains(levels, level) {
				levels = append(levels, level)
			}
		}
	}
	for _, level := range levels {
		for _, e := range x.entries {
			if !x.hasExpired(e) {
				delete(byRow, memberOf(e, level).row)
			}
		}
	}
	for _, orphans := range byRow {
		for _, e := range orphans {
			x.drop(e)
		}
	}
	x.sweep()
}
