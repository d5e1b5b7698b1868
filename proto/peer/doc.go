// Package peerpb has the gRPC service that nodes serve to each other. What its calls carry is in
// package shoalpb. The Go code is generated ("make proto").
//
// cluster/rpc.go answers the calls. During an upgrade, a node of the previous release answers a call that it lacks with
// codes.Unimplemented, and still makes all calls that it knows.
package peerpb
