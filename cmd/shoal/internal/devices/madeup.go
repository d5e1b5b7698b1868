package devices

import (
	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// These match the random Client Identifiers that programs choose for each run: shoal pub and sub; and Mosquitto's clients,
// MQTT.js, MQTTX and Paho for Java.
var (
	ownToolID   = lazyregexp.New(`^shoal-[a-z2-7]{12}$`)
	otherToolID = lazyregexp.New(`^(mosq-[0-9A-Za-z]{18}|auto-[0-9A-F-]{36}|mqtt(js|x)_[0-9a-f]{8}|paho[0-9]{12,19})$`)
)

// isMadeUp reports whether a client will not use its identifier again. Whoever has a persistent session means to, except
// shoal pub, which has one only while it sends with QoS 2.
func isMadeUp(l *broker.Login) bool {
	return ownToolID.MatchString(l.Client) || !l.Durable && (l.Assigned || otherToolID.MatchString(l.Client))
}
