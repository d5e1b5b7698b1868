// Package explain is the logic of shoal explain. It says in words why a client got no message of a topic, or why it
// should have got one.
//
// It is pure: Explain turns Facts, which the program has collected from all nodes, into an
// Explanation. An Explanation has a text for each step of a message's way, from the session to the
// window of the connection, and a verdict: one Reason, the fact that decides, and what to do.
//
// # How the verdict is found
//
// The table causes in causes.go has one function for each thing that can go wrong, in the order in
// which they count. Certain causes come first, such as a missing subscription. Then come events
// that the nodes remember of this topic and client, such as a dropped message. Then come the causes
// for which a message reaches no queue: those at the publisher (publishers.go), and those of its time
// (timing.go). Causes that apply only to some messages come last, such as No Local. The first
// function that finds its cause gives the verdict. Connectors have their own table, and so have the
// questions about a client alone (client.go) and a topic alone (topic.go).
//
// A verdict that is a guess says "probably", and gives its facts. Another client is a cause only if a
// fact ties it to the topic: it has published there, or its name is a level of the topic. That no cause is found does not
// show that a message was delivered: without evidence for that, the Reason is Unknown.
package explain
