package check

import (
	"math"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLoad: a backup may come from anywhere. What a shard cannot apply would end all nodes once it is
// committed.
func TestLoad(t *testing.T) {
	message := func(topic string) *shoalpb.Message { return &shoalpb.Message{Topic: topic, Payload: []byte("x")} }
	session := func(filter string, next uint64) *shoalpb.Load {
		return &shoalpb.Load{Sessions: []*shoalpb.LoadSession{{Client: "c", NextSeq: next, Subscriptions: []*shoalpb.Subscription{{Filter: filter}}}}}
	}
	queue := func(client string, b ...byte) *shoalpb.Load {
		return &shoalpb.Load{Queues: []*shoalpb.LoadQueue{{Client: client, Queue: b}}}
	}
	exchange := func(id uint32) *shoalpb.Load {
		return &shoalpb.Load{Sessions: []*shoalpb.LoadSession{{Client: "c", Received: []*shoalpb.LoadReceived{{Id: id}}}}}
	}
	for name, tc := range map[string]struct {
		load *shoalpb.Load
		good bool
	}{
		"message":          {&shoalpb.Load{Messages: []*shoalpb.LoadMessage{{Number: 5, Message: message("t")}}}, true},
		"too high number":  {&shoalpb.Load{Messages: []*shoalpb.LoadMessage{{Number: math.MaxUint64, Message: message("t")}}}, false},
		"session":          {session("$share/g/a/#", 7), true},
		"too high next":    {session("a", math.MaxUint64), false},
		"no filter":        {session("", 7), false},
		"no valid filter":  {session("#/a", 7), false},
		"no filter behind": {session("$share/g", 7), false},
		"queue":            {queue("c", 1, 2, 1), true},
		"QoS 3":            {queue("c", 1, 2, 3), false},
		"half an entry":    {queue("c", 1, 2), false},
		"two entries 1":    {queue("c", 1, 2, 1, 0, 2, 1), false},
		"no share":         {queue("c", 1, 2, 1|1<<5, 0), false},
		"queue of nobody":  {queue("", 1, 2, 1), false},
		"the restore":      {queue("\x00backup b", 1, 2, 1), false},
		"exchange":         {exchange(65535), true},
		"too high id":      {exchange(65536), false},
		"no id":            {exchange(0), false},
		"wake":             {&shoalpb.Load{Wakes: []*shoalpb.LoadWake{{Client: "c"}}}, true},
		"a Will of QoS 3":  {&shoalpb.Load{Wakes: []*shoalpb.LoadWake{{Client: "c", Will: &shoalpb.Will{Message: &shoalpb.Message{Qos: 3}}}}}, false},
		"wake nobody":      {&shoalpb.Load{Wakes: []*shoalpb.LoadWake{{}}}, false},
		"due":              {&shoalpb.Load{Due: []*shoalpb.LoadDue{{Number: 1, Message: message("t")}}}, true},
		"due nothing":      {&shoalpb.Load{Due: []*shoalpb.LoadDue{{Number: 1}}}, false},
		"retained nothing": {&shoalpb.Load{Retained: []*shoalpb.LoadRetained{{}}}, false},
		"retained":         {&shoalpb.Load{Retained: []*shoalpb.LoadRetained{{Message: message("a/b")}}}, true},
		"retained for all": {&shoalpb.Load{Retained: []*shoalpb.LoadRetained{{Message: message("a/#")}}}, false},
	} {
		if err := Load(tc.load); (err == nil) != tc.good {
			t.Errorf("%s: %v", name, err)
		}
	}
}
