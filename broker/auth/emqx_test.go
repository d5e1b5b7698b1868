package auth

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/broker/packet"
)

func answered(t *testing.T, h http.HandlerFunc) (*access.Identity, error) {
	server := newBackend(t)
	server.behave(h)
	return newTestCallback(t, CallbackConfig{URL: server.URL, Now: (&clock{at: today}).now}).Authenticate(t.Context(), bring("x"))
}

func sayJSON(body string) http.HandlerFunc { return say(200, "application/json", body) }

func TestAnswersForEMQX(t *testing.T) {
	for i, tc := range []struct {
		answer http.HandlerFunc
		want   string // the identity, or a part of the error
	}{
		{say(204, "", ""), "u  false map[]"},
		{sayJSON(`{"result":"allow","is_superuser":false}`), "u  false map[]"},
		{sayJSON(`{"result":"allow","is_superuser":true}`), "u  true map[]"},
		{sayJSON(`{"result":"allow","is_superuser":1}`), "u  true map[]"},
		{sayJSON(`{"result":"allow","is_superuser":"false","user_id":7}`), "u  false map[]"},
		{sayJSON(`{"result":"allow","message":"ok","clientid_override":"d","client_attrs":{"site":"north"}}`), "u d false map[site:north]"},
		{say(200, formType, "result=allow&is_superuser=true"), "u  true map[]"},
		{sayJSON(`{"result":"deny","is_superuser":true,"code":4,"groups":7}`), access.ErrBadCredentials.Error()},
		{say(200, formType, "result=allow&result=deny"), "want allow, deny or ignore"},
		{sayJSON(`{"result":"ignore","code":4}`), ErrNotMine.Error()},
		{sayJSON(`{"is_superuser":true}`), "want allow, deny or ignore"},
		{sayJSON(`{"result":"allow","is_superuser":false,"expire_at":1800000100000}`), "want seconds"},
		{sayJSON(`{"result":"allow","is_superuser":false,"zone_override":"slow"}`), "no zones"},
		{sayJSON(`{"result":"allow","is_superuser":false,"acl":[{"permission":"allow","action":"all","topic":"#","ipaddr":"10.0.0.1"}]}`), "ipaddr"},
		{sayJSON(`{"result":"allow","acl":[{"permission":"deny","action":"all","topic":"${zone}/#"}]}`), "${zone} is unknown"},
		{sayJSON(`{"result":"allow","acl":[{"permission":"allow","action":"all","topic":"#","qos":[]}]}`), "want a list of 0, 1 and 2"},
		{sayJSON(`{"result":"allow","acl":[{"permission":"allow","action":"all","topic":"#","retain":"no"}]}`), "want true or false"},
		{sayJSON(`{"result":"allow","client_attrs":{"a":"#"},"acl":{"sub":["x/${client_attrs.a}"]}}`), "has one of"},
	} {
		who, err := answered(t, tc.answer)
		if err == nil && fmt.Sprint(who.Username, " ", who.ClientID, " ", who.Superuser, " ", who.Claims) != tc.want || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("answer %d: %+v, %v; want %q", i, who, err, tc.want)
		}
	}
}

func rightsOf(t *testing.T, rules, answer string) (access.Permissions, error) {
	t.Helper()
	who, err := answered(t, sayJSON(answer))
	if err != nil {
		t.Fatal(err)
	}
	set := acl.NewSet(writeFile(t, "rules.yaml", rules), acl.ParseYAML, slog.New(slog.DiscardHandler))
	if err := set.Load(); err != nil {
		t.Fatal(err)
	}
	return set.Permissions(&access.Client{ID: "c", Identity: who, Peer: &access.Peer{}})
}

