package raftnet

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// answerAll answers what arrives for group 1 as raft would, until m stops.
func answerAll(m *member, answer func(cmd any) (any, error)) {
	tr := m.mux.Group(1)
	go func() {
		for {
			select {
			case rpc := <-tr.Consumer():
				rpc.Respond(answer(rpc.Command))
			case <-tr.ctx.Done():
				return
			}
		}
	}()
}

func agree(cmd any) (any, error) {
	return &raft.AppendEntriesResponse{Term: cmd.(*raft.AppendEntriesRequest).Term, Success: true}, nil
}

func heartbeat(m *member, to string, term uint64) error {
	return m.mux.Group(1).AppendEntries("", raft.ServerAddress(to), &raft.AppendEntriesRequest{Term: term}, new(raft.AppendEntriesResponse))
}

func pair(t *testing.T, l *links) (a, b *member) {
	bk := newBook()
	return startMember(t, bk, l, "a", "d1"), startMember(t, bk, l, "b", "d2")
}

func TestWrongDiskIsRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		if err := heartbeat(a, "b/d2", 1); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			err := heartbeat(a, "b/old", 1)
			if err == nil || !strings.Contains(err.Error(), "this is b/d2, not b/old") {
				t.Fatalf("to another disk: %v", err)
			}
		}
		if n := len(b.log.With("not b/old")); n != 1 {
			t.Errorf("logged %d times, want once", n)
		}
	})
}

// TestHintsOfAddresses: somebody silent is at the first address, strangers, another node and
// nobody at some of the others. The node is found, wherever its own address stands.
func TestHintsOfAddresses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		bk := newBook()
		a, b, c := startMember(t, bk, nil, "a", "d1"), startMember(t, bk, nil, "b", "d2"), startMember(t, bk, nil, "c", "d3")
		answerAll(b, agree)
		answerAll(c, agree)
		at := func(accepted func(net.Conn)) string {
			l, err := bk.listen()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			go func() {
				for {
					x, err := l.Accept()
					if err != nil {
						return
					}
					accepted(x)
				}
			}()
			return l.Addr().String()
		}
		silent := at(func(x net.Conn) { t.Cleanup(func() { x.Close() }) })
		stranger := at(func(x net.Conn) {
			x.Write([]byte("220 mail.example.com ready\r\n"))
			x.Close()
		})
		own, other, nobody := bk.addrs["b"][0], bk.addrs["c"][0], worldtest.Host(1).Addr(1)
		forged := []string{own}
		for range 100 {
			forged = append(forged, at(func(x net.Conn) { x.Close() }))
		}
		for _, addrs := range [][]string{{silent, own}, {other, nobody, stranger, own}, {nobody, own}, forged} {
			a.pool.Forget("b")
			bk.set("b", addrs...)
			await(t, "b answers", func() bool { return heartbeat(a, "b/d2", 1) == nil })
			for range 10 {
				if err := heartbeat(a, "b/d2", 1); err != nil {
					t.Fatalf("the connection did not stay: %v", err)
				}
			}
		}
	})
}

func TestOtherClusterIsRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		b.cluster = "c2"
		err := heartbeat(a, "b/d2", 1)
		if err == nil || !strings.Contains(err.Error(), "ANOTHER CLUSTER") {
			t.Fatalf("to another cluster: %v", err)
		}
		if len(b.log.With("level=ERROR")) != 1 {
			t.Errorf("log: %s", b.log)
		}
		b.cluster = ""
		if err := heartbeat(a, "b/d2", 1); status.Code(unwrap(err)) != codes.Unavailable {
			t.Fatalf("to an unborn node: %v", err)
		}
	})
}

// unwrap returns the gRPC error inside.
func unwrap(err error) error {
	for err != nil {
		if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
			return err
		}
		u, ok := err.(interface{ Unwrap() error })
		if !ok {
			return err
		}
		err = u.Unwrap()
	}
	return nil
}

