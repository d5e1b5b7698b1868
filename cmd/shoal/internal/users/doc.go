// Package users gives meaning to the users, groups and rules that the directory stores. Logins applies them
// to clients, and Service changes them for the API. DESIGN.md says why a change is in force on all nodes
// when it returns.
//
// Both read an immutable directory.Users, so a login or a message takes no lock of the cluster. The only
// goroutine is that of Logins.Watch.
package users
