// Appends each reading to readings.txt. Install the library with: npm install mqtt
//
//     node store.js mqtt://127.0.0.1:1883
//
// The variables MQTT_USER, MQTT_PASSWORD and MQTT_CA give it a login, and the file with the CA for TLS.
"use strict";

const { appendFileSync, readFileSync } = require("node:fs");
const mqtt = require("mqtt");

const client = mqtt.connect(process.argv[2], {
  protocolVersion: 5,
  clientId: "store-node",
  username: process.env.MQTT_USER,
  password: process.env.MQTT_PASSWORD,
  ca: process.env.MQTT_CA && readFileSync(process.env.MQTT_CA), // for mqtts://
  reconnectOnConnackError: true, // otherwise the library gives up for good after any refusal
  clean: false, // continue the session of the last run
  properties: { sessionExpiryInterval: 7 * 24 * 3600 }, // seconds for which messages wait while this program is away
});

client.on("connect", () => {
  console.log("connected");
  client.subscribe("devices/#", { qos: 1 });
});
client.on("error", (err) => console.error(err.message)); // the library connects again by itself

// The library acknowledges the message when done is called. If appendFileSync throws, the program ends without an
// acknowledgement, and the broker sends the message again to the next run.
client.handleMessage = (packet, done) => {
  appendFileSync("readings.txt", `${packet.topic} ${packet.payload}\n`);
  done();
};
