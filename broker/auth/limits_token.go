package auth

import "time"

// Limits of tokens and callbacks.
const (
	// maxTokenBytes is enough for the distinguished names of the 1,015 groups that Active Directory allows a person.
	maxTokenBytes = 256 << 10
	// maxLeeway is the largest leeway: clocks that differ more should be corrected.
	maxLeeway = 5 * time.Minute
	// maxGroups and maxClaims limit the memory for each client.
	maxGroups = 4096
	maxClaims = 512
	// maxGrants limits the rules that come with a proof, because each publish may have to
	// check all of them.
	maxGrants = 256
	// minSecretBytes: RFC 7518 §3.2 requires the size of the digest.
	minSecretBytes = 32
	// minRSABits: RFC 7518 §3.3.
	minRSABits = 2048
	// maxKeys limits how many keys are tried for a token that does not name its key.
	maxKeys = 64
	// maxKeysBytes limits files and HTTP responses with keys.
	maxKeysBytes = 1 << 20
	// fetchTimeout is how long fetching keys may take. A client waits for it only if there
	// are no usable keys.
	fetchTimeout = 5 * time.Second
	// minRefetchInterval limits how often keys are fetched because clients send invented key names,
	// or because the issuer is down.
	minRefetchInterval = 10 * time.Second

	// maxCallbacks limits the requests that run at the same time. If the back end needs 10 ms
	// for each, it still answers 6,400 clients a second.
	maxCallbacks = 64
	// maxFurtherCallbacks is how many of them may be about topics for clients that have a request in progress already.
	maxFurtherCallbacks = maxCallbacks / 2
	// maxAnswerBytes has room for all that a token can say.
	maxAnswerBytes = maxTokenBytes
	// maxCachedAnswers and maxCachedBytes limit the cache: an answer takes about 300 bytes, and more if
	// the client has many rights.
	maxCachedAnswers = 100_000
	maxCachedBytes   = 16 << 20
	// maxCachedDenials limits the refused logins in it.
	maxCachedDenials = 20_000
	// maxAnsweredRequests is how many requests are kept to find out whether a back end that answers 404 still works.
	maxAnsweredRequests = 8
	// maxTopicWait is how long a question about a topic may wait for its turn.
	maxTopicWait = 30 * time.Second
	// After breakerFailures failures in a row, the clients that had them are stopped. breakerPause is the time between two
	// probes: long enough for a back end to start, and short enough for clients that try again.
	breakerFailures = 5
	breakerPause    = 2 * time.Second
	// breakerStrangers is for how many unknown clients a back end that keeps failing is asked in each breakerPause.
	breakerStrangers = 500
	// maxBreakerClients bounds a generation of the clients that a breaker knows, at about 2 MiB.
	maxBreakerClients = 50_000

	// A series of failures is reported from minReportedFailures on, with up to maxNamedClients clients. It ends
	// recoveryTime after its last failure if there was a success since, and else after failureMemory.
	minReportedFailures = 3
	maxNamedClients     = 10
	recoveryTime        = 15 * time.Second
	failureMemory       = 5 * time.Minute
)
