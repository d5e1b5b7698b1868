package admission

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestBans(t *testing.T) {
	now := time.Unix(1000, 0)
	b := NewBans(BanRule{Events: 3, Window: time.Minute, Time: 10 * time.Minute})
	for i := range 3 {
		if b.Count("a", now) {
			t.Fatalf("event %d of 3 bans", i+1)
		}
	}
	if b.IsBanned("a", now) || !b.Count("a", now) || !b.IsBanned("a", now) || b.IsBanned("b", now) {
		t.Error("the fourth event bans, and nobody else")
	}
	now = now.Add(10*time.Minute - 1)
	for range 10 {
		if b.Count("a", now) {
			t.Error("an event during the ban makes it longer")
		}
	}
	if now = now.Add(1); b.IsBanned("a", now) {
		t.Error("banned after its time")
	}
	for range 100 { // as many as the rule allows, for ever
		now = now.Add(20 * time.Second)
		if b.Count("a", now) {
			t.Fatal("three events a minute ban")
		}
	}
}

// TestBansForget: of more names than there is room for, those that were not asked about for
// longest are forgotten.
func TestBansForget(t *testing.T) {
	now := time.Unix(1000, 0)
	b := NewBans(BanRule{Events: 1})
	b.Count("old", now)
	b.Count("old", now)
	b.Count("asked", now)
	b.Count("asked", now)
	for i := range maxNames {
		b.Count(fmt.Sprint(i), now)
		if !b.IsBanned("asked", now) {
			t.Fatalf("forgotten after %d others", i+1)
		}
	}
	if b.IsBanned("old", now) || len(b.recent)+len(b.older) > maxNames {
		t.Errorf("%d names are kept", len(b.recent)+len(b.older))
	}
}

func TestBansExempt(t *testing.T) {
	b := NewBans(BanRule{Events: 1, Exempt: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}})
	for address, want := range map[string]bool{"10.1.2.3": true, "::ffff:10.1.2.3": true, "11.1.2.3": false, "::1": false} {
		if got := b.IsExempt(&net.TCPAddr{IP: net.ParseIP(address)}); got != want {
			t.Errorf("%s: %v", address, got)
		}
	}
	if b.IsExempt(&net.UnixAddr{Name: "x"}) {
		t.Error("a socket is exempt")
	}
}

func TestNoBans(t *testing.T) {
	b := NewBans(BanRule{})
	if b.Count("a", time.Now()) || b.IsBanned("a", time.Now()) || b.IsExempt(&net.TCPAddr{}) {
		t.Error("without a rule somebody is banned")
	}
	b.SetRule(BanRule{Events: 1})
	if b.Count("a", time.Now()) || !b.Count("a", time.Now()) || !b.IsBanned("a", time.Now()) {
		t.Error("a new rule bans nobody")
	}
	if b.SetRule(BanRule{}); b.IsBanned("a", time.Now()) {
		t.Error("a ban goes on without a rule")
	}
}

// TestBansOfAllKinds: Control lists the bans of addresses and clients, without those that have
// ended, and ends those that it is told to end.
func TestBansOfAllKinds(t *testing.T) {
	now := time.Unix(1000, 0)
	rule := BanRule{Events: 1, Time: time.Minute}
	a := New(&Config{Addresses: rule, FailedLogins: rule, Flapping: rule}, slog.New(slog.DiscardHandler))
	for range 2 {
		a.addresses.Count("10.0.0.1", now)
		a.addresses.Count("10.0.0.9", now.Add(-time.Hour))
		a.logins.Count("10.0.0.2", now)
		a.flapping.Count("plc\x00ann\x0010.0.0.3", now)
	}
	a.addresses.Count("10.0.0.4", now) // once is allowed
	list := func(lift string) string {
		var all []string
		a.Bans(now, func(b Ban) bool {
			all = append(all, fmt.Sprint(limitTable[b.Limit].name, " ", b.Address, b.Client, b.User, " ", b.Until.Sub(now)))
			return b.Address == lift
		})
		slices.Sort(all)
		return strings.Join(all, ", ")
	}
	const one, others = "address_rate 10.0.0.1 1m0s, ", "failed_logins 10.0.0.2 1m0s, flapping 10.0.0.3plcann 1m0s"
	if got := list("10.0.0.1"); got != one+others {
		t.Errorf("bans: %s", got)
	}
	if got := list(""); got != others || a.addresses.IsBanned("10.0.0.1", now) {
		t.Errorf("after one was lifted: %s", got)
	}
	New(&Config{}, slog.New(slog.DiscardHandler)).Bans(now, func(Ban) bool { // no rule, no ban
		t.Error("banned without a rule")
		return false
	})
}

// TestBansStayBounded: somebody who uses all known names again, each time after nearly as many new ones as there is room
// for, does not make room for more.
//
//test:norace
func TestBansStayBounded(t *testing.T) {
	now := time.Unix(1000, 0)
	b := NewBans(BanRule{Events: 1000})
	names := 0
	for range 6 {
		for range maxNames/2 - 1 {
			b.Count(fmt.Sprint(names), now)
			names++
		}
		for i := range names {
			b.IsBanned(fmt.Sprint(i), now)
		}
		b.Count(fmt.Sprint(names), now)
		names++
		if kept := len(b.recent) + len(b.older); kept > maxNames {
			t.Fatalf("%d names are kept, of %d at most", kept, maxNames)
		}
	}
}
