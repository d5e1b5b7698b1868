package mosquitto

import (
	"strings"
	"testing"
)

func TestBridges(t *testing.T) {
	const v5 = "topic a\nbridge_protocol_version mqttv50\n"
	for lines, want := range map[string]string{
		"topic # both 2 # all":                                "out: - topic: '#' qos: 2 while-offline: drop-qos0 in: - topic: '#' qos: 2",
		"topic a":                                             "out: - topic: a qos: 0 while-offline: drop state-topic: $SYS/broker/connection/up/state",
		`topic "a b/#" in 1 here/ ""`:                         "in: - topic: a b/# qos: 1 local-prefix: here/ state-topic",
		`topic "" out 1 here there`:                           "out: - qos: 1 local-prefix: here remote-prefix: there",
		"topic a\naddress ::1:1884 other":                     "url: mqtt://[::1]:1884 fallback-urls: - mqtt://other:1883 prefer-url: true",
		"topic a\nbridge_capath /c\nbridge_alpn mqtt":         "alpn: mqtt",
		"topic a\nbridge_capath /etc/ssl/certs":               "url: mqtts://host:1883",
		"topic a\nbridge_protocol_version mqttv50":            `version: "5"`,
		"topic a\nnotifications false\ntry_private 0":         "drop max-in-flight: 1024 no-bridge-bit: true",
		"topic a\nbridge_psk 00":                              "is not converted (docs/migration.md#bridges): Shoal has no pre-shared keys",
		"topic # both\ntry_private false":                     "no-bridge-bit: true",
		"topic a\naddress a b\nround_robin true":              "mqtt://b:1883 version",
		"topic a\nqueue_qos0_messages true":                   "qos: 0 state-topic",
		"topic a\ncleansession true":                          "clean-session: true",
		"topic a out 1\ncleansession true":                    "while-offline: drop state",
		"topic a out 1\nlocal_cleansession true":              "while-offline: drop state",
		"topic a out 1\nlocal_cleansession 0\ncleansession 1": "while-offline: drop-qos0",
		"topic a\nbridge_protocol_version mqttv31":            `version: "3.1"`,
		"topic a\nbridge_session_expiry_interval 60":          "version: 3.1.1",
		v5 + "bridge_session_expiry_interval 60":              "session-expiry: 60s",
		v5 + "bridge_session_expiry_interval 0":               "clean-session: true",
		"topic a\nbridge_capath /c":                           "BLOCKERS",
		"topic a\nbridge_bind_address 192.0.2.1":              "BLOCKERS",
		"topic a\nbridge_tls_version tlsv1.1":                 "BLOCKERS",
		"topic a\nbridge_require_ocsp true":                   "BLOCKERS",
		"topic a both 1":                                      "max-in-flight: 1024",
		"topic a out 1\ntopic b in 2":                         "because a rule has QoS 2",
		v5:                                                    "raise max_inflight_messages",
		"topic $SYS/# in":                                     "is not converted",
		"topic a\nconnection up\naddress other\ntopic b":      "name: bridge-2",
	} {
		r := convert(t, "connection up\naddress host\n"+lines+"\n")
		if got := strings.Join(strings.Fields(strings.Join(r.Blockers, " ")+" "+strings.ReplaceAll(string(r.YAML), "\n#  ", "")), " "); !strings.Contains(got, want) {
			t.Errorf("%s: want %s in\n%s", lines, want, r.YAML)
		}
		if _, err := load(t, r.YAML); err != nil {
			t.Errorf("%s: %v", lines, err)
		}
	}
}

// TestBridgeWithQoS2KeepsItsWindow: Mosquitto loses or repeats messages of QoS 2 beyond its own.
func TestBridgeWithQoS2KeepsItsWindow(t *testing.T) {
	for _, rules := range []string{"topic a out 2", "topic a in 2", "topic a out 1\ntopic b in 2", "topic a both 2\nbridge_protocol_version mqttv31"} {
		if r := convert(t, "connection up\naddress host\n"+rules+"\n"); strings.Contains(string(r.YAML), "  max-in-flight:") {
			t.Errorf("%s:\n%s", rules, r.YAML)
		}
	}
}
