// Package payload extracts named values, called readings, from a message. For example, {"motor": {"rpm": 900}} has the
// reading motor.rpm. The page of readings, statistics, charts and exports all use it.
//
// It tolerates malformed payloads, but guesses nothing: one bad field does not hide the others, and an ambiguous text
// is no number. What connectors write is permanent, so they have a strict reader, package mapping. Both build on
// packages field and sparkplug.
//
// # Names
//
//	""               the payload is one value
//	motor.rpm        a member of an object; \. is a dot in a key
//	samples.0        an item of a list, by its position
//	values[temp].v   an item of a list, by its key: see itemKey
//	samples.temp     the items of a batch, which also have their positions: see Reader.batchIn
//	Motor/Speed      a metric of Sparkplug B
//	[alias 5]        such a metric, until Birth.Resolve has named it
//
// Publishers choose the payloads, so work and memory are bounded. The package does no I/O.
package payload
