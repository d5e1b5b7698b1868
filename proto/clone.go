package shoalpb

// Clone copies m and everything that it points to.
func Clone(m *Message) *Message {
	n := len(m.Payload)
	data := make([]byte, n+len(m.Properties))
	copy(data, m.Payload)
	copy(data[n:], m.Properties)
	return &Message{
		Topic: m.Topic, Payload: data[:n:n], Properties: data[n:], Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: m.ExpiryMs, Publisher: m.Publisher, User: m.User, Payer: m.Payer, PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs,
		History: m.History,
	}
}

// WithReceived returns m with ReceivedUs, unless it has that already or is nil. A message that is copied to another place so keeps the
// time at which it was first stored. The result shares what m points to.
func (m *Message) WithReceived(us uint64) *Message {
	if m == nil || m.ReceivedUs != 0 {
		return m
	}
	return &Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: m.ExpiryMs, Publisher: m.Publisher, User: m.User, Payer: m.Payer, PublishedUs: m.PublishedUs, ReceivedUs: us,
		History: m.History,
	}
}
