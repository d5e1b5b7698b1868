// Package admission has the rate limits, quotas and bans with which the broker protects a node. It decides which
// connections are accepted and which clients are served, and limits what a client may then do.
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
//	Tenant      how many connections a tenant has in the cluster, and its rates
//	Bounds      limits and rates while the client is served
//
// Control combines them for a broker and counts what they refuse. Each part can be used
// alone.
//
// By default a rate limit slows a client down: the node stops reading, and nothing is lost. MQTT
// itself could only end the connection, and then a whole fleet would reconnect at once.
//
// Automatic bans are off by default. A client is banned only together with its user and address,
// after it has authenticated. Otherwise an attacker could get other clients banned, and many
// devices share one address. Bans by operators are in the cluster's directory, because there are
// few and every node needs them for each CONNECT.
//
// docs/contributing.md says how to add a limit.
package admission
