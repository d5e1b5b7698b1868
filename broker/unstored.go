package broker

// Unstored returns how many messages of QoS 1 and 2 the clean sessions of this node have not acknowledged. They are only in memory,
// so they would end with the process. It visits all connections.
func (b *Broker) Unstored() (messages int) {
	for _, c := range b.connections() {
		if c.phase.Load() != phaseServing || c.accepted.durable {
			continue
		}
		c.io.Lock()
		if messages += c.sender.HeldMessages(); c.sender.HasUnfinished() {
			messages += c.turn().MemberLoad().Unfinished
		}
		c.unlock()
	}
	return messages
}
