package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// ForceHead is Force for the head. *b may be a body that was stored long ago: the entry waits only from now on. Then e.Message
// needs only its topic.
func (st *Store) ForceHead(h Handle, b **body.Body, e Entry) {
	if *b != nil {
		e.late = uint32(min((*b).Age(st.now.Clock), queue.MaxLate))
	}
	st.touch(h)
	st.push(h, nil, b, e)
}
