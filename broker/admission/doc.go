// Package admission decides which connections a node accepts and which clients it serves, and
// enforces the limits of clients.
//
// A connection passes its parts in this order:
//
//	Pace        how many connections are accepted per second
//	Bans        addresses that connect too often, or from which too many logins fail
//	FileBudget  how many connections and clients the limit of open files has room for
//	HalfOpen    connections without a CONNACK: how many there are, and what they hold
//	Operator    clients, users and addresses that an operator has banned in the whole cluster
//	Policy      who the client is and what it may do
//	Bans        clients that reconnect too often
//	Listener    how many clients one listener serves
//	Users       how many connections a user has
//	Bounds      limits and rates while the client is served
//
// Control combines them for a broker and counts what they refuse. Each part can be used
// alone.
//
// A new limit on clients needs a field in Limits, a row in the table of limits.go, and a call
// of Control.Refuse where it applies.
package admission
