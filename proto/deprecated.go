package shoalpb

// PresentFields has bit i set if the field with index i in the descriptor is set.
//
// Deprecated: it is generated only for messages whose fields are all messages. Look at the fields.
func (m *LoadHistory) PresentFields() (bits uint64) {
	if m.State != nil {
		bits |= 1 << 0
	}
	if m.KeepsDeclared {
		bits |= 1 << 1
	}
	return bits
}

// PresentFields has bit i set if the field with index i in the descriptor is set.
//
// Deprecated: it is generated only for messages whose fields are all messages. Look at the fields.
func (m *NodeUp) PresentFields() (bits uint64) {
	if m.Node != nil {
		bits |= 1 << 0
	}
	if m.Resumes != 0 {
		bits |= 1 << 1
	}
	return bits
}
