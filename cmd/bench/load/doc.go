//go:build linux

// Package load has the MQTT load generators of cmd/bench. They share the machine with the brokers that they measure, so
// they do as little as possible: one goroutine has all connections in an epoll set, packets are encoded once, and one
// write carries all that a read allows.
//
// Each kind of load (such as Flow, Devices or Requests) is a struct whose Run connects the clients to a
// Target, loads it, disconnects them and returns Figures. Clients speak MQTT 3.1.1, which all
// brokers know. A lost message is an error, and so is one that arrives twice, except at QoS 1.
//
// The CPU time in Figures is that of the brokers' processes alone.
package load
