package raftnet

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// greeting is a stream of a peer that has sent its hello.
type greeting struct {
	grpc.ServerStream
	ctx  context.Context
	data []byte
}

func (s *greeting) Context() context.Context { return s.ctx }
func (s *greeting) RecvMsg(m any) error      { m.(*Raw).Data = s.data; return nil }

// TestWelcome: which streams a server takes. A peer that is refused for a reason that may pass tries
// again; the others are misconfigured, and are logged once.
func TestWelcome(t *testing.T) {
	good := hello{cluster: "c", from: "b/1", to: "a/1", group: 2}
	for _, tc := range []struct {
		name   string
		change func(*hello)
		own    string // the cluster of this server
		ends   string // where the peer's disk ends in the group
		knows  string // how much of this disk the peer knows
		code   codes.Code
		says   string
	}{
		{"a peer", nil, "c", "", "", codes.OK, ""},
		{"no cluster here yet", nil, "", "", "", codes.Unavailable, "wait"},
		{"no cluster there yet", func(h *hello) { h.cluster = "" }, "c", "", "", codes.Unavailable, "wait"},
		{"another cluster", func(h *hello) { h.cluster = "d" }, "c", "", "", codes.FailedPrecondition, "ANOTHER CLUSTER"},
		{"for another disk", func(h *hello) { h.to = "a/2" }, "c", "", "", codes.FailedPrecondition, "this is a/1, not a/2"},
		{"a disk that was rolled back", func(h *hello) { h.boot = 3 }, "c", "", "", codes.FailedPrecondition, "ROLLED BACK"},
		{"ends that agree", nil, "c", "7", "9", codes.OK, ""},
		{"this disk is too short", nil, "c", "7", "10", codes.FailedPrecondition, "this disk had"},
		{"the peer's disk is too short", nil, "c", "6", "9", codes.Unavailable, "ends at 6"},
		{"an end that is no number", nil, "c", "x", "y", codes.OK, ""},
	} {
		i := newIdentity("a/1", func() string { return tc.own }, slog.New(slog.DiscardHandler))
		i.CheckBoots(Boots{Own: func() uint64 { return 1 }, Told: func() uint64 { return 1 }, Known: func(string) uint64 { return 4 }})
		short := uint32(0)
		i.CheckEnds(Ends{
			Own: func(uint32) uint64 { return 9 }, Led: func(uint32) (uint64, uint64) { return 0, 0 },
			Short: func(group uint32, _ string, _ uint64) { short = group },
		})
		i.ends.members[2] = map[string]*knownEnd{"b/1": {committed: 7}}
		h := good
		if tc.change != nil {
			tc.change(&h)
		}
		ctx := t.Context()
		if tc.ends != "" {
			ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(endKey, tc.ends, knownKey, tc.knows))
		}
		got, err := i.acceptHello(&greeting{ctx: ctx, data: h.encode().pieces.Materialize()})
		if status.Code(err) != tc.code || err != nil && !strings.Contains(err.Error(), tc.says) || err == nil && got != h {
			t.Errorf("%s: %+v, %v; want %v, %s", tc.name, got, err, tc.code, tc.says)
		}
		if isShort := i.checkActive(2) != nil; isShort != (tc.says == "this disk had") || isShort != (short == 2) {
			t.Errorf("%s: this server takes no part in the group: %t", tc.name, isShort)
		}
		if i.ends.Trust(2); i.checkActive(2) != nil {
			t.Errorf("%s: trusted, and still silent", tc.name)
		}
	}
	i := newIdentity("a/1", func() string { return "c" }, slog.New(slog.DiscardHandler))
	if _, err := i.acceptHello(&greeting{ctx: t.Context(), data: []byte("GET /")}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("somebody who does not speak the protocol: %v", err)
	}
}

// TestRefusalsAreLoggedOnce: a peer that tries all the time does not fill the log, and neither do many
// strangers.
func TestRefusalsAreLoggedOnce(t *testing.T) {
	log := &strings.Builder{}
	r := refusals{log: slog.New(slog.NewTextHandler(log, nil)), logged: map[string]bool{}}
	for _, peer := range []string{"b", "b", "c", "b"} {
		if err := r.refuse(slog.LevelWarn, codes.FailedPrecondition, peer, "why"); status.Code(err) != codes.FailedPrecondition || status.Convert(err).Message() != "why" {
			t.Errorf("refused with %v", err)
		}
	}
	if err := r.refuse(slog.LevelWarn, codes.FailedPrecondition, "b", "another reason"); err == nil {
		t.Error("not refused")
	}
	if n := strings.Count(log.String(), "\n"); n != 3 {
		t.Errorf("%d lines are logged:\n%s", n, log)
	}
	for i := range maxRefusalsLogged {
		r.refuse(slog.LevelWarn, codes.FailedPrecondition, fmt.Sprint(i), "why")
	}
	if n := strings.Count(log.String(), "\n"); n != maxRefusalsLogged || len(r.logged) != n {
		t.Errorf("%d lines are logged, %d refusals are remembered", n, len(r.logged))
	}
}
