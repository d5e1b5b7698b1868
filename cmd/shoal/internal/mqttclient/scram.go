package mqttclient

import (
	"errors"
	"fmt"

	"github.com/xdg-go/scram"

	"github.com/shoalmq/shoal/broker/packet"
)

const scramMethod = "SCRAM-SHA-256"

// scramLogin is the client's side of SCRAM-SHA-256 (MQTT 5 §4.12, RFC 7677). The client does
// not send the password, and the server must prove that it knows it. nil is a login without
// SCRAM.
type scramLogin struct{ conversation *scram.ClientConversation }

// newSCRAM puts the first SCRAM message into CONNECT, and removes the password from it.
func newSCRAM(p *packet.Connect) (*scramLogin, error) {
	client, err := scram.SHA256.NewClient(p.Username, string(p.Password), "")
	if err != nil {
		return nil, fmt.Errorf("user name or password: %w", err)
	}
	const leastIterations = 4096 // RFC 7677 §4: a fake server might ask for fewer
	l := &scramLogin{client.WithMinIterations(leastIterations).NewConversation()}
	first, err := l.conversation.Step("")
	if err != nil {
		return nil, fmt.Errorf("begin %s: %w", scramMethod, err)
	}
	p.HasPassword, p.Password = false, nil
	p.HasAuthMethod, p.AuthMethod, p.AuthData = true, scramMethod, []byte(first)
	return l, nil
}

// answer answers a challenge.
func (l *scramLogin) answer(challenge *packet.Auth) (packet.Packet, error) {
	if l == nil {
		return nil, errors.New("the server asks for an authentication method other than SCRAM-SHA-256")
	}
	proof, err := l.conversation.Step(string(challenge.AuthData))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", scramMethod, err)
	}
	return &packet.Auth{Code: packet.CodeContinueAuthentication, AuthMethod: scramMethod, AuthData: []byte(proof)}, nil
}

// check returns an error unless the server has proved that it knows the password.
func (l *scramLogin) check(ack *packet.Connack) error {
	if l == nil {
		return nil
	}
	if _, err := l.conversation.Step(string(ack.AuthData)); err != nil || !l.conversation.Valid() {
		return errors.New("the server has not proved that it knows the password")
	}
	return nil
}
