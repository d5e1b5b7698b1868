package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// holder is an MQTT 3 client. It notes when its messages begin and cease to wait.
type holder struct {
	client *client
	isHeld bool
}

func (h *holder) Held(shortage error) {
	if h.isHeld != (shortage != nil) {
		h.isHeld = shortage != nil
		h.client.note("held ", h.isHeld)
	}
}

func (*holder) Waits(error) bool { return true }

func (*holder) UnreadAcks() int { return 0 }

func retainFull() *shoalpb.Answer { return &shoalpb.Answer{Code: shoalpb.Code_CODE_RETAIN_FULL} }

// refusedRetained returns a client whose retained messages with these payloads have reached the shard, which has refused the first.
func refusedRetained(x *rig, want string, payloads ...string) (c *client, l *Link, publish func(topic, payload string)) {
	x.Tasks.Run(x.resumer.run)
	c, l = x.connected("c")
	l.holder = &holder{client: c}
	publish = func(topic, payload string) {
		l.Publish(retained(topic, payload), func(err error) { c.note(topic, payload, " ", err) })
	}
	for _, payload := range payloads {
		publish("t", payload)
	}
	x.expect("published", want)
	x.answer(retainFull())
	synctest.Wait()
	return c, l, publish
}

func TestRefusedRetainedMessageWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, _, publish := refusedRetained(x, "retain t1", "1")
		publish("u", "2")
		x.expect("first repeat", "retain t1")
		x.answer(retainFull())
		synctest.Wait()
		x.expect("pause", "")
		x.got(c, "still full", "held true")
		time.Sleep(spaceRetryInterval)
		synctest.Wait()
		x.expect("second repeat", "retain t1")
		x.answer()
		synctest.Wait()
		x.expect("the line goes on", "retain u2")
		x.answer()
		x.got(c, "room again", "t1 <nil>, held false, u2 <nil>")
	})
}

// TestRepeatKeepsTheLastWord: the deletion behind a refused value needs no room, and must not be undone.
func TestRepeatKeepsTheLastWord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		refusedRetained(x, "retain t1, retain t", "1", "")
		x.expect("repeat", "retain t")
	})
}

func TestCloseGivesUpRefusedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		_, l, publish := refusedRetained(x, "retain t1", "1")
		publish("u", "2")
		x.expect("repeat", "retain t1")
		l.Close(session.CloseRequest{})
		x.answer(retainFull())
		synctest.Wait()
		x.expect("the later message does not overtake", "close 1 drained")
	})
}

func TestRefusedMessageHoldsUpNoTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l, _ := refusedRetained(x, "retain t1", "1")
		x.expect("repeat", "retain t1")
		x.answer(retainFull())
		synctest.Wait()
		x.got(c, "still full", "held true")
		x.Pause()
		x.pause.busy = x.clients.all()
		x.isPauseReached()
		x.got(c, "slots are to move", "lost: "+session.ErrUnavailable.Error())
		l.Close(session.CloseRequest{})
		time.Sleep(spaceRetryInterval)
		synctest.Wait()
		if !x.isPauseReached() {
			t.Error("the pause is not reached")
		}
	})
}
