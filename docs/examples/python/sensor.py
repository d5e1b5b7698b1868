"""Publishes a temperature each second. Install the library with: pip install paho-mqtt

    python3 sensor.py 127.0.0.1 1883

The variables MQTT_USER, MQTT_PASSWORD and MQTT_CA give it a login, and the file with the CA for TLS.
"""

import math
import os
import sys
import time

import paho.mqtt.client as mqtt

host, port = sys.argv[1], int(sys.argv[2])
name = os.environ.get("MQTT_USER", "sensor-1")
client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id=name, protocol=mqtt.MQTTv5)
if user := os.environ.get("MQTT_USER"):
    client.username_pw_set(user, os.environ["MQTT_PASSWORD"])
if ca := os.environ.get("MQTT_CA"):
    client.tls_set(ca)
client.on_connect = lambda client, userdata, flags, reason_code, properties: print("connected:", reason_code, flush=True)


def check_answer(client, userdata, mid, reason_code, properties):
    # The library counts a refused message as published, and does not send it again.
    if reason_code.is_failure:
        print("a reading is refused:", reason_code, file=sys.stderr, flush=True)


client.on_publish = check_answer
client.connect(host, port)
client.loop_start()  # a thread that also connects again when the connection is lost

while True:
    temperature = 21 + 3 * math.sin(time.time() / 20)
    # At QoS 1, the library keeps a message until the broker has acknowledged it, and sends it again after a new
    # connection. At QoS 0 it would send it once, and nobody would notice a loss.
    client.publish(f"devices/{name}/temp", f"{temperature:.2f}", qos=1)
    time.sleep(1)
