// Package streamloop has the reconnect loop that all streams between nodes share, such as a node's commands to a
// shard's leader, or the renewals of its lease. Run dials the present target, sends requests, and takes the replies in
// order. If the connection breaks, or the target owes an answer and stays silent, Run dials again. The caller's Stream
// decides what to send, to keep and to send again. cluster/DESIGN.md has the reasons.
package streamloop

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// Pipe carries requests to one target, and its replies back in order. One goroutine calls
// Send and another one Recv. Both end when the context ends that the pipe was dialled with.
// After a Send has failed, Recv returns the replies that came before, and then fails too.
// Close is called when both have returned.
type Pipe[Req, Rep any] interface {
	Send(Req) error
	Recv() (Rep, error)
	Close()
}

// Stream is what Run serves. Only the loop's goroutine calls its methods.
type Stream[Req, Rep any] interface {
	// Wait blocks until there is something to send or a reply to wait for. It returns false
	// to end the loop, and always soon after ctx has ended.
	Wait(ctx context.Context) bool
	// Dial opens a pipe to the present target. The pipe ends with ctx.
	Dial(ctx context.Context) (Pipe[Req, Rep], error)
	// Begin is called when a pipe was opened. Unanswered requests must be sent again first.
	Begin()
	// Next returns the next request. some is false if there is none before the next wake,
	// reply or tick.
	Next() (req Req, some bool)
	// Wake receives when Next may return something new.
	Wake() <-chan struct{}
	// Take handles a reply. After an error the loop leaves this pipe, and passes the error
	// to Left.
	Take(Rep) error
	// Owed reports whether the target has to send something: an answer, or a sign of life.
	Owed() bool
	// Tick is called every Options.Tick while a pipe is open.
	Tick()
	// Left is called when the pipe has ended or could not be opened; err says why. The loop
	// waits at least the returned time before it dials again.
	Left(err error) (wait time.Duration)
}

// Options are the settings of a loop.
type Options struct {
	// Silence is how long a target may stay silent while Owed is true. Then the loop leaves
	// it. 0 means for ever: for streams to a process, which no other target can replace.
	// They end when the process is fenced.
	Silence time.Duration
	// Retry is the pause before the loop dials again. It doubles up to RetryMax while no
	// target accepts anything.
	Retry, RetryMax time.Duration
	// Tick is how often Stream.Tick is called, on the beats of package task; 0 is never.
	Tick time.Duration
	// Duplex makes another goroutine call Send, so that replies are taken while it waits. It is
	// for targets that take no more requests until their replies are taken.
	Duplex bool
}

// ErrSilent is the reason for leaving a target that was silent for longer than
// Options.Silence.
var ErrSilent = errors.New("the target did not answer in time")

// Run serves s until Wait returns false, which it does when ctx ends.
func Run[Req, Rep any](ctx context.Context, s Stream[Req, Rep], o Options) {
	retry := o.Retry
	for s.Wait(ctx) {
		served, err := dialAndServe(ctx, s, o)
		if served {
			retry = o.Retry
		}
		task.Pause(ctx, max(s.Left(err), retry))
		retry = min(2*retry, max(o.RetryMax, o.Retry))
	}
}

// dialAndServe dials one target and serves it until the pipe ends. served reports whether the
// stream accepted a reply of the target.
func dialAndServe[Req, Rep any](parent context.Context, s Stream[Req, Rep], o Options) (served bool, err error) {
	ctx, leave := context.WithCancelCause(parent)
	defer leave(nil)
	x := &exchange[Req, Rep]{s: s, cancel: leave, silence: o.Silence}
	x.startTimer() // dialling counts as waiting for the target, because it opens connections
	pipe, err := s.Dial(ctx)
	if err == nil {
		err = x.serve(pipe, o)
		pipe.Close()
	}
	x.stopTimer()
	if cause := context.Cause(ctx); errors.Is(cause, ErrSilent) {
		err = cause
	}
	return x.served, err
}

// exchange is the state of one pipe.
type exchange[Req, Rep any] struct {
	s       Stream[Req, Rep]
	cancel  context.CancelCauseFunc
	silence time.Duration
	// timer ends the pipe; nil if it was never set.
	timer *time.Timer
	// timerRunning is set between startTimer and stopTimer or the timeout.
	timerRunning bool
	served       bool
	// With Options.Duplex, requests go to the goroutine that calls Send, and sent has its results.
	// sending is set while a result is due.
	requests chan Req
	sent     chan error
	sending  bool
}

