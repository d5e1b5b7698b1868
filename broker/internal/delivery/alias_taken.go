package delivery

// A connection has two sets of Topic Aliases (MQTT 5 §3.3.2.3.4): those that the client has set (TakenAliases), and those
// that the server has set for it (givenAliases). Neither is safe for concurrent use.

// TakenAliases holds the Topic Aliases that a client has set. The zero value is empty.
type TakenAliases struct{ names []string } // by alias, from 1

// Name returns the Topic Name of an alias, empty if there is none.
func (t *TakenAliases) Name(alias uint16) string {
	if alias == 0 || int(alias) > len(t.names) {
		return ""
	}
	return t.names[alias-1]
}

// Set sets the Topic Name of an alias, which must not be 0. It returns by how many bytes the
// stored names have grown.
func (t *TakenAliases) Set(alias uint16, name string) (grown int) {
	for len(t.names) < int(alias) {
		t.names = append(t.names, "")
	}
	grown = len(name) - len(t.names[alias-1])
	t.names[alias-1] = name
	return grown
}

// Bytes returns the size of the stored names.
func (t *TakenAliases) Bytes() (n int) {
	for _, name := range t.names {
		n += len(name)
	}
	return n
}
