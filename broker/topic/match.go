package topic

import "strings"

// MatchOne reports whether the Topic Filter matches the Topic Name (MQTT 5 §4.7). Both must
// be valid. It follows the standard literally: use it for a single filter, and as the
// reference in tests of Trie.
func MatchOne(filter, name string) bool {
	if isReserved(name) && (filter[:1] == "+" || filter[:1] == "#") {
		return false
	}
	return matchLevels(filter, name)
}

// matchLevels is MatchOne for levels that need not be the first ones.
func matchLevels(filter, name string) bool {
	for {
		want, filterRest, filterMore := strings.Cut(filter, separator)
		have, nameRest, nameMore := strings.Cut(name, separator)
		switch {
		case want == "#":
			return true
		case want != "+" && want != have:
			return false
		case !nameMore:
			// "sport/#" includes the parent level: it matches "sport".
			return !filterMore || filterRest == "#"
		case !filterMore:
			return false
		}
		filter, name = filterRest, nameRest
	}
}

// bridgeState matches the only Topic Names below $SYS that clients may publish to. Mosquitto's
// bridges use them to report whether they are connected.
const bridgeState = "$SYS/broker/connection/+/state"

// IsSystem reports whether only the server may publish to a Topic Name: to $SYS, and to
// everything below it except what bridges publish (MQTT 5 §4.7.2). Each tenant has a $SYS of its own.
func IsSystem(name string) bool {
	_, name = SplitTenant(name)
	return name == "$SYS" || strings.HasPrefix(name, "$SYS/") && !MatchOne(bridgeState, name)
}

// isReserved reports whether a Topic Name, or its first level, begins with $: wildcards at the
// start of a filter must not match it ([MQTT-4.7.2-1]).
func isReserved(name string) bool { return len(name) > 0 && name[0] == '$' }
