package broker

// SetNamesUsers says whether messages carry the user name of their publisher. A Will has it if this was set at its CONNECT.
func (b *Broker) SetNamesUsers(on bool) { b.namesUsers.Store(on) }

// messageUser returns Message.User for the messages of c. The caller does not hold the connection's lock.
func (c *conn) messageUser() string {
	if !c.broker.namesUsers.Load() {
		return ""
	}
	c.io.Lock()
	defer c.unlock()
	return usernameOr(c.identity, "")
}
