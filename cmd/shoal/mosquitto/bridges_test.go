package mosquitto

import (
	"strings"
	"testing"
)

func TestBridges(t *testing.T) {
	for lines, want := range map[string]string{
		"topic # both 2 # all":                           "out: - topic: '#' qos: 2 in: - topic: '#' qos: 2",
		"topic a":                                        "out: - topic: a qos: 0 state-topic: $SYS/broker/connection/up/state",
		`topic "a b/#" in 1 here/ ""`:                    "in: - topic: a b/# qos: 1 local-prefix: here/ state-topic",
		`topic "" out 1 here there`:                      "out: - qos: 1 local-prefix: here remote-prefix: there",
		"topic a\naddress ::1:1884 other":                "url: mqtt://[::1]:1884 fallback-urls: - mqtt://other:1883",
		"topic a\nbridge_capath /c\nbridge_alpn mqtt":    "alpn: mqtt",
		"topic a\nbridge_capath /etc/ssl/certs":          "url: mqtts://host:1883",
		"topic a\nbridge_protocol_version mqttv50":       `version: "5"`,
		"topic a\nnotifications false\ntry_private 0":    "qos: 0 no-bridge-bit: true",
		"topic a\nbridge_psk 00":                         "is not converted (docs/migration.md#bridges): Shoal has no pre-shared keys",
		"topic # both\ntry_private false":                "Add bridge_protocol_version mqttv50",
		"topic $SYS/# in":                                "is not converted",
		"topic a\nconnection up\naddress other\ntopic b": "name: bridge-2",
	} {
		r := convert(t, "connection up\naddress host\n"+lines+"\n")
		if got := strings.Join(strings.Fields(strings.Join(r.Blockers, " ")+" "+string(r.YAML)), " "); !strings.Contains(got, want) {
			t.Errorf("%s: want %s in\n%s", lines, want, r.YAML)
		}
		if _, err := load(t, r.YAML); err != nil {
			t.Errorf("%s: %v", lines, err)
		}
	}
}
