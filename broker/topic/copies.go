package topic

// MaxCopies is the largest number of matching subscriptions with a Subscription Identifier that get their own copies of a
// message. If a session has more, it gets one copy with all identifiers: a client could otherwise have each
// message sent a thousand times. Shards apply it, so it may change only with a new format of log entries.
const MaxCopies = 64
