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
