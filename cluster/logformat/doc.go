// Package logformat numbers the formats of log entries. A cluster's version is the newest format that all its nodes
// understand, and leaders write their entries in that format.
package logformat
