package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestSecretsBetweenNodes: ports that others can reach want all secrets, or a word that none
// are wanted.
func TestSecretsBetweenNodes(t *testing.T) {
	const all = "--cluster-ca=plain --cluster-cert=plain --cluster-key=plain --gossip-key-file=plain"
	for _, tc := range []struct {
		name, args string
		want       string // in the error, empty for none
	}{
		{name: "this host only", args: ""},
		{name: "gossip for others", args: "--gossip-addr=:1", want: "--gossip-addr: \":1\": whoever reaches this port could become a node"},
		{name: "raft for others", args: "--rpc-addr=10.0.0.1:1", want: "--rpc-addr: \"10.0.0.1:1\": whoever reaches this port could become a node"},
		{name: "for others, as is meant", args: "--gossip-addr=:1 --rpc-addr=:2 --insecure-cluster"},
		{name: "for others, with secrets", args: "--gossip-addr=:1 --rpc-addr=:2 " + all},
		{name: "secrets on this host only", args: all},
		{name: "secrets and a word that none are wanted", args: all + " --insecure-cluster", want: "conflicts with --insecure-cluster"},
		{name: "no authority", args: "--cluster-cert=plain --cluster-key=plain --gossip-key-file=plain", want: "--cluster-ca missing"},
		{name: "no certificate", args: "--cluster-ca=plain --cluster-key=plain --gossip-key-file=plain", want: "--cluster-cert missing"},
		{name: "no key", args: "--cluster-ca=plain --cluster-cert=plain --gossip-key-file=plain", want: "--cluster-key missing"},
		{name: "no key of gossip", args: "--cluster-ca=plain --cluster-cert=plain --cluster-key=plain", want: "--gossip-key-file missing"},
		{name: "one of four", args: "--cluster-ca=plain", want: "--cluster-cert, --cluster-key, --gossip-key-file missing"},
		{name: "on the way to secrets", args: all + " --cluster-security=accept"},
		{name: "on the way without secrets", args: "--cluster-security=speak", want: "--cluster-security: needs --cluster-ca, --cluster-cert, --cluster-key, --gossip-key-file"},
	} {
		t.Run(tc.name, func(t *testing.T) { expectError(t, tc.args, "", tc.want) })
	}
}

// TestGuardsOfHTTP: halves of what guards the HTTP listener are refused.
func TestGuardsOfHTTP(t *testing.T) {
	for _, tc := range []struct {
		name, args string
		want       string
	}{
		{name: "a token", args: "--http-token-file=plain"},
		{name: "a token for metrics too", args: "--http-token-file=plain --http-protect-metrics"},
		{name: "metrics without a token", args: "--http-protect-metrics", want: "--http-protect-metrics: needs --http-token-file"},
		{name: "TLS", args: "--http-tls-cert=plain --http-tls-key=plain"},
		{name: "a certificate alone", args: "--http-tls-cert=plain", want: "--http-tls-cert: --http-tls-key is missing"},
		{name: "a key alone", args: "--http-tls-key=plain", want: "--http-tls-key: --http-tls-cert is missing"},
	} {
		t.Run(tc.name, func(t *testing.T) { expectError(t, tc.args, "", tc.want) })
	}
}

// TestChainOfAuthentication: what goes together, and what does not.
func TestChainOfAuthentication(t *testing.T) {
	for _, tc := range []struct {
		name, args, file string
		want             string
	}{
		{name: "one of each", file: "authentication:\n- certificate: {username: cn}\n- jwt: {algorithms: [HS256], secret-file: plain}\n- scram: {file: plain}\n- http: {url: 'http://a'}\n- password-file: plain\n"},
		{name: "two files", file: "authentication:\n- password-file: plain\n- password-file: plain\n"},
		{name: "an empty part", file: "authentication:\n- {}\n", want: "c.yaml:2: authentication: part 1: want exactly one of password-file, certificate, jwt, http, scram and cluster"},
		{name: "a kind that is none", file: "authentication:\n- ldap: {}\n", want: `c.yaml:2: unknown key "ldap"`},
		{name: "two methods", file: "authentication:\n- scram: {file: plain}\n- http: {url: 'http://a'}\n- scram: {file: plain}\n", want: "c.yaml:4: authentication: part 3: want one scram at most"},
		{name: "a certificate that only checks, and who the user is", file: "authentication:\n- certificate: {client-id: cn}\n- password-file: plain\n"},
		{name: "a certificate that only checks", file: "authentication:\n- password-file: plain\n- certificate: {client-id: cn}\n",
			want: "c.yaml:3: authentication: part 2: certificate: without username it checks only the Client Identifier"},
		{name: "a certificate that password-file goes round", args: "--password-file=plain", file: "authentication:\n- certificate: {username: cn, client-id: cn}\n",
			want: "c.yaml:2: authentication: part 1: certificate: client-id: does not apply to users of password-file"},
		{name: "rules of one kind", args: "--acl-file=plain"},
		{name: "rules of both kinds", args: "--acl-file=plain", file: "acl-rules: plain\n", want: "c.yaml:1: acl-rules: conflicts with --acl-file"},
	} {
		t.Run(tc.name, func(t *testing.T) { expectError(t, tc.args, tc.file, tc.want) })
	}
}

