package kafka

import "time"

const (
	// requestTimeout is how long a request may take, besides the wait that it asks of the broker.
	requestTimeout = 10 * time.Second
	// transactionTimeout is how long a dead writer without a successor holds up consumers.
	transactionTimeout = 30 * time.Second
	// callTimeout is longer, because Open may have to wait for another connector's transaction.
	callTimeout = 60 * time.Second
	// maxPatience keeps transactionTimeout below the 15 minutes that Kafka allows.
	maxPatience = 4
)

// patience is how often these timeouts are doubled. Kafka and its client fix them when a producer starts, so they cannot
// follow the bytes on a slow link.
type patience int32

func (p patience) stretch(timeout time.Duration) time.Duration { return timeout << p }

func (k *cluster) currentPatience() patience { return patience(k.patience.Load()) }

// noteFailure gives the next producer more time if a call with the patience p has failed late.
func (k *cluster) noteFailure(p patience, began time.Time) {
	if time.Since(began) >= p.stretch(requestTimeout) {
		k.patience.Store(int32(min(p+1, maxPatience)))
	}
}

// noteCommit ends the patience if the link is fast again.
func (k *cluster) noteCommit(began time.Time) {
	if time.Since(began) < requestTimeout/100 {
		k.patience.Store(0)
	}
}
