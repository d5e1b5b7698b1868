package topic

import "strings"

// A client's status, whether it is connected, has the topic $SYS/clients/{Client Identifier}/status.
const (
	clientsLevel = "$SYS/clients/"
	statusLevel  = "/status"
)

// Characters of Client Identifiers that have a meaning in Topic Names and Topic Filters are
// written as in a URL, and so is the percent sign.
var (
	escape   = strings.NewReplacer("%", "%25", "/", "%2F", "+", "%2B", "#", "%23")
	unescape = strings.NewReplacer("%25", "%", "%2F", "/", "%2B", "+", "%23", "#")
)

// OfStatus returns the topic of a client's status.
// That of a tenant's client is in the tenant's own $SYS: see Namespace.
func OfStatus(client string) string {
	tenant, own := SplitTenant(client)
	return JoinTenant(tenant, clientsLevel+escape.Replace(own)+statusLevel)
}

// KeyOf returns the key that selects the shard for a topic's retained message. It is the Topic Name, or
// the Client Identifier for a client's status. So the shard that has the session retains its status too.
func KeyOf(name string) string {
	if client, ok := ClientOf(name); ok {
		return client
	}
	return name
}

// ClientOf returns the client of a status topic; ok is false for all other topics.
func ClientOf(name string) (client string, ok bool) {
	tenant, name := SplitTenant(name)
	rest, ok := strings.CutPrefix(name, clientsLevel)
	if !ok {
		return "", false
	}
	client, ok = strings.CutSuffix(rest, statusLevel)
	return JoinTenant(tenant, unescape.Replace(client)), ok
}
