package shard

import "github.com/shoalmq/shoal/cluster/stream"

// During a rolling upgrade, nodes of an older release apply the same log. So an entry must have
// exactly the effect that it has in the release that introduced its format, and a shard has four
// behaviours: formats 1, 12, 13 and 14. All differences are behind the predicates below.
// The constants of package stream list them.
//
// Live, Limits, Announce, Load and Arrival never occur in format 1, so their code does not ask.

// newestFormat is the newest format of entries that changes the effect of Apply or the
// contents of rows.
const newestFormat = stream.FormatLosses

// isFormat1 reports whether all entries so far had format 1.
func (m *machine) isFormat1() bool { return m.format < stream.FormatTaken }

// hasFormat13 reports whether an entry had format 13 or later.
func (m *machine) hasFormat13() bool { return m.format >= stream.FormatFlow }

// hasFormat14 reports whether an entry had format 14 or later.
func (m *machine) hasFormat14() bool { return m.format >= stream.FormatLosses }
