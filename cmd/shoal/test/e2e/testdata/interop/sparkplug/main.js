// An edge node with one device. It publishes a reading for each line of its input.
const sparkplug = require("sparkplug-client");
const readline = require("node:readline");

const client = sparkplug.newClient({
  serverUrl: process.env.BROKER,
  username: "edge",
  password: "unused",
  groupId: "plant",
  edgeNode: "edge",
  clientId: "edge",
  keepalive: 60,
});
const payload = (name, type, value) => ({ timestamp: Date.now(), metrics: [{ name, type, value }] });

function publishBirths() {
  client.publishNodeBirth(payload("Node Control/Rebirth", "Boolean", false));
  client.publishDeviceBirth("press", payload("pressure", "Double", 0));
}

client.on("connect", () => console.log("connected\t"));
client.on("error", (error) => console.log(error));
client.on("birth", publishBirths);
client.on("ncmd", ({ metrics: [metric] }) => {
  if (metric.name === "Node Control/Rebirth" && metric.value) publishBirths();
});
client.on("dcmd", (device, { metrics: [metric] }) => {
  if (metric.name === "valve") client.publishNodeData(payload("valve", "Boolean", metric.value));
});
readline.createInterface({ input: process.stdin }).on("line", () => client.publishDeviceData("press", payload("pressure", "Double", 2.5)));
