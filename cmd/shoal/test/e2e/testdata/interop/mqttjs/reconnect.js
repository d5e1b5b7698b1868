// MQTT.js reconnects and subscribes again by itself.
const mqtt = require("mqtt");

const { BROKER, MQTT_USER, MQTT_PASSWORD, PERSISTENT } = process.env;
const session = { clientId: MQTT_USER, protocolVersion: 5, clean: false, properties: { sessionExpiryInterval: 3600 } };
const client = mqtt.connect(BROKER, { username: MQTT_USER, password: MQTT_PASSWORD, ...(PERSISTENT && session) });
client.subscribe("commands/all", { qos: 1 });
client.on("connect", () => console.log("connected"));
client.on("error", (error) => console.log(String(error)));
client.on("message", (topic, payload) => console.log(`message\t${payload}`));

setInterval(() => {
  const now = String(Date.now());
  client.publish(`devices/${MQTT_USER}/time`, now, { qos: 1 }, (error) => console.log(`${error ? "failed" : "acked"}\t${now}`));
}, 100);
