package auth

import (
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestStrangersWriteShortLines: the log has a limited number of lines about refused logins, so that nobody can fill it. A User
// Name of 64 KiB, which the log would have in four times as many characters, must not be in it as a whole.
func TestStrangersWriteShortLines(t *testing.T) {
	var said strings.Builder
	p := NewPasswords(writeFile(t, "passwords", ""))
	if err := p.Load(); err != nil {
		t.Fatal(err)
	}
	t.Run("refused", func(t *testing.T) { // the log is complete when its broker has ended
		addr := serve(t, func(c *broker.Config) { c.Log, c.Authenticator = slog.New(slog.NewTextHandler(&said, nil)), Chain{p} })
		ack := mqtttest.DialTest(t, addr, packet.V5).TryConnect(func(p *packet.Connect) {
			p.HasUsername, p.Username = true, "mallory"+strings.Repeat("\x01", 65_000)
		})
		if ack.Code != packet.CodeBadUserNameOrPassword {
			t.Errorf("CONNACK %s", ack.Code)
		}
	})
	if !strings.Contains(said.String(), "mallory") || said.Len() > 4096 {
		t.Errorf("the log has %d bytes:\n%.300s", said.Len(), said.String())
	}
}

// TestCachedRightsAreBounded: somebody with a login connects again and again, each time with another Client Identifier. The
// back end's answers, which may have many rights, must not fill the memory of the node.
//
//test:norace
func TestCachedRightsAreBounded(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	cache := newAnswerCache(time.Now)
	before := heaptest.Live()
	for i := range 2000 {
		who := &access.Identity{Username: "u"}
		for n := range 200 {
			who.Grants = append(who.Grants, access.Grant{Filter: strings.Repeat("x", 200) + strconv.Itoa(n), Publish: true})
		}
		cache.store([]byte(strconv.Itoa(i)), who, nil, time.Minute)
	}
	if grown := heaptest.Live() - before; grown > 24<<20 {
		t.Errorf("%d MiB after 2000 logins", grown>>20)
	}
	runtime.KeepAlive(cache)
}

// TestStrangersWriteShortClientIdentifiers is TestStrangersWriteShortLines for the Client Identifier.
func TestStrangersWriteShortClientIdentifiers(t *testing.T) {
	var said strings.Builder
	t.Run("refused", func(t *testing.T) {
		addr := serve(t, func(c *broker.Config) { c.Log, c.Authenticator = slog.New(slog.NewTextHandler(&said, nil)), Chain{} })
		ack := mqtttest.DialTest(t, addr, packet.V5).TryConnect(mqtttest.ID("mallory" + strings.Repeat("\x01", 65_000)))
		if ack.Code != packet.CodeClientIdentifierNotValid {
			t.Errorf("CONNACK %s", ack.Code)
		}
	})
	if !strings.Contains(said.String(), "mallory") || said.Len() > 4096 {
		t.Errorf("the log has %d bytes:\n%.300s", said.Len(), said.String())
	}
}

// TestDenialsPushOutNoLogin: anybody can cause denials. If they emptied the cache, all devices would ask the back end again.
func TestDenialsPushOutNoLogin(t *testing.T) {
	cache := newAnswerCache(time.Now)
	cache.store([]byte("device"), &access.Identity{}, nil, time.Hour)
	for i := range maxCachedAnswers + 1 {
		cache.store([]byte(strconv.Itoa(i)), nil, access.ErrBadCredentials, time.Hour)
	}
	if who, _, _ := cache.find([]byte("device")); who == nil || len(cache.denials) > maxCachedDenials {
		t.Errorf("the device is %v, beside %d denials", who, len(cache.denials))
	}
}
