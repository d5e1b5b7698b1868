// The program store appends each reading to readings.txt.
//
//	go run ./docs/examples/go mqtt://127.0.0.1:1883 mqtt://127.0.0.1:1884
//
// With several addresses it continues at the next node when its own dies.
// The variables MQTT_USER, MQTT_PASSWORD and MQTT_CA give it a login, and the file with the CA for TLS.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net/url"
	"os"
	"os/signal"
	"time"

	"github.com/eclipse/paho.golang/autopaho"
	"github.com/eclipse/paho.golang/paho"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var nodes []*url.URL
	for _, arg := range os.Args[1:] {
		node, err := url.Parse(arg)
		if err != nil {
			log.Fatal(err)
		}
		nodes = append(nodes, node)
	}
	client, err := autopaho.NewConnection(ctx, autopaho.ClientConfig{
		ServerUrls:                    nodes,
		TlsCfg:                        tlsConfig(), // for mqtts://
		ConnectUsername:               os.Getenv("MQTT_USER"),
		ConnectPassword:               []byte(os.Getenv("MQTT_PASSWORD")),
		KeepAlive:                     20,
		CleanStartOnInitialConnection: false,         // continue the session of the last run
		SessionExpiryInterval:         7 * 24 * 3600, // seconds for which messages wait while this program is away
		ReconnectBackoff:              func(int) time.Duration { return time.Second },
		OnConnectionUp:                subscribe,
		OnConnectError:                func(err error) { log.Print(err) }, // the library tries again
		ClientConfig: paho.ClientConfig{
			ClientID:          "store-go",
			OnPublishReceived: []func(paho.PublishReceived) (bool, error){store},
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	<-client.Done()
}

// tlsConfig trusts the CA in MQTT_CA, or else those of the system.
func tlsConfig() *tls.Config {
	file := os.Getenv("MQTT_CA")
	if file == "" {
		return nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		log.Fatalf("%s has no certificate", file)
	}
	return &tls.Config{RootCAs: roots}
}

func subscribe(client *autopaho.ConnectionManager, _ *paho.Connack) {
	log.Print("connected")
	filters := []paho.SubscribeOptions{{Topic: "devices/#", QoS: 1}}
	if _, err := client.Subscribe(context.Background(), &paho.Subscribe{Subscriptions: filters}); err != nil {
		log.Print(err)
	}
}

// store appends a message to the file. The library acknowledges the message when store returns,
// even if it returns an error. So after a failure the program ends without an acknowledgement,
// and the broker sends the message again to the next run.
func store(m paho.PublishReceived) (bool, error) {
	file, err := os.OpenFile("readings.txt", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	if _, err := fmt.Fprintf(file, "%s %s\n", m.Packet.Topic, m.Packet.Payload); err != nil {
		log.Fatal(err)
	}
	return true, nil
}
