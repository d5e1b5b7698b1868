// Package users implements the users, groups and access rules that operators manage in the cluster, as opposed to those
// in a node's files. The directory stores them. Logins authenticates and authorizes clients with them, and Service
// changes them for the API. GuessLimiter limits attempts to guess passwords. DESIGN.md says why a change is in force on
// all nodes when it returns.
//
// Both read an immutable directory.Users, so a login or a message takes no lock of the cluster. The server
// runs Logins.Watch and Sharing.Run in goroutines.
package users
