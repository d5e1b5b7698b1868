// A subscriber with MQTT 5 over WebSocket. It subscribes with QoS 0 and publishes nothing, so
// it needs only a few of the packets.

const text = new TextEncoder();
const decoder = new TextDecoder();

const types = { connack: 2, publish: 3, suback: 9, disconnect: 14 };
const keepAlive = 30; // seconds

// reasons are the Reason Codes that say what the user can do.
const reasons = {
  0x80: "the node refused it",
  0x85: "the node refused the Client Identifier",
  0x86: "the user name or password is wrong",
  0x87: "the access rules forbid it",
  0x88: "the node cannot serve clients now",
  0x89: "the node is busy",
  0x8b: "the node is stopping",
  0x8f: "the Topic Filter is invalid",
  0x97: "a limit was reached",
  0x98: "an operator ended the connection",
  0x9c: "the node is stopping",
  0x9d: "the node is stopping for good",
  0x9f: "too many clients connect at once",
};
const reason = (code) => reasons[code] ?? `the Reason Code is 0x${code.toString(16)}`;

const string = (s) => {
  const b = text.encode(s);
  return [b.length >> 8, b.length & 255, ...b];
};

// length is a Variable Byte Integer.
const length = (n) => (n < 128 ? [n] : [(n & 127) | 128, ...length(n >> 7)]);

const packet = (first, ...body) => new Uint8Array([first, ...length(body.length), ...body]);

function connect({ user, password }) {
  const flags = 2 | (user ? 0x80 : 0) | (password ? 0x40 : 0); // 2: a new session
  return packet(0x10, ...string("MQTT"), 5, flags, 0, keepAlive, 0, ...string(""), ...(user ? string(user) : []), ...(password ? string(password) : []));
}

const subscribe = (filter) => packet(0x82, 0, 1, 0, ...string(filter), 0);
const ping = packet(0xc0);
const farewell = packet(0xe0);

// number reads a Variable Byte Integer: its value and the position after it, or nothing if the
// bytes end before it does.
function number(bytes, at) {
  for (let value = 0, shift = 0; at < bytes.length; shift += 7) {
    const b = bytes[at++];
    value |= (b & 127) << shift;
    if (b < 128) return [value, at];
  }
}

// subscriber connects to url and subscribes to filter. It calls on.open when the subscription is
// there, on.message with topic and payload, and on.close once, with the reason, unless the
// function that it returns has ended the connection.
export function subscriber(url, filter, login, on) {
  const socket = new WebSocket(url, "mqtt");
  socket.binaryType = "arraybuffer";
  let rest = new Uint8Array(); // of a packet whose end has not arrived
  let opened = false;
  let over = false;
  let heard = true; // something, since the last ping: a frozen node keeps the connection
  let timer;

  const end = (why) => {
    if (over) return;
    over = true;
    clearInterval(timer);
    if (socket.readyState === WebSocket.OPEN) socket.send(farewell);
    socket.close();
    if (why) on.close(why);
  };

  const handle = (type, body) => {
    switch (type) {
      case types.connack:
        if (body[1]) return end(reason(body[1]));
        return socket.send(subscribe(filter));
      case types.suback: {
        const code = body.at(-1);
        if (code >= 0x80) return end(reason(code));
        opened = true;
        return on.open();
      }
      case types.publish: {
        const after = 2 + ((body[0] << 8) | body[1]);
        const [properties, at] = number(body, after);
        return on.message(decoder.decode(body.subarray(2, after)), decoder.decode(body.subarray(at + properties)));
      }
      case types.disconnect:
        return end(reason(body[0] ?? 0));
    }
  };

  socket.onopen = () => {
    socket.send(connect(login));
    timer = setInterval(() => {
      if (!heard) return end("the node does not answer");
      heard = false;
      socket.send(ping);
    }, (keepAlive * 1000) / 2);
  };
  socket.onmessage = ({ data }) => {
    heard = true;
    let bytes = new Uint8Array(data);
    if (rest.length) {
      const joined = new Uint8Array(rest.length + bytes.length);
      joined.set(rest);
      joined.set(bytes, rest.length);
      bytes = joined;
    }
    let at = 0;
    while (!over && at < bytes.length) {
      const size = number(bytes, at + 1);
      if (!size || size[1] + size[0] > bytes.length) break;
      handle(bytes[at] >> 4, bytes.subarray(size[1], size[1] + size[0]));
      at = size[1] + size[0];
    }
    rest = bytes.slice(at);
  };
  socket.onclose = () => end(opened ? "the connection broke" : "no connection to this address");
  return () => end();
}