func TestClosedGroup(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		if err := heartbeat(a, "b/d2", 1); err == nil || !strings.Contains(err.Error(), errNotOpen.Error()) {
			t.Fatalf("to a group that is not open: %v", err)
		}
		answerAll(b, agree)
		if err := heartbeat(a, "b/d2", 1); err != nil {
			t.Fatal(err)
		}
		a.mux.Group(1).Close()
		if a.mux.Group(1).ctx.Err() != nil {
			t.Fatal("the group did not open again")
		}
		if err := heartbeat(a, "b/d2", 1); err != nil {
			t.Fatal(err)
		}
		a.mux.Close()
		if err := heartbeat(a, "b/d2", 1); err == nil {
			t.Fatal("a closed mux still sends")
		}
	})
}

func TestGarbledFrames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		conn, err := a.pool.Conn("b", Append)
		if err != nil {
			t.Fatal(err)
		}
		ok := flat(hello{cluster: "c1", from: "a/d1", to: b.self, group: 1}.encode())
		for name, frames := range map[string][][]byte{
			"empty hello":    {{}},
			"no hello":       {{byte(KindVote)}},
			"other version":  {{tagHello, 9}},
			"empty request":  {ok, {}},
			"unknown kind":   {ok, {0x3f}},
			"cut request":    {ok, {byte(KindVote), 1}},
			"many entries":   {ok, append(flat(encodeAppend(&raft.AppendEntriesRequest{}))[:7], 0xff, 0xff, 0xff, 0xff, 0x0f)},
			"chunk in calls": {ok, {tagChunk}},
		} {
			s, err := conn.NewStream(context.Background(), &callsMethod, "/"+serviceName+"/Calls")
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range frames {
				s.SendMsg(&Raw{f}) // the answer tells
			}
			var answer Raw
			if err := s.RecvMsg(&answer); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestHeartbeatOvertakes: a raft main loop that stands still in one group does
// not hold up its settled heartbeats, nor another group.
func TestHeartbeatOvertakes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		tr := b.mux.Group(1)
		tr.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(agree(rpc.Command)) })
		go func() { // the main loop answers once and then stands still
			rpc := <-tr.Consumer()
			rpc.Respond(agree(rpc.Command))
		}()
		if err := heartbeat(a, "b/d2", 5); err != nil {
			t.Fatal("first heartbeat of a term, by the main loop:", err)
		}
		p, err := a.mux.Group(1).AppendEntriesPipeline("", "b/d2")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		for range pipelineDepth {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 5, Entries: []*raft.Log{{Data: make([]byte, maxAppendBytes)}}}, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		for range 10 {
			if err := heartbeat(a, "b/d2", 5); err != nil {
				t.Fatal("heartbeat behind entries:", err)
			}
		}
		two := b.mux.Group(2)
		go func() {
			rpc := <-two.Consumer()
			rpc.Respond(agree(rpc.Command))
		}()
		var resp raft.AppendEntriesResponse
		if err := a.mux.Group(2).AppendEntries("", "b/d2", &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}, &resp); err != nil {
			t.Fatal("append of another group:", err)
		}
	})
}

// TestFastPathOnlyWhenSettled: a heartbeat that could set the term goes to the
// main loop: of a new term, and after a candidacy.
func TestFastPathOnlyWhenSettled(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(a, func(any) (any, error) { return &raft.RequestPreVoteResponse{}, nil })
		tr := b.mux.Group(1)
		slow := make(chan uint64, 10)
		answerAll(b, func(cmd any) (any, error) {
			slow <- cmd.(*raft.AppendEntriesRequest).Term
			return agree(cmd)
		})
		fast := make(chan uint64, 10)
		tr.SetHeartbeatHandler(func(rpc raft.RPC) {
			fast <- rpc.Command.(*raft.AppendEntriesRequest).Term
			rpc.Respond(agree(rpc.Command))
		})
		beat := func(term uint64, path chan uint64) {
			t.Helper()
			if err := heartbeat(a, "b/d2", term); err != nil {
				t.Fatal(err)
			}
			select {
			case got := <-path:
				if got != term {
					t.Fatalf("term %d arrived as %d", term, got)
				}
			default:
				t.Fatalf("heartbeat of term %d took the other path", term)
			}
		}
		beat(1, slow)
		beat(1, fast)
		beat(2, slow)
		beat(2, fast)
		await(t, "a pre-vote is answered", func() bool {
			return tr.RequestPreVote("", "a/d1", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{}) == nil
		})
		beat(2, slow)
		beat(2, fast)
	})
}

