// Package acl decides to which topics a client may publish and subscribe, by the rules of an access control list. The
// rules come from a file: Mosquitto's acl_file (mosquitto.go), or Shoal's own format in YAML (yaml.go). Both become one
// list, in which the first rule that applies decides.
//
// Set is the access.Authorizer. It holds the present rules, which Load can replace at any
// time. Each connected client has Permissions (permissions.go). They hold the rules for this
// client and its last answers. The rules are chosen once for each version of the file, and
// the client's names are filled into their filters (compile.go). Rules without such names are
// compiled once for all clients to which they apply (list.go). The matcher is that of the
// subscriptions (package topic).
//
// A Set may also have a Source, whose lists of rules come before the file's (source.go). The users of
// the cluster get their rules that way. Spec is a rule of the YAML format as data.
//
// A subscription is refused only if the client may receive nothing from it, and each delivery is
// checked. People subscribe to "#" and expect to get what they may read, as with Mosquitto, and
// rules change while subscriptions exist. Only a Shared Subscription must be covered completely,
// because each message that a member may not receive has to go to another member.
//
// Rules and their compiled form are immutable. A Set replaces them with an atomic pointer,
// and Permissions notice that at the next question. A client's own lock is held meanwhile,
// and under it, for a short time, that of the Rules. There are no goroutines.
package acl
