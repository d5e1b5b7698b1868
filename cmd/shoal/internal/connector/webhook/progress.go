package webhook

import (
	"maps"
	"sync"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// progress remembers the server's answers to the messages of the current batch. It outlives a writer.
// Otherwise a batch would begin anew after each error, and never get through a server that allows fewer
// requests at a time than the batch needs.
type progress struct {
	mu   sync.Mutex
	from target.Source
	// answers has the reason for each refused message, and "" for each delivered one.
	answers map[uint64]string
}

// sortOut returns the messages of a batch that have no answer yet, and the rejections of those that
// were refused. It forgets earlier batches.
func (p *progress) sortOut(from target.Source, batch []target.Message) (unsent []*target.Message, rejected target.Rejections) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.from != from || p.answers == nil {
		p.from, p.answers = from, map[uint64]string{}
	}
	if len(batch) > 0 {
		maps.DeleteFunc(p.answers, func(seq uint64, _ string) bool { return seq < batch[0].Seq })
	}
	for i := range batch {
		switch reason, isAnswered := p.answers[batch[i].Seq]; {
		case !isAnswered:
			unsent = append(unsent, &batch[i])
		case reason != "":
			rejected = append(rejected, target.Rejection{Seq: batch[i].Seq, Reason: reason})
		}
	}
	return unsent, rejected
}

// record notes that parts were delivered, or refused if there is a reason.
func (p *progress) record(from target.Source, parts []part, reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.from == from {
		for _, part := range parts {
			p.answers[part.message.Seq] = reason
		}
	}
}

// isDelivered reports whether the server has accepted a message of the current batch.
func (p *progress) isDelivered(from target.Source, seq uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	reason, isAnswered := p.answers[seq]
	return p.from == from && isAnswered && reason == ""
}
