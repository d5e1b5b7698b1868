package clustertest

import (
	"context"
	"io"
	"testing"

	"google.golang.org/grpc"
)

// Stream is a stream that another node has opened to this one, for functions that serve one. The
// test is the other node: it sends Requests, which it closes at the end, and receives Replies.
type Stream[Req, Rep any] struct {
	grpc.ServerStream
	ctx      context.Context
	Requests chan *Req
	Replies  chan *Rep
}

// Serve serves a stream that begins with a request. over receives the result of serve.
func Serve[Req, Rep any](t testing.TB, serve func(grpc.BidiStreamingServer[Req, Rep]) error, first *Req) (s *Stream[Req, Rep], over <-chan error) {
	s = &Stream[Req, Rep]{ctx: Context(t), Requests: make(chan *Req, 1), Replies: make(chan *Rep, 100)}
	s.Requests <- first
	result := make(chan error, 1)
	go func() { result <- serve(s) }()
	return s, result
}

// Context implements grpc.ServerStream.
func (s *Stream[Req, Rep]) Context() context.Context { return s.ctx }

// Recv implements grpc.BidiStreamingServer.
func (s *Stream[Req, Rep]) Recv() (*Req, error) {
	select {
	case r, some := <-s.Requests:
		if !some {
			return nil, io.EOF
		}
		return r, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// Send implements grpc.BidiStreamingServer.
func (s *Stream[Req, Rep]) Send(r *Rep) error {
	select {
	case s.Replies <- r:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}
