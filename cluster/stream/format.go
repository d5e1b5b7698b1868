package stream

import "fmt"

// FirstFormat is the oldest format of log entries that is still read. The newest one is
// LastFormat. It is higher in builds with the tag shoalnext (format_next.go): they behave like a
// later version of Shoal, so that tests can upgrade a cluster.
//
// An entry of format f may be written once every node of the cluster serves version f; the
// directory keeps the lowest version. New kinds of commands and new fields are used only in
// the formats that know them.
//
// For a new format, add a constant below and name it in newest. If it changes what shards do or store,
// name it also in newestFormat of package shard.
const FirstFormat = 1

const newest = FormatFlow

// FormatOrder is the first format with the fields for takeovers that ask the former owner
// first, and with the other fields added at that time. The .proto files mark these fields
// and commands.
const FormatOrder = 2

// FormatRefusals is the first format in which a QoS 2 message is refused to its publisher
// when its register is full. It is also the first in which members of Shared Subscriptions
// pass on messages that they may not receive.
const FormatRefusals = 3

// FormatPayers is the first format in which shards know which payers (such as users) their
// sessions and retained messages belong to, and divide their limits among the payers.
const FormatPayers = 4

// FormatPresence is the first format in which shards keep the changes of clients' statuses until
// subscribers have been told.
const FormatPresence = 5

// FormatBans is the first format in which the directory has the bans that operators set.
const FormatBans = 6

// FormatBackups is the first format in which shards load backups.
const FormatBackups = 6

// FormatFastClients is the first format in which the client of a durable session may be sent more
// messages if it has acknowledged many at once.
const FormatFastClients = 7

// FormatTransfers is the first format in which shards can be added to a cluster, and get slots of
// others.
const FormatTransfers = 8

// FormatDetection is the first format in which the directory knows how long the leases of each
// process run.
const FormatDetection = 8

// FormatRegisters is the first format in which retained messages move with the slots of their topics.
// It is also the first in which live messages keep their QoS if they take their place in a replay, and
// in which a replay brings those that did not fit into the queue. It is the first in which a publisher
// that has lost its state may use a Packet Identifier for another message, also with DUP 1. And it is
// the first in which a QoS 2 message for a member of a Shared Subscription at a dead process goes to
// another member if the first one has QoS 1 or cannot have got it. It is the first in which a replay brings
// retained messages that newer ones have pushed out of the queue, and in which members of Shared Subscriptions
// with QoS 0 do not count while they are away.
const FormatRegisters = 9

// FormatPatterns is the first format in which the patterns of a durable session's Topic Filters are limited.
// It is also the first in which a client's former statuses are forgotten if many wait for their subscribers,
// in which a closed connection says which queue entries it has sent, so that the others are not kept from other members of
// Shared Subscriptions, and in which a shard that takes over the clock of another one still knows to which wall time it belongs.
const FormatPatterns = 10

// FormatCharges is the first format in which users are charged for long topics of retained messages, for unfinished QoS 2 messages, and for
// their part of filters with many subscribers. It is also the first in which nobody is told that a client has connected when an operator deletes its
// session, and in which a client's own message does not take the place of a retained one for a subscription with No Local, and in which
// a recovery may name shards that the directory does not know.
const FormatCharges = 11

// FormatTaken is the first format in which a user who has used up its share does not pay for a
// session that it takes over from another user.
const FormatTaken = 12

// FormatFlow is the first format in which a connection may change its window, records the PUBRECs of
// several messages with one command, and may have a queue that blocks publishers. It is also the first in which routes
// name the members of Shared Subscriptions and count those that are behind, and in which the backlog of a connected member
// may go to others. And it is the first in which shards lend each other their parts of the limit for all queues, every
// queue has a room of its own, and the longest queues pay for that limit.
// A new connection waits for its client's QoS 2 messages in the outbox, and a replay is complete although its queue overflows.
// Subscriptions with a Subscription Identifier may get their own copies of a message.
// Shards keep the sessions of connectors, and entries have their leader's wall time.
const FormatFlow = 13

// CheckFormat returns an error if this build cannot read entries of a format.
func CheckFormat(format uint32) error {
	switch {
	case format > LastFormat:
		return fmt.Errorf("entry of format %d, which a newer build has written; this one reads up to %d", format, LastFormat)
	case format < FirstFormat:
		return fmt.Errorf("entry of unknown format %d", format)
	}
	return nil
}
