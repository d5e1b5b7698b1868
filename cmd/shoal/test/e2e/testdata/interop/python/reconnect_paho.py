"""Paho's network thread reconnects. The program subscribes after each CONNACK."""
import queue
import time

import paho.mqtt.client as mqtt

from device import PASSWORD, PERSISTENT, TOPIC, USER, now
from lines import BROKER, persistent_session, say


def on_connect(client, userdata, flags, reason, properties):
    say("connected", reason)
    if not reason.is_failure:
        client.subscribe("commands/all", 1)


answers = queue.Queue()  # on_publish may come before publish has returned
client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, **({"client_id": USER, "protocol": mqtt.MQTTv5} if PERSISTENT else {}))
client.on_connect = on_connect
client.on_disconnect = lambda client, userdata, flags, reason, properties: say("disconnected", reason)
client.on_message = lambda client, userdata, m: say("message", m.payload.decode())
client.on_publish = lambda client, userdata, mid, reason, properties: answers.put((mid, reason))
client.username_pw_set(USER, PASSWORD)
client.tls_set()
client.connect_async(BROKER.hostname, BROKER.port, **(persistent_session() if PERSISTENT else {}))
client.loop_start()
sent = {}
while True:
    payload = now()
    sent[client.publish(TOPIC, payload, qos=1).mid] = payload
    time.sleep(0.1)
    while not answers.empty():
        mid, reason = answers.get()
        say("failed" if reason.is_failure else "acked", sent.pop(mid))
