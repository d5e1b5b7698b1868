// Package ordinary is a regression table for message delivery. It runs about a hundred everyday loads against an MQTT
// broker, such as a slow subscriber that gets a burst of messages.
//
// A load is one kind of subscriber with one behaviour, the traffic that it is sent, and the limit of its queue. The
// table, testdata/loads.txt, says for each what arrives and how long that takes. So a change of the rules for one kind
// of client shows what it costs all the others.
//
// The clients use only the clock and the connections that they are given. TestOrdinaryLoads in
// cmd/shoal/test/scenario runs them in virtual time, and cmd/bench against real processes.
package ordinary
