// Records what sparkplug-client 3.2.4 publishes. It needs no broker:
//
//	npm install --no-save sparkplug-client@3.2.4 && node sparkplug.js > sparkplug.txt
let payload;
require("mqtt").connect = () => ({ on() {}, publish: (_topic, bytes) => (payload = bytes) });
const client = require("sparkplug-client").newClient({ serverUrl: "tcp://127.0.0.1:1", username: "", password: "", clientId: "n", groupId: "g", edgeNode: "n", version: "spBv1.0" });

function record(name, metrics, options) {
  const message = { timestamp: 1798400000000, metrics };
  if (name === "node-birth") client.publishNodeBirth(message);
  else if (name.includes("birth")) client.publishDeviceBirth("d", message, options);
  else client.publishDeviceData("d", message, options);
  console.log(name, Buffer.from(payload).toString("base64"));
}

const temp = (alias, name) => ({ name, alias, type: "Float", value: 21.5 });
const rpm = (alias, name) => ({ name, alias, type: "Int32", value: -900 });
const motor = (isDefinition) => ({ isDefinition, templateRef: isDefinition ? undefined : "Motor", metrics: [rpm(undefined, "rpm")] });

record("node-birth", [{ name: "Node Control/Rebirth", type: "Boolean", value: false }, { name: "Motor", type: "Template", value: motor(true) }]);
record("birth", [temp(0, "temp"), rpm(1, "rpm")]);
record("data", [temp(0), rpm(1)]);
record("swapped-birth", [temp(1, "temp"), rpm(0, "rpm")]);
record("swapped-data", [temp(1), rpm(0)]);
record("deflated-data", [temp(0), rpm(1)], { compress: true });
record("gzipped-birth", [temp(0, "temp"), rpm(1, "rpm")], { compress: true, algorithm: "GZIP" });
record("types", [
  ...Object.entries({
    Int8: -128, Int16: -2, Int32: -2147483648, Int64: "-9007199254740993", UInt8: 255, UInt16: 65535, UInt32: 4294967295, UInt64: "18446744073709551615",
    Float: 0.1, Double: 1e300, Boolean: true, String: 'a "ü"\n', Text: "1,2", DateTime: 1798400000001, Bytes: Buffer.from([0, 255]), Template: motor(false),
    DataSet: { numOfColumns: 2, columns: ["a", "b"], types: ["Int8", "String"], rows: [[-1, "x"]] },
  }).map(([type, value]) => ({ name: type, type, value })),
  { name: "NaN", type: "Double", value: NaN },
  { name: "null", type: "Float", value: null, isNull: true },
  { name: "old", type: "Double", value: 1, timestamp: 5000, isHistorical: true, properties: { Quality: { type: "Int32", value: 192 }, engUnit: { type: "String", value: "bar" } } },
]);
