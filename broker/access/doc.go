// Package access declares the interfaces through which the broker authenticates and authorizes clients, so that it
// depends on no particular method. For a new connection, the broker calls them in this order:
//
//	Handshaker     reads what precedes MQTT, such as a TLS handshake, and returns the client's address and certificate (Peer)
//	Authenticator  checks the Credentials of CONNECT, and returns who the client is (Identity)
//	Authorizer     returns the client's Permissions, which are then asked about each PUBLISH, SUBSCRIBE and delivery
//
// Packages listener, auth and acl implement them, and so does package users of cmd/shoal for the users that the cluster
// stores. There is no state here: values such as Identity and Peer do not change once they have been returned.
package access
