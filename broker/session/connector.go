package session

import "strings"

// ConnectorPrefix begins the Client Identifiers that are reserved for the sessions of connectors.
const ConnectorPrefix = "$connector/"

// IsConnector reports whether a Client Identifier is reserved for connectors, so that no MQTT client may use it.
func IsConnector(client string) bool { return strings.HasPrefix(client, ConnectorPrefix) }

// ClusterProperty is a User Property. If a CONNECT has it, the CONNACK has it too, with the cluster's identifier. So a
// bridge knows whether a message has been in that cluster before.
const ClusterProperty = "shoal-cluster"