// TestCloseWaitsForFastPath: the storage is closed after the Transport, and raft's handler may still write to it.
func TestCloseWaitsForFastPath(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		tr := b.mux.Group(1)
		answerAll(b, agree)
		await(t, "the first heartbeat", func() bool { return heartbeat(a, "b/d2", 1) == nil })
		entered, release, closed := make(chan struct{}, 1), make(chan struct{}), make(chan error, 1)
		defer close(release)
		tr.SetHeartbeatHandler(func(raft.RPC) {
			select {
			case entered <- struct{}{}:
			default:
			}
			<-release
		})
		await(t, "the fast path", func() bool { return heartbeat(a, "b/d2", 1) != nil && len(entered) > 0 })
		go func() { closed <- tr.Close() }()
		select {
		case <-closed:
			t.Error("Close has returned while the handler runs")
		case <-time.After(100 * time.Millisecond):
		}
	})
}

func TestPipelineBreak(t *testing.T) {
	for name, breakIt := range map[string]func(a, b *member){
		"peer dies":        func(a, b *member) { b.srv.Stop() },
		"connection lost":  func(a, b *member) { a.pool.Forget("b") },
		"transport closed": func(a, b *member) { a.mux.Group(1).Close() },
		"group closed":     func(a, b *member) { b.mux.Group(1).Close() },
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				a, b := pair(t, nil)
				arrived := make(chan struct{}, pipelineDepth)
				tr := b.mux.Group(1)
				go func() {
					for {
						select {
						case <-tr.Consumer(): // never answered
							arrived <- struct{}{}
						case <-tr.ctx.Done():
							return
						}
					}
				}()
				p, err := a.mux.Group(1).AppendEntriesPipeline("", "b/d2")
				if err != nil {
					t.Fatal(err)
				}
				defer p.Close()
				var sent []raft.AppendFuture
				for range pipelineDepth {
					f, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}, new(raft.AppendEntriesResponse))
					if err != nil {
						t.Fatal(err)
					}
					sent = append(sent, f)
				}
				<-arrived
				breakIt(a, b)
				for _, want := range sent {
					got := <-p.Consumer()
					if got != want || got.Error() == nil || got.Response().Success {
						t.Fatalf("got %+v, error %v", got, got.Error())
					}
				}
				if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, new(raft.AppendEntriesResponse)); err == nil {
					t.Fatal("a broken pipeline takes another request")
				}
			})
		})
	}
}

// TestNoticesWait: a request without entries, which only tells the commit index, is sent with the next
// request, or on the next beat.
func TestNoticesWait(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		tr := a.mux.Group(1)
		opened, err := tr.AppendEntriesPipeline("", "b/d2")
		if err != nil {
			t.Fatal(err)
		}
		defer opened.Close()
		p := opened.(*pipeline)
		send := func(entries ...*raft.Log) raft.AppendFuture {
			f, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, Entries: entries}, new(raft.AppendEntriesResponse))
			if err != nil {
				t.Fatal(err)
			}
			return f
		}
		answered := func(list ...raft.AppendFuture) {
			for _, want := range list {
				if got := <-p.Consumer(); got != want || got.Error() != nil {
					t.Errorf("got %+v, error %v", got, got.Error())
				}
			}
		}
		tr.SetElection(1000 * time.Hour)
		waits := func(want bool) {
			t.Helper()
			p.sending.Lock()
			defer p.sending.Unlock()
			if (p.deferred != nil) != want {
				t.Fatalf("a request waits: %v, want %v", !want, want)
			}
		}
		notice := send()
		waits(true)
		answered(notice, send(&raft.Log{Data: []byte("x")}))
		notice = send()
		waits(true)
		second := send() // with two that wait there would be no slot for entries
		waits(false)
		answered(notice, second)
		tr.SetElection(100 * time.Millisecond)
		answered(send())
	})
}

