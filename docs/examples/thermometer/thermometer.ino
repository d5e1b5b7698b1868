// A thermometer with a relay, for ESP32 and ESP8266. Install the library PubSubClient in the Arduino IDE.
//
// Commands to the relay are not lost: the broker keeps them while the device is away. A reading can be lost, because
// PubSubClient publishes at QoS 0 only; the next one follows after five seconds. If you need every reading, use a
// library that publishes at QoS 1, such as "MQTT" by Joel Gaehwiler.

#ifdef ESP8266
#include <ESP8266WiFi.h>
#else
#include <WiFi.h>
#endif
#include <WiFiClientSecure.h>
#include <PubSubClient.h>
#include <time.h>

const char *wifiName = "factory";
const char *wifiPassword = "secret";
const char *broker = "mq1.example.org"; // a name in the broker's certificate; these libraries may not accept an IP address there
const char *id = "thermometer-7"; // every device needs a name of its own, which stays the same; it is also the user
const char *password = "SECRET";  // from: shoal user add thermometer-7 --group devices
const char ca[] = R"(-----BEGIN CERTIFICATE-----
The lines of ca.crt belong here.
-----END CERTIFICATE-----
)";
const int relay = 5;
const unsigned long every = 5000; // milliseconds

WiFiClientSecure network;
PubSubClient client(network);
unsigned long published;

// The library acknowledges the command when this function returns.
void onMessage(char *topic, byte *payload, unsigned int length) {
  digitalWrite(relay, length == 2 && memcmp(payload, "on", 2) == 0 ? HIGH : LOW);
}

void setup() {
  pinMode(relay, OUTPUT);
  WiFi.begin(wifiName, wifiPassword); // connects again by itself
  configTime(0, 0, "pool.ntp.org");   // a certificate is valid only for some time
#ifdef ESP8266
  static X509List roots(ca);
  network.setTrustAnchors(&roots);
#else
  network.setCACert(ca);
#endif
  client.setServer(broker, 8883);
  client.setCallback(onMessage);
}

bool connectToBroker() {
  // The last argument is Clean Session: false continues the session, with the commands that wait in it. The Will tells
  // others when the device is gone.
  if (!client.connect(id, id, password, "devices/thermometer-7/state", 1, true, "offline", false)) {
    return false;
  }
  client.publish("devices/thermometer-7/state", "online", true);
  return client.subscribe("commands/thermometer-7/relay", 1);
}

void loop() {
  if (!client.connected() && !connectToBroker()) {
    delay(1000 + random(4000)); // not all devices at the same moment
    return;
  }
  client.loop();
  if (millis() - published >= every) {
    published = millis();
    char reading[16];
    snprintf(reading, sizeof reading, "%.1f", analogRead(A0) * 0.1);
    client.publish("devices/thermometer-7/temp", reading);
  }
}
