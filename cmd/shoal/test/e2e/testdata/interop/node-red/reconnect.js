// These settings replace the flows of settings.js. The broker has the values that the editor proposes.
const fs = require("node:fs");

module.exports = require("./settings.js");

const { BROKER, MQTT_USER, MQTT_PASSWORD, PERSISTENT } = process.env;
const session = { clientid: MQTT_USER, protocolVersion: "5", cleansession: false, sessionExpiry: "3600" };
const node = (id, type, next, fields) => ({ id, type, z: "flow", x: 0, y: 0, wires: next ? [[next]] : [], ...fields });
const print = (word) => node(word, "function", null, { outputs: 0, func: `console.log("${word}\\t" + msg.payload);` });

fs.writeFileSync("flows_cred.json", JSON.stringify({ broker: { user: MQTT_USER, password: MQTT_PASSWORD } }));
fs.writeFileSync("flows.json", JSON.stringify([
  { id: "flow", type: "tab" },
  { id: "broker", type: "mqtt-broker", broker: BROKER, clientid: "", autoConnect: true, protocolVersion: "4", keepalive: "60", cleansession: true, ...(PERSISTENT && session) },
  node("in", "mqtt in", "message", { broker: "broker", topic: "commands/all", qos: "1", datatype: "utf8", inputs: 0 }),
  node("clock", "inject", "out", { repeat: "0.1", props: [{ p: "payload" }], payloadType: "date" }),
  node("out", "mqtt out", null, { broker: "broker", topic: `devices/${MQTT_USER}/time`, qos: "1" }),
  node("complete", "complete", "acked", { scope: ["out"] }),
  print("message"),
  print("acked"),
]));