// TestIdleStreamsSurviveReconnect: calls do not fail because the streams that
// were kept have died with an earlier connection.
func TestIdleStreamsSurviveReconnect(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		for range 3 {
			if err := heartbeat(a, "b/d2", 1); err != nil {
				t.Fatal(err)
			}
			a.pool.Forget("b")
		}
	})
}

// TestResolveChanges: a connection that works is replaced when the address book
// names another address.
func TestResolveChanges(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		bk := newBook()
		a := startMember(t, bk, nil, "a", "d1")
		b1 := startMember(t, bk, nil, "b", "d2")
		one, err := a.pool.Conn("b", Data)
		if err != nil {
			t.Fatal(err)
		}
		answerAll(b1, agree)
		if err := heartbeat(a, "b/d2", 1); err != nil {
			t.Fatal(err)
		}
		b2 := startMember(t, bk, nil, "b", "d3")
		answerAll(b2, agree)
		if err := heartbeat(a, "b/d3", 1); err != nil {
			t.Fatal(err)
		}
		one.Connect()
		if two, err := a.pool.Conn("b", Data); err != nil || two != one {
			t.Fatalf("a connection that was never dialled is replaced: %v", err)
		}
		if _, err := a.pool.Conn("nobody", Data); err == nil {
			t.Fatal("an unknown node has a connection")
		}
	})
}

// TestRedial: a connection that waits before it dials again is replaced, another is not.
func TestRedial(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBook()
		b.set("b", worldtest.Host(1).Addr(1)) // nobody answers there
		p := NewPool(PoolConfig{Resolve: b.resolve, Dial: b.dial})
		defer p.Close()
		conn := func() *grpc.ClientConn {
			c, err := p.Conn("b", Append)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		first := conn()
		if p.Redial("b", Append); conn() != first {
			t.Error("a connection that does not wait was replaced")
		}
		first.Connect()
		for s := first.GetState(); s != connectivity.TransientFailure; s = first.GetState() {
			first.WaitForStateChange(t.Context(), s)
		}
		if p.Redial("b", Append); conn() == first {
			t.Error("a connection that waits was not replaced")
		}
	})
}

// TestVotesReachPeerThatIsBack: a request for a vote does not fail because the peer was away a moment
// ago, and gRPC still pauses between two dials.
func TestVotesReachPeerThatIsBack(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, func(any) (any, error) { return &raft.RequestVoteResponse{Granted: true}, nil })
		var back atomic.Bool
		failed := make(chan struct{}, 100)
		dial := a.pool.cfg.Dial
		a.pool.cfg.Dial = func(ctx context.Context, node string, class Class, hostport string) (net.Conn, error) {
			if !back.Load() {
				failed <- struct{}{}
				return nil, errors.New("not there")
			}
			return dial(ctx, node, class, hostport)
		}
		c, err := a.pool.Conn("b", Control)
		if err != nil {
			t.Fatal(err)
		}
		for range 6 { // the next dial comes after half a second
			c.Connect()
			<-failed
		}
		for s := c.GetState(); s != connectivity.TransientFailure; s = c.GetState() {
			c.WaitForStateChange(t.Context(), s)
		}
		back.Store(true)
		var resp raft.RequestVoteResponse
		if err := a.mux.Group(1).RequestVote("", raft.ServerAddress(b.self), &raft.RequestVoteRequest{Term: 2}, &resp); err != nil || !resp.Granted {
			t.Errorf("granted: %t, %v", resp.Granted, err)
		}
	})
}

