package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

const (
	skipperName = "skipper"
	// standstillTime is how long the oldest message of a queue may wait before it is listed.
	standstillTime = 2 * time.Minute
	skipperPace    = 5 * time.Second
)

// skipper is an application with a persistent session that sends itself three kinds of messages. It acknowledges one, refuses
// one, and never answers the third.
type skipper struct {
	w    *world
	rand *rand.Rand
	stop context.CancelFunc
	done chan struct{}
	// Only run uses these.
	isSubscribed, hasSkipped bool
}

// addSkipper starts a skipper. Its check must follow when the cluster has healed.
func (l *load) addSkipper(r *rand.Rand) *skipper {
	ctx, stop := context.WithCancel(l.ctx)
	s := &skipper{w: l.w, rand: r, stop: stop, done: make(chan struct{})}
	l.running.Go(func() { s.run(ctx) })
	return s
}

func (s *skipper) run(ctx context.Context) {
	defer close(s.done)
	for worldtest.Pause(ctx, time.Second) {
		hello := &packet.Connect{Version: packet.V5, ClientID: skipperName, HasSessionExpiry: true, SessionExpiry: uint32(longExpiry.Seconds())}
		c := s.w.connect(ctx, pick(s.rand, s.w.processes()...), mqttPort, hello, 5*time.Second)
		if c == nil {
			continue
		}
		if s.isSubscribed = s.isSubscribed || c.Subscribe(ctx, skipperName+"/#", packet.QoS1, nil); s.isSubscribed {
			s.serve(ctx, c)
		}
		c.Close()
	}
}

// serve returns when the connection has ended or is silent.
func (s *skipper) serve(ctx context.Context, c *conn) {
	id := uint16(0)
	for heard := time.Now(); ctx.Err() == nil && !c.Ended && time.Since(heard) < 4*skipperPace; {
		for _, kind := range []string{"skipped", "refused", "good"} {
			if id++; kind != "skipped" || !s.hasSkipped {
				c.Send(&packet.Publish{Topic: []byte(skipperName + "/" + kind), QoS: packet.QoS1, PacketID: id})
			}
		}
		end := time.Now().Add(skipperPace)
		for p := c.Next(end); p != nil; p = c.Next(end) {
			heard = time.Now()
			switch m, ok := p.(*packet.Publish); {
			case !ok:
			case strings.HasSuffix(string(m.Topic), "skipped"):
				s.hasSkipped = true
			case strings.HasSuffix(string(m.Topic), "refused"):
				c.Send(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID, Code: packet.CodeUnspecifiedError})
			default:
				c.Answer(m)
			}
		}
	}
}

// check waits until all nodes name the skipper. Meanwhile nothing else may stand still, and its few refusals need no action.
// Then it deletes the session. s may be nil.
func (s *skipper) check() {
	if s == nil {
		return
	}
	w := s.w
	end := time.Now().Add(standstillTime + 4*skipperPace + noticeTime)
	for _, p := range w.processes() {
		for !s.isNamedBy(p) && !w.HasFailed() {
			if time.Now().After(end) {
				w.Violate(truthful, skipperName, "%s does not list a message that is never acknowledged: %+v", p, p.Health().Check(w.running).Problems)
			}
			time.Sleep(5 * time.Second)
		}
	}
	s.stop()
	<-s.done
	if _, err := w.ready()[0].Node().DeleteSession(w.running, skipperName); err != nil {
		w.Violate(healing, skipperName, "its session cannot be deleted: %v", err)
	}
}

func (s *skipper) isNamedBy(p *process) (isNamed bool) {
	only := []health.Party{{Kind: "client", Name: skipperName}}
	for _, x := range p.Health().Check(s.w.running).Problems {
		switch isOwn := slices.Equal(x.Affected, only); {
		case x.Kind == "queue_stalled" && isOwn:
			isNamed = x.NeedsAction()
		case x.Kind == "queue_stalled", isOwn && x.NeedsAction():
			s.w.Violate(truthful, skipperName, "%s gives a false alarm: %+v", p, x)
		}
	}
	return isNamed
}