func TestRulesForEMQX(t *testing.T) {
	may, err := rightsOf(t, "default: allow\nrules: []\n", `{"result":"allow","client_attrs":{"site":"north"},"acl":[
		{"permission":"deny","action":"subscribe","topic":"eq #"},
		{"permission":"deny","action":"all","topic":"eq open/secret"},
		{"permission":"deny","action":"all","topic":"open/${client_attrs.site}"},
		{"permission":"deny","action":"publish","topic":"open/live","retain":true},
		{"permission":"deny","action":"all","topic":"open/cheap/#","qos":"1,2"},
		{"permission":"allow","action":"all","topic":"eq whole/#"},
		{"permission":"allow","action":"all","topic":"sure/#","qos":[1]},
		{"permission":"allow","action":"all","topic":"open/#"}]}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		action, topic string
		qos           packet.QoS
		want          bool
	}{
		{"publish", "open/a", 2, true}, {"publish", "open/secret", 0, false}, {"publish", "open/north", 0, false},
		{"publish", "open/live", 0, true}, {"retain", "open/live", 0, false},
		{"publish", "open/cheap/a", 0, true}, {"publish", "open/cheap/a", 1, false},
		{"publish", "sure/a", 1, true}, {"publish", "sure/a", 0, false}, {"publish", "whole/a", 0, false},
		{"subscribe", "#", 0, false}, {"subscribe", "open/#", 0, true}, {"subscribe", "open/#", 1, false},
		{"subscribe", "open/cheap/a", 0, true}, {"subscribe", "open/cheap/a", 2, false},
		{"subscribe", "whole/#", 0, true}, {"subscribe", "whole/a", 0, false},
		{"subscribe", "sure/#", 1, true}, {"subscribe", "sure/#", 0, false}, {"subscribe", "+/a", 0, false},
		{"receive", "whole/a", 0, true}, {"receive", "sure/a", 0, true}, {"receive", "open/cheap/a", 0, true},
		{"receive", "open/secret", 0, false}, {"receive", "other", 0, false},
	} {
		got := map[string]bool{
			"publish": may.Publish(tc.topic, tc.qos, false), "retain": may.Publish(tc.topic, tc.qos, true),
			"subscribe": may.Subscribe(tc.topic, tc.qos, false), "receive": may.Receive(tc.topic),
		}[tc.action]
		if got != tc.want {
			t.Errorf("%+v: %t", tc, got)
		}
	}
}

// TestSuperuser: the rules about topics do not hold for a superuser, nor does its own acl. The rules about connecting do.
func TestSuperuser(t *testing.T) {
	const rules = "rules:\n- {allow: [publish], topics: ['%{site}']}\n"
	for more, want := range map[string][3]bool{
		`"is_superuser":true`:                              {true, true, true},
		`"is_superuser":true,"acl":{"pub":["a"]}`:          {true, true, true},
		`"is_superuser":false,"client_attrs":{"site":"b"}`: {false, true, false},
	} {
		may, err := rightsOf(t, rules, `{"result":"allow",`+more+`}`)
		if err != nil || [3]bool{may.Publish("a", 0, false), may.Publish("b", 0, false), may.Receive("$SYS/a")} != want {
			t.Errorf("%s: %v; want %v", more, err, want)
		}
	}
	if _, err := rightsOf(t, rules+"- deny: [connect]\n", `{"result":"allow","is_superuser":true}`); !errors.Is(err, access.ErrNotAuthorized) {
		t.Errorf("may not connect: %v", err)
	}
}

func TestConfiguredRequests(t *testing.T) {
	server := newBackend(t)
	got := make(chan string, 1)
	server.behave(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- fmt.Sprintf("%s %s %s %s", r.Method, r.RequestURI, r.Header.Get("Content-Type"), body)
		w.WriteHeader(http.StatusNoContent)
	})
	body := map[string]string{"user": "${username}", "pass": "${password}"}
	form := HTTPConfig{HeadersFile: writeFile(t, "headers", "Content-Type: "+formType)}
	for want, c := range map[string]CallbackConfig{
		`POST /a%2F%3F%20b?ip=192.0.2.1 application/json {"pass":"\"${username}\u0026","user":"u"}`: {URL: "/${clientid}?ip=${peerhost}", Body: body},
		`GET /?a=1&pass=%22%24%7Busername%7D%26&user=u  `:                                           {URL: "/?a=1", Method: "get", Body: body},
		`POST / ` + formType + ` pass=%22%24%7Busername%7D%26&user=u`:                               {Body: body, Client: form},
	} {
		c.URL = server.URL + c.URL
		who := bring(`"${username}&`)
		who.ClientID, who.Peer = "a/? b", &access.Peer{Remote: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}}
		if _, err := newTestCallback(t, c).Authenticate(t.Context(), who); err != nil {
			t.Fatal(err)
		}
		if got := <-got; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	for want, c := range map[string]CallbackConfig{"want post or get": {Method: "put"}, "${user}: want": {URL: "?u=${user}"}, "in the path": {URL: "/${password}"}} {
		c.URL = server.URL + c.URL
		if _, err := NewCallback(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	// Clients that cause the same request do not share rights from the cache.
	server.behave(sayJSON(`{"result":"allow","acl":{"pub":["${clientid}"]}}`))
	b := newTestCallback(t, CallbackConfig{URL: server.URL, Body: body, CacheAllowed: time.Hour})
	for _, id := range []string{"one", "two"} {
		c := bring("x")
		c.ClientID = id
		if who, err := b.Authenticate(t.Context(), c); err != nil || who.Grants[0].Filter != id {
			t.Errorf("%s: %+v, %v", id, who, err)
		}
	}
}

// TestCopiedRequests: a request with placeholders has only what is configured, as in EMQX, and its headers are filled in.
func TestCopiedRequests(t *testing.T) {
	server := newBackend(t)
	got := make(chan string, 16)
	server.behave(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- fmt.Sprintf("%s %s [%s] %s", r.Method, r.RequestURI, r.Header.Get("X-Who"), body)
		w.WriteHeader(http.StatusNoContent)
	})
	headers := func(text string) HTTPConfig { return HTTPConfig{HeadersFile: writeFile(t, "headers", text)} }
	expect := func(want string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s: %v", want, err)
		} else if len(got) == 0 {
			t.Errorf("%s: no request", want)
		} else if got := <-got; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	for want, c := range map[string]CallbackConfig{
		`GET /?username=u [] `:    {URL: "/?username=${username}", Method: "get"},
		`GET /u [] `:              {URL: "/${username}", Method: "get"},
		`POST /u [] {}`:           {URL: "/${username}"},
		`POST / [] {}`:            {Body: map[string]string{}},
		`POST / [] {"u":"x"}`:     {Body: map[string]string{"${username}": "${password}"}},
		`GET / [Basic u:x] `:      {Method: "get", Client: headers("X-Who: Basic ${username}:${password}")},
		`POST / [u] {"key":"$1"}`: {Body: map[string]string{"key": "$1"}, Client: headers("X-Who: ${username}")},
	} {
		c.URL = server.URL + c.URL
		_, err := newTestCallback(t, c).Authenticate(t.Context(), bring("x"))
		expect(want, err)
	}

	// A password in a header is part of what the cache compares. One that a header cannot carry is wrong, and no outage.
	c := CallbackConfig{URL: server.URL, Client: headers("X-Who: ${password}"), CacheAllowed: time.Hour}
	b := newTestCallback(t, c)
	for _, password := range []string{"right", "wrong"} {
		_, err := b.Authenticate(t.Context(), bring(password))
		expect("POST / ["+password+"] {}", err)
	}
	if _, err := b.Authenticate(t.Context(), bring("two\r\nlines")); !errors.Is(err, access.ErrBadCredentials) {
		t.Errorf("a line break in a header: %v", err)
	}

	c.Topics = &TopicsConfig{URL: server.URL + "/?topic=${topic}", Method: "get"}
	if _, err := NewCallback(c); err == nil || !strings.Contains(err.Error(), "headers-file of its own") {
		t.Errorf("the password in a question about a topic: %v", err)
	}
	c.Topics.HeadersFile = writeFile(t, "headers", "X-Who: ${action}")
	_, err := newTestCallback(t, c).topics.AskTopic(t.Context(), &access.Client{Identity: &access.Identity{}}, access.TopicQuestion{Topic: "a/b"}, false)
	expect("GET /?topic=a%2Fb [publish] ", err)
	c.Topics.URL = server.URL
	if _, err := NewCallback(c); err == nil || !strings.Contains(err.Error(), "no ${topic}") {
		t.Errorf("a question without its topic: %v", err)
	}
}

func TestAnswerNamesTenant(t *testing.T) {
	for attributes, want := range map[string]string{`{"tns":"acme"}`: "acme", `{"tns":17}`: "17", `{"tenant":"acme"}`: ""} {
		if who, err := answered(t, sayJSON(`{"result":"allow","is_superuser":true,"client_attrs":`+attributes+`}`)); err != nil || who.Tenant != want {
			t.Errorf("%s: %+v, %v; want the tenant %q", attributes, who, err, want)
		}
	}
	for _, tenant := range []string{`""`, `null`, `["acme"]`} {
		if who, err := answered(t, sayJSON(`{"result":"allow","client_attrs":{"tns":`+tenant+`}}`)); err == nil {
			t.Errorf("tns %s admits %+v", tenant, who)
		}
	}
}
