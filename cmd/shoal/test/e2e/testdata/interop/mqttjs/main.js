// MQTT.js reconnects, repeats what was not acknowledged, and subscribes again by itself.
const mqtt = require("mqtt");
const readline = require("node:readline");

const { BROKER, CLIENT, VERSION, FILTERS } = process.env;
const say = (...words) => console.log(words.join("\t"));

const client = mqtt.connect(BROKER, {
  clientId: CLIENT,
  protocolVersion: Number(VERSION),
  clean: false,
  properties: { sessionExpiryInterval: 3600 },
  will: { topic: "status", payload: "offline", qos: 1, retain: true },
});
client.subscribe(FILTERS.split(" "), { qos: 2 });
client.on("connect", (connack) => {
  say("connected", connack.sessionPresent);
  client.publish("status", "online", { qos: 1, retain: true });
});
client.on("error", (error) => say("error", error));
client.on("message", (topic, payload, { qos, retain, properties: p = {} }) =>
  say("message", "any", topic, qos, Number(retain), payload, p.responseTopic, p.correlationData, p.contentType, p.userProperties?.unit));

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  const [topic, qos, payload, correlation, unit] = line.split("\t");
  const options = { qos: Number(qos) };
  if (correlation) options.properties = { correlationData: Buffer.from(correlation), userProperties: { unit } };
  client.publish(topic, payload, options, (error) => (error ? say("failed", topic, payload, error) : say("acked", topic, payload)));
});
