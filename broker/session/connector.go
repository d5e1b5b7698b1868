package session

import "strings"

// ConnectorPrefix begins the Client Identifiers that are reserved for the sessions of connectors.
const ConnectorPrefix = "$connector/"

// IsConnector reports whether a Client Identifier is reserved for connectors, so that no MQTT client may use it.
func IsConnector(client string) bool { return strings.HasPrefix(client, ConnectorPrefix) }

// LeftoverPrefix begins the names of the sessions that keep messages of a Shared Subscription until a member has room for them.
const LeftoverPrefix = "$leftover/"

// IsClient reports whether a name is that of an MQTT client, and not reserved for a session that Shoal keeps for itself.
// Some of those begin with U+0000, which no Client Identifier has ([MQTT-1.5.4-2]).
func IsClient(name string) bool {
	return !IsConnector(name) && !strings.HasPrefix(name, LeftoverPrefix) && !strings.HasPrefix(name, "\x00")
}

// ClusterProperty is a User Property. If a CONNECT has it, the CONNACK has it too, with the cluster's identifier. So a
// bridge knows whether a message has been in that cluster before.
const ClusterProperty = "shoal-cluster"
