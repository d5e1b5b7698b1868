// Package conformance tests the rules of the MQTT standard on three real servers, in virtual time
// (package servertest). If a rule needs two clients, or two connections of one client, they use two
// different nodes.
//
// A rule is one row of a table. It has the number and text from docs/conformance.md, the
// protocol versions and kinds of sessions to test, and a function that gets a scene. A scene gives each
// run its own Client Identifiers and topics. Connections use TCP, as clients of the operator and of a tenant. A selection
// of the rules also runs over TLS and WebSocket (transport_test.go).
//
// Rules that depend on limits are tested in package broker, and those that need dead nodes in
// the simulator. badinput_test.go tests input that is not MQTT: damaged data directories, and those of other clusters.
package conformance
