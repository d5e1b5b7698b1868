package shard

import "github.com/shoalmq/shoal/cluster/stream"

// During a rolling upgrade, nodes of an older release apply the same log. So an entry must have
// exactly the effect that it has in the release that introduced its format, and a shard has three
// behaviours: formats 1, 12 and 13. All differences are behind the two predicates below.
// stream.FormatTaken and stream.FormatFlow list them.
//
// Live, Limits, Announce, Load and Arrival never occur in format 1, so their code does not ask.

// newestFormat is the newest format of entries that changes the effect of Apply or the
// contents of rows.
const newestFormat = stream.FormatFlow

// isFormat1 reports whether all entries so far had format 1.
func (m *machine) isFormat1() bool { return m.format < stream.FormatTaken }

// hasFormat13 reports whether an entry had format 13 or later.
func (m *machine) hasFormat13() bool { return m.format >= stream.FormatFlow }
