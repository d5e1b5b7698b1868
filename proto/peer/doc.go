// Package peerpb has the gRPC service that nodes serve to each other. What its calls carry is in
// package shoalpb. The Go code is generated ("make proto").
//
// Its interfaces are released, and gain no methods. New calls go into cluster/internal/callpb.
package peerpb
