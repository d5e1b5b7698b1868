// Package ordinary has a table of ordinary loads, and the clients that put them on an MQTT broker.
//
// A load is one kind of reader with one habit, the traffic that it is sent, and the limit of its queue. The table,
// testdata/loads.txt, says for each what arrives and how long that takes. So a change of the rules for one kind of
// client shows what it costs all the others.
//
// The clients use only the clock and the connections that they are given. TestOrdinaryLoads in
// cmd/shoal/test/scenario runs them in virtual time, and cmd/bench against real processes.
package ordinary
