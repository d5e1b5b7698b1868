// Node-RED without its editor: it listens on no port, and asks no other host.
const fs = require("node:fs");

// It runs in a temporary folder, and may write beside its flows.
fs.copyFileSync(`${__dirname}/flows.json`, "flows.json");

module.exports = {
  flowFile: "flows.json",
  credentialSecret: false,
  uiHost: "127.0.0.1",
  httpAdminRoot: false,
  httpNodeRoot: false,
  telemetry: { enabled: false, updateNotification: false },
  externalModules: { autoInstall: false, palette: { allowInstall: false } },
  functionGlobalContext: { input: () => require("node:readline").createInterface({ input: process.stdin }) },
};