// TestRatesAreNumbers: YAML has values that are floating-point numbers and no rates. A limit
// with one of them would limit nothing.
func TestRatesAreNumbers(t *testing.T) {
	for _, bad := range []string{".nan", ".inf", "-.inf"} {
		for place, file := range map[string]string{
			"limits: client: publish-rate":               "limits:\n  client: {publish-rate: %s}\n",
			"limits: users: ann: publish-rate":           "limits:\n  users: {ann: {publish-rate: %s}}\n",
			"listeners: x: limits: connect-rate":         "listeners:\n- {name: x, addr: 'unix:/s', limits: {connect-rate: %s}}\n",
			"listeners: x: limits: client: request-rate": "listeners:\n- {name: x, addr: 'unix:/s', limits: {client: {request-rate: %s}}}\n",
		} {
			expectError(t, "", fmt.Sprintf(file, bad), "c.yaml:2: "+place+": ")
		}
	}
}

// TestBans: a rule that does not say how many events are too many would never ban anybody, so
// it is refused, and the error names what is missing.
func TestBans(t *testing.T) {
	for _, rule := range []string{"addresses", "failed-logins", "flapping"} {
		for _, tc := range []struct {
			given string
			wrong bool
		}{
			{given: "{}"}, // no ban
			{given: "{events: 3}"},
			{given: "{events: 3, within: 10s, for: 5m}"},
			{given: "{within: 10s}", wrong: true},
			{given: "{events: 0, for: 5m}", wrong: true},
		} {
			want := ""
			if tc.wrong {
				want = "c.yaml:2: limits: " + rule + ": events: want the number of allowed events, 1 or more"
			}
			expectError(t, "", "limits:\n  "+rule+": "+tc.given+"\n", want)
		}
	}
}

// TestNothingInAList: the decoder leaves out what is null. What remains may be an empty list, and that
// means everybody, or nobody has to say who he is. So a list item or a guarding key without a value is an
// error.
func TestNothingInAList(t *testing.T) {
	for file, want := range map[string]string{
		"authentication:\n-\n# password-file: plain\n":                                                "authentication: part 1: is empty",
		"listeners:\n- {name: x, addr: '127.0.0.1:1', protocol: ws, origins: [~]}\n":                  "listeners: x: origins: part 1: is empty",
		"listeners:\n- {name: x, addr: '127.0.0.1:1', protocol: ws, origins: []}\n":                   "listeners: x: origins: is empty",
		"limits:\n  addresses: {events: 3, exempt: [null]}\n":                                         "limits: addresses: exempt: part 1: is empty",
		"limits:\n  users: {null: {max-connections: 1}}\n":                                            "limits: users: null: YAML reads this name as null; write it in quotes",
		"authentication:\n- jwt: {algorithms: [HS256], secret-file: plain, audience: }\n":             "part 1: jwt: audience: is empty",
		"authentication:\n- jwt: {algorithms: [HS256], secret-file: plain, acl-claim: ''}\n":          "part 1: jwt: acl-claim: is empty",
		"authentication:\n- jwt: {algorithms: [HS256], secret-file: plain, required: }\n":             "part 1: jwt: required: is empty",
		"limits:\n  users: {'null': {max-connections: 1}}\n":                                          "",
		"authentication:\n- jwt: {algorithms: [HS256], secret-file: plain, ca: '', issuer: x}\n":      "part 1: jwt: ca: is empty",
		"listeners:\n- {name: x, addr: '127.0.0.1:1', tls: {cert: plain, key: plain, client-ca: }}\n": "tls: client-ca: is empty",
		"listeners:\n- {name: x, addr: '127.0.0.1:1', tls: }\n":                                       "listeners: x: tls: is empty",
		"listeners:\n- name: x\n  addr: '127.0.0.1:1'\n  limits:\n    # max-connections: 10\n":        "", // as with limits itself
	} {
		expectError(t, "", file, want)
	}
}

// TestAllProblemsAreTold: nobody has to start the program once for each mistake.
func TestAllProblemsAreTold(t *testing.T) {
	file := "shards: 0\nlimits:\n  client: {publish-rate: fast, max-in-flight: 70000}\n  users:\n    ann: {max-conections: 3}\nlisteners:\n- {name: x, adr: 'a'}\n"
	for _, want := range []string{
		`c.yaml:1: shards: "0": want a whole number from 1 to 128`,
		`c.yaml:3: limits: client: publish-rate: "fast": want a number`,
		`c.yaml:3: limits: client: max-in-flight: "70000": want a whole number from 0 to 65535`,
		`c.yaml:5: unknown key "max-conections"; the nearest known one is "max-connections"`,
		`c.yaml:7: unknown key "adr"; the nearest known one is "addr"`,
		`--log-level: "loud": want debug, info, warn or error`,
	} {
		expectError(t, "--log-level=loud", file, want)
	}
	// Of two users the error comes in the order of their names, so that it is always the same.
	expectError(t, "", "limits:\n  users: {bob: {max-sessions: -1}, ann: {max-sessions: -2}}\n",
		"c.yaml:2: limits: users: ann: max-sessions: -2 is below 0; leave the line out for no limit\nc.yaml:2: limits: users: bob: max-sessions: -1 is below 0")
}

// expectError loads flags and a file, and looks for a text in the error; there must be none
// if the text is empty.
func expectError(t *testing.T, args, file, want string) {
	t.Helper()
	t.Chdir(t.TempDir())
	write(t, "plain", "")
	write(t, "c.yaml", file)
	_, err := load(t, nil, append(strings.Fields(args), "--node-id=a", "--config=c.yaml")...)
	switch {
	case want == "" && err != nil:
		t.Error(err)
	case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
		t.Errorf("got\n%v\nwant\n%s", err, want)
	}
}