func TestCodec(t *testing.T) {
	for _, m := range []proto.Message{
		&shoalpb.HelloRequest{ClusterId: "c", Promise: &shoalpb.Promise{Members: []string{"a/1"}}},
		&shoalpb.AppendRequest{Group: 3, Batch: make([]byte, 100_000)}, // pooled
		&emptypb.Empty{},
	} {
		b, err := Codec.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got := m.ProtoReflect().New().Interface()
		if err := Codec.Unmarshal(b, got); err != nil || !proto.Equal(got, m) {
			t.Errorf("%T: got %v, %v", m, got, err)
		}
	}
	if _, err := Codec.Marshal("text"); err == nil {
		t.Error("a string is encoded")
	}
	if err := Codec.Unmarshal(nil, new(string)); err == nil {
		t.Error("a string is decoded")
	}
}

// A retired group answers what raft has taken and heartbeats, and refuses the
// rest, also what waits for raft already.
func TestRetire(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		tr := b.mux.Group(1)
		beat := func(rpc raft.RPC) { rpc.Respond(agree(rpc.Command)) }
		tr.SetHeartbeatHandler(beat)
		send := func(index uint64) <-chan error {
			answer := make(chan error, 1)
			go func() {
				req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index, PrevLogTerm: 1}
				answer <- a.mux.Group(1).AppendEntries("", "b/d2", req, new(raft.AppendEntriesResponse))
			}()
			return answer
		}
		settles := send(0)
		rpc := <-tr.Consumer()
		rpc.Respond(agree(rpc.Command))
		if err := <-settles; err != nil {
			t.Fatal(err)
		}
		go func() { // as raft does beside; failures are told with an answer
			for t.Context().Err() == nil {
				heartbeat(a, "b/d2", 1)
				time.Sleep(time.Millisecond)
			}
		}()
		first := send(1)
		taken := <-tr.Consumer()
		second := send(2)
		tr.Retire()
		tr.Retire()
		if err := <-second; err == nil || !strings.Contains(err.Error(), errNotOpen.Error()) {
			t.Fatalf("waiting for raft: %v", err)
		}
		taken.Respond(agree(taken.Command))
		if err := <-first; err != nil {
			t.Fatalf("taken by raft: %v", err)
		}
		if err := heartbeat(a, "b/d2", 1); err != nil { // of a term that is settled
			t.Fatal(err)
		}
		if err := <-send(3); err == nil {
			t.Fatal("taken after Retire")
		}
		tr.Close()
		answerAll(b, agree)
		if err := <-send(4); err != nil {
			t.Fatalf("opened anew: %v", err)
		}
	})
}

// TestCountingKinds encodes a message of each kind. What kindOf does not know counts as "other".
func TestCountingKinds(t *testing.T) {
	registry := prometheus.NewRegistry()
	vec := func(name string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name}, []string{"kind"})
		registry.MustRegister(v)
		return v
	}
	counting := Counting(vec("messages"), vec("bytes"))
	sizes := make(map[string]int)
	for kind, m := range map[string]any{
		"heartbeat": encodeHeartbeat(&raft.AppendEntriesRequest{}),
		"entries":   encodeAnswer(KindAppend, raft.RPCResponse{Response: &raft.AppendEntriesResponse{}}),
		"lease":     &shoalpb.LeaseRequest{Applied: 7},
		"commands":  &shoalpb.AppendReply{NotLeader: true},
		"queues":    &shoalpb.FeedRequest{Node: "n"},
		"forward":   &Raw{Data: []byte("encoded")},
		"retained":  &shoalpb.SettleRequest{Group: 1},
		"probe":     &shoalpb.ProbeRequest{To: "n"},
		"relayed":   &shoalpb.TunnelFrame{Data: []byte("bytes")},
		"other":     &shoalpb.HelloRequest{ClusterId: "c"},
	} {
		b, err := counting.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		sizes[kind] = b.Len()
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			kind, want := m.GetLabel()[0].GetValue(), 1
			if f.GetName() == "bytes" {
				want = sizes[kind]
			}
			if n := m.GetCounter().GetValue(); n != float64(want) {
				t.Errorf("%s of %s: %v, want %d", f.GetName(), kind, n, want)
			}
		}
	}
}