// startTimer starts the timer, unless it is running. The loop itself cannot measure the time,
// because it may be blocked in Send: a frozen target reads no bytes.
func (x *exchange[Req, Rep]) startTimer() {
	switch {
	case x.silence == 0 || x.timerRunning:
	case x.timer == nil:
		x.timer = time.AfterFunc(x.silence, func() { x.cancel(ErrSilent) })
		x.timerRunning = true
	default:
		x.timer.Reset(x.silence)
		x.timerRunning = true
	}
}

// stopTimer stops the timer.
func (x *exchange[Req, Rep]) stopTimer() {
	if x.timerRunning {
		x.timer.Stop()
		x.timerRunning = false
	}
}

// updateTimer starts or stops the timer as Owed says. If heard is set, the target has just sent
// something and the time begins anew.
func (x *exchange[Req, Rep]) updateTimer(heard bool) {
	switch {
	case !x.sending && !x.s.Owed():
		x.stopTimer()
	case heard && x.timerRunning:
		x.timer.Reset(x.silence)
	default:
		x.startTimer()
	}
}

// serve sends requests and takes replies until the pipe ends. It also takes the replies
// that came before the end, unless Take has returned an error.
func (x *exchange[Req, Rep]) serve(pipe Pipe[Req, Rep], o Options) error {
	replies := make(chan Rep, 2)
	var broken error // written by receive until it closes replies
	go func() {
		defer close(replies)
		broken = receive(pipe, replies)
	}()
	if o.Duplex {
		defer x.startSending(pipe)()
	}
	x.s.Begin()
	x.stopTimer()
	x.updateTimer(false)
	err := x.loop(pipe, replies, o.Tick)
	x.cancel(err)
	for r := range replies {
		if err == nil {
			err = x.s.Take(r)
		}
	}
	if err == nil {
		err = broken
	}
	return err
}

// startSending starts the goroutine that calls Send. stop waits for it.
func (x *exchange[Req, Rep]) startSending(pipe Pipe[Req, Rep]) (stop func()) {
	x.requests, x.sent = make(chan Req, 1), make(chan error, 1)
	var sends sync.WaitGroup
	sends.Go(func() {
		for req := range x.requests {
			x.sent <- pipe.Send(req)
		}
	})
	return func() {
		close(x.requests)
		sends.Wait()
	}
}

func receive[Req, Rep any](pipe Pipe[Req, Rep], replies chan<- Rep) error {
	for {
		r, err := pipe.Recv()
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		replies <- r
	}
}

// loop sends requests and takes replies. It returns the error of Take, or nil if the
// pipe is broken.
func (x *exchange[Req, Rep]) loop(pipe Pipe[Req, Rep], replies <-chan Rep, every time.Duration) error {
	var ticker *time.Timer
	var tick <-chan time.Time
	if every > 0 {
		ticker = time.NewTimer(task.Beat(every))
		defer ticker.Stop()
		tick = ticker.C
	}
	sendable := true
	for {
		if sendable && !x.sending {
			sendable = x.sendAll(pipe)
		}
		wake := x.s.Wake()
		if x.sending { // Next is called after that anyway
			wake = nil
		}
		select {
		case err := <-x.sent:
			x.sending, sendable = false, err == nil
			x.updateTimer(false)
		case r, ok := <-replies:
			if !ok {
				return nil
			}
			if err := x.s.Take(r); err != nil {
				return err
			}
			x.served = true
			x.updateTimer(true)
		case <-wake:
		case <-tick:
			ticker.Reset(task.Beat(every))
			x.s.Tick()
		}
	}
}

// sendAll sends all available requests; with Options.Duplex it begins to send one. It returns false if
// sending has failed: then nothing more can be sent on this pipe, but replies may still come.
func (x *exchange[Req, Rep]) sendAll(pipe Pipe[Req, Rep]) (sendable bool) {
	for {
		req, some := x.s.Next()
		if !some {
			return true
		}
		x.startTimer()
		if x.requests != nil {
			x.sending = true
			x.requests <- req
			return true
		}
		if pipe.Send(req) != nil {
			return false
		}
		x.updateTimer(false)
	}
}
