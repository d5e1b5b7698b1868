// An edge node. The names of its metrics carry the times.
const sparkplug = require("sparkplug-client");

const { BROKER, MQTT_USER, MQTT_PASSWORD } = process.env;
const client = sparkplug.newClient({
  serverUrl: BROKER,
  username: MQTT_USER,
  password: MQTT_PASSWORD,
  groupId: "plant",
  edgeNode: MQTT_USER,
  clientId: MQTT_USER,
});
const payload = () => ({ metrics: [{ name: String(Date.now()), type: "Boolean", value: true }] });

client.on("connect", () => console.log("connected"));
client.on("error", (error) => console.log(String(error)));
client.on("birth", () => client.publishNodeBirth(payload()));
client.on("ncmd", ({ metrics: [metric] }) => console.log(`message\t${metric.name}`));
setInterval(() => client.publishNodeData(payload()), 100);
